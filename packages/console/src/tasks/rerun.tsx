import { useState } from "preact/hooks";
import { Action, Card, Failure, Table, call, useData } from "../ui/index.ts";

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
        {
          title: "In the retry",
          cell: ({ runs, isLater }) =>
            runs
              ? "runs again"
              : `kept${isLater ? ", although it may rest on the old answer" : ""}`,
        },
      ]}
    />
  );
  return (
    <Card title="Ask again">
      <p class="muted">A retry keeps all recorded effects. Choose those that should run again.</p>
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
