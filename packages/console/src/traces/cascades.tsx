import { Action, Table, call, count, href, notify, type Output } from "../ui/index.ts";

/** @param id a cascade, or any of its tasks or events */
export function StopCascade({ id }: { id: string }) {
  const stop = async () => {
    const { spared, groups = [] } = await call("tasks/stop-cascade", { id });
    const left = ` Other cascades need ${count(spared.length)} of its tasks too, which go on.`;
    const sent = groups.map(
      (group) =>
        ` What the large group ${group.id} of ${group.name} has sent goes on: cancel its tasks, or skip its events.`,
    );
    notify(`The cascade is stopped.${spared.length > 0 ? left : ""}${sent.join("")}`);
  };
  return (
    <Action
      look="danger"
      confirm="All work that the first event has caused ends for good. Other events go on."
      run={stop}
    >
      Stop the cascade
    </Action>
  );
}

function Decide({ id }: { id: string }) {
  const run = async () => {
    const limit = await call("tasks/continue-loop", { id });
    notify(`The loop goes on shortly, and pauses again after ${count(limit)} returns.`);
  };
  return (
    <>
      <Action run={run}>Continue</Action> <StopCascade id={id} />
    </>
  );
}

/** A loop's id names its first event, unless no listener has led to it. */
function beginningOf(id: string) {
  const [, event] = /^(.+)@\d+$/.exec(id) ?? [];
  return event ? <a href={href(["why", event])}>{event}</a> : id;
}

export function LoopTable({ rows }: { rows: Readonly<Output<"attention/loops">> }) {
  return (
    <Table
      label="Paused loops"
      rows={rows}
      rowKey={({ id }) => id}
      columns={[
        { title: "Began with", cell: ({ id }) => beginningOf(id) },
        { title: "Handlers", cell: ({ way }) => way },
        { title: "Returns", cell: ({ returns }) => count(returns) },
        { title: "Next", number: true, cell: ({ id }) => <Decide id={id} /> },
      ]}
    />
  );
}
