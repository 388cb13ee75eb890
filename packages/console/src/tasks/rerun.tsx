import { useState } from "preact/hooks";
import { Action, Card, Failure, Table, call, useData, type Output } from "../ui/index.ts";

/** Lets an operator choose the recorded effects of a dead letter that its retry runs again. */
export function Rerun({ id }: { id: string }) {
  const [run, setRun] = useState<string[]>([]);
  const recorded = useData("tasks/rerun-plan", { id, run: [] }, 0).data ?? [];
  const plan = useData("tasks/rerun-plan", run.length > 0 ? { id, run } : undefined, 0);
  const choices = [...new Set(recorded.flatMap(({ choice }) => choice || []))];
  if (choices.length === 0) return null;
  const toggle = (name: string) =>
    setRun(run.includes(name) ? run.filter((one) => one !== name) : [...run, name]);
  const fates = (
    <Table
      label="Recorded effects"
      rows={plan.data ?? []}
      columns={[
        { title: "Effect", cell: ({ name }) => name },
        { title: "In the retry", cell: fateOf },
      ]}
    />
  );
  return (
    <Card title="Ask again">
      <p class="muted">
        A retry keeps all recorded effects. Choose those that should run again. A tool loop keeps
        its steps up to the last tool that has run. A tool that the model then calls with another
        input runs as a new call.
      </p>
      <div class="row">
        {choices.map((name) => (
          <label key={name} class="row">
            <input type="checkbox" checked={run.includes(name)} onChange={() => toggle(name)} />
            {name}
          </label>
        ))}
        <Action
          disabled={run.length === 0 || plan.stale || !plan.data || plan.error !== undefined}
          run={() => call("tasks/retry", { id, run })}
          confirm={fates}
          done="Queued again."
        >
          Run these again
        </Action>
      </div>
      <Failure error={plan.error} />
    </Card>
  );
}

function fateOf({ runs, isLater, mayRunAgain }: Output<"tasks/rerun-plan">[number]): string {
  if (runs) return "runs again";
  if (isLater)
    return `kept, although it may rest on the old answer. It may run again ${mayRunAgain}`;
  return mayRunAgain ? `may run again, ${mayRunAgain}` : "kept";
}

/** Names the failures that a dead letter's retry would get again, and offers to drop them. */
export function KeptFailures({ id }: { id: string }) {
  const failures = useData("tasks/kept-failures", { id }, 0).data ?? [];
  if (failures.length === 0) return null;
  return (
    <Card title="Kept failures">
      <Table
        label="Kept failures"
        rows={failures}
        columns={[
          { title: "Task", cell: (task) => `${task.name} ${task.id}` },
          {
            title: "Its failure",
            cell: (task) => (task.isCertain ? "decides a retry" : "may decide a retry"),
          },
        ]}
      />
      <Action
        run={() => call("tasks/retry", { id, dropFailures: true })}
        confirm="These tasks run again, even if the handler has done their work in another way."
        done="Queued again."
      >
        Drop the failures and retry
      </Action>
    </Card>
  );
}
