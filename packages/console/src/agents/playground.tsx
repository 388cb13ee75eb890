import type { Signal } from "@preact/signals";
import { SchemaForm } from "../form/schema-form.tsx";
import { blankOf, shapeOf } from "../form/shape.ts";
import {
  Badge,
  Card,
  Command,
  Empty,
  Failure,
  Json,
  href,
  session,
  shellWord,
  type Output,
} from "../ui/index.ts";
import {
  Choice,
  ReadOnly,
  TrialEnd,
  begin,
  chosenOf,
  isRunning,
  keep,
  type Trial,
} from "./trial.tsx";

interface Draft {
  readonly input?: unknown;
  readonly key: string;
  readonly direct?: boolean;
  readonly trial?: Signal<Trial>;
}

const NO_FIELDS = { properties: {} };

export function Playground({
  name,
  contract: { kind, graph, capabilities },
}: {
  name: string;
  contract: Output<"agents/contract">;
}) {
  const names = Object.keys(capabilities);
  const capability = chosenOf(names);
  const { description, durable, streaming, noInput, input: schema } = capabilities[capability]!;
  const id = JSON.stringify([name, capability, schema]);
  const draft = keep<Draft>(id, { key: "", input: blankOf(shapeOf(schema)) });
  const change = (news: Partial<Draft>) => void (draft.value = { ...draft.value, ...news });
  const { input, key, direct = false } = draft.value;
  const trial = draft.value.trial?.value;
  const asTask = durable && !direct;
  const json = input !== undefined && shellWord(JSON.stringify(input));
  const words = graph
    ? ["workflow run", graph, json && `--input ${json}`]
    : [
        asTask ? "task submit" : "call",
        name,
        capability,
        json,
        kind === "entity" && `--key ${shellWord(key)}`,
        streaming && !asTask && "--stream",
      ];
  return (
    <>
      <Choice names={names} />
      <div class="columns agents-playground">
        <Card title={capability}>
          {description && <p class="muted">{description}</p>}
          <ReadOnly />
          <SchemaForm
            key={id}
            schema={noInput ? NO_FIELDS : schema}
            label="Input"
            submit={graph ? "Start run" : asTask ? "Submit task" : "Send"}
            initial={input}
            disabled={!session.value?.canWrite || isRunning(trial)}
            onChange={(value) => change({ input: value })}
            onSubmit={(value) =>
              change({
                trial: begin({ name, capability, key, asTask, input: noInput ? undefined : value }),
              })
            }
            before={
              kind === "entity" && (
                <label class="form-field">
                  <strong>Key of the {name}</strong>
                  <input
                    required
                    value={key}
                    onInput={(event) => change({ key: event.currentTarget.value })}
                  />
                </label>
              )
            }
          >
            {isRunning(trial) && (
              <button type="button" onClick={trial!.stop}>
                {trial!.task || graph ? "Stop waiting" : "Stop"}
              </button>
            )}
          </SchemaForm>
          {durable && (
            <label class="row">
              <input
                type="checkbox"
                checked={direct}
                onChange={() => change({ direct: !direct })}
              />
              Call it directly, without a task
            </label>
          )}
          <Command text={`plexus ${words.filter(Boolean).join(" ")}`} />
        </Card>
        <Card title="Answer" actions={trial && <TrialEnd trial={trial} />}>
          {trial ? (
            <Answer trial={trial} graph={graph} />
          ) : (
            <Empty title="Nothing sent yet">
              Fill in the form. The live agent answers, with all its effects.
            </Empty>
          )}
        </Card>
      </div>
    </>
  );
}

function stateOf(trial: Trial): string {
  if (trial.error) return "failed";
  if ("result" in trial) return "done";
  if (trial.waits) return "waiting";
  if (isRunning(trial)) return trial.task && !trial.event ? "submitted" : "running";
  return trial.task || trial.thread ? "goes on" : "stopped";
}

function Answer({ trial, graph = "" }: { trial: Trial; graph: string | undefined }) {
  const { task, thread, event, text, result, error, waits } = trial;
  return (
    <>
      <div class="row" role="status">
        <Badge>{stateOf(trial)}</Badge>
        {task && <a href={href(["tasks", task])}>Open the task</a>}
        {thread && (
          <a href={href(["runs", graph, thread])}>
            {waits ? "Answer its question" : "Open the run"}
          </a>
        )}
      </div>
      {event?.type === "progress" && (
        <label class="row">
          <progress value={event.fraction} /> {event.note ?? "Progress"}
        </label>
      )}
      {event?.type === "retried" && (
        <p class="notice warn">
          Attempt {event.attempt}: {event.error.message}
        </p>
      )}
      {text && <Json label="Chunks" value={text} />}
      {result !== undefined && !(text && (result ?? text) === text) && (
        <Json label="Result" value={result} />
      )}
      <Failure error={error} />
    </>
  );
}
