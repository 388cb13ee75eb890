import { useState } from "preact/hooks";
import { SchemaForm } from "../form/schema-form.tsx";
import { Questions } from "../inbox/questions.tsx";
import { useLog } from "../traces/log.tsx";
import {
  Action,
  Card,
  Facts,
  Failure,
  Json,
  Loaded,
  Page,
  Table,
  Time,
  call,
  go,
  href,
  notify,
  session,
  shellWord,
  useData,
  type Output,
  type Problem,
} from "../ui/index.ts";
import { KeptFailures, Rerun } from "./rerun.tsx";
import { TaskState } from "./tasks.tsx";
import { Missing, RequestTree } from "../traces/request.tsx";

type Of = { task: Output<"tasks/show"> };

export function Task({ id }: { id: string }) {
  const shown = useData("tasks/show", { id });
  const run = useData("tasks/run", { id }, 10_000).data?.run;
  const log = useLog({ task: id });
  const { data } = shown;
  const related = useData("tasks/request", data && { id, agent: data.agent }, 5_000);
  const { request, missing = [] } = (!related.stale && related.data) || {};
  const asked = request?.steps.find(({ isAsked }) => isAsked);
  return (
    <Page
      title={data ? `${data.agent}.${data.capability}` : "Task"}
      about={<code>{id}</code>}
      back={["Tasks", "#/tasks"]}
      command={`plexus task show ${shellWord(id)}`}
    >
      <Loaded of={shown}>
        {(task) => (
          <>
            <Card>
              <div class="row spread">
                <Facts
                  of={{
                    State: <TaskState task={task} />,
                    Work: task.about,
                    Event: task.handles && (task.handles.ids ?? [task.handles.id]).join(", "),
                    Key: task.handles?.key,
                    Attempt: task.attempt,
                    Progress:
                      task.progress !== undefined &&
                      `${Math.round(task.progress * 100)} % ${task.note ?? ""}`,
                    Submitted: task.submittedAt && <Time at={task.submittedAt} />,
                    Due: task.dueAt && <Time at={task.dueAt} />,
                    Ended: task.endedAt && <Time at={task.endedAt} />,
                    Instance: task.instance && (
                      <a href={href(["agents", task.agent])}>{task.instance}</a>
                    ),
                    // The result of an event's task names the dispatcher, and not the publisher.
                    From: task.handles && task.endedAt ? undefined : task.client || undefined,
                  }}
                />
                <div class="row">
                  {run && (
                    <a class="button" href={href(["runs", ...run])}>
                      Run
                    </a>
                  )}
                  <a class="button" href={href(["why", id])}>
                    Why?
                  </a>
                  <a class="button" href={href(["traces", id])}>
                    Trace
                  </a>
                  <Actions task={task} />
                </div>
              </div>
            </Card>
            <Questions task={id} />
            {task.state === "canceled" && <ChildrenLeft id={id} />}
            <div class="columns">
              <TaskInput
                task={task.input === undefined ? { ...task, input: asked?.input } : task}
              />
              <Outcome task={task} />
            </div>
            {task.dead && session.value?.canWrite && <Rerun id={id} />}
            {task.dead && session.value?.canWrite && <KeptFailures id={id} />}
            <Failure error={related.error} />
            {request &&
              (request.steps.length > 1 ||
                asked?.facts.some(({ value }) => value !== undefined)) && (
                <RequestTree request={request} />
              )}
            <Table
              label="Failed attempts"
              rows={task.history.toReversed()}
              columns={[
                { title: "Attempt", cell: ({ attempt }) => attempt },
                { title: "Error", cell: ({ code, message }) => `${code}: ${message}` },
                { title: "Instance", cell: ({ instance }) => instance, wide: true },
                { title: "Ended", cell: ({ at }) => <Time at={at} />, number: true },
              ]}
            />
            {log && <Card title="Log">{log}</Card>}
            <Missing lines={missing} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Cancel({ id }: { id: string }) {
  return (
    <Action
      look="danger"
      run={() => call("tasks/cancel", { id })}
      confirm="The task ends for good, running or not."
      done="Canceled."
    >
      Cancel
    </Action>
  );
}

function Actions({ task: { id, dead, endedAt } }: Of) {
  if (!endedAt) return <Cancel id={id} />;
  return dead ? (
    <>
      <Action
        look="danger"
        run={() => call("tasks/discard", { id })}
        confirm="The input is removed, so the task cannot be retried any more."
        done="Discarded."
      >
        Discard
      </Action>
      <Action look="primary" run={() => call("tasks/retry", { id })} done="Queued again.">
        Retry
      </Action>
    </>
  ) : null;
}

function ChildrenLeft({ id: parent }: { id: string }) {
  const { data = [] } = useData("tasks/children-left", { id: parent }, 30_000);
  return data.length === 0 ? null : (
    <Card title="Children that go on">
      <Table
        label="Children that go on"
        rows={data}
        rowKey={({ id }) => id}
        columns={[
          { title: "Task", cell: ({ id, name }) => <a href={href(["tasks", id])}>{name}</a> },
          { title: "Id", cell: ({ id }) => <code>{id}</code>, wide: true },
          { title: "Next", cell: ({ id }) => <Cancel id={id} />, number: true },
        ]}
      />
    </Card>
  );
}

function TaskInput({ task: { id, input, dead, about, endedAt } }: Of) {
  const [editing, setEditing] = useState(false);
  const [error, setError] = useState<Problem>();
  const form = useData("tasks/schema", editing && dead ? { id } : undefined, 0);
  const retry = async (edited: unknown) => {
    go(href(["tasks", (await call("tasks/retry", { id, input: edited ?? null })).id]));
    notify("This new task has the edited input.");
  };
  return (
    <Card title="Input">
      {editing && dead ? (
        <Loaded of={form}>
          {({ schema, input: whole }) => (
            <>
              <p class="muted">
                A new task takes the place of the dead letter. It repeats the effects of this one.
              </p>
              <SchemaForm
                schema={schema}
                label="Input"
                submit="Retry with this input"
                initial={whole}
                onSubmit={(edited) => retry(edited).catch(setError)}
              >
                <button type="button" onClick={() => setEditing(false)}>
                  Back
                </button>
              </SchemaForm>
              <Failure error={error} />
            </>
          )}
        </Loaded>
      ) : (
        <>
          {input === undefined ? (
            <p class="muted">
              {endedAt && !dead
                ? "The broker keeps an input only until its task ends, and in a dead letter."
                : "There is none that can be read."}
            </p>
          ) : (
            <Json label="Input" value={input} />
          )}
          {dead && !about && (
            <div>
              <button disabled={!session.value?.canWrite} onClick={() => setEditing(true)}>
                Edit and retry
              </button>
            </div>
          )}
        </>
      )}
    </Card>
  );
}

function Outcome({
  task: { state, result, unreadable, error, waitsFor, history, stack, causes },
}: Of) {
  const isIdle = state === "input_required" || waitsFor?.code === "WAITING";
  const onlyWaits = isIdle || (!error && history.length === 0);
  const why =
    onlyWaits || state === "completed" ? undefined : (error ?? waitsFor ?? history.at(-1));
  return why ? (
    <Card title={error ? "Error" : "Last error"}>
      <Failure error={why} />
      {stack && <Json label="Stack" value={stack} />}
      {causes.length > 0 && <Json label="Causes" value={causes.join("\n")} />}
      {error?.details !== undefined && <Json label="Details" value={error.details} />}
    </Card>
  ) : (
    <Card title="Result">
      {state === "completed" ? (
        <Json label="Result" value={unreadable ?? result} />
      ) : (
        <p class="muted">{waitsFor?.message ?? "It appears here when the task has ended."}</p>
      )}
    </Card>
  );
}
