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

export function CascadeTable({ rows }: { rows: Readonly<Output<"attention/cascades">> }) {
  return (
    <Table
      label="Cascades"
      rows={rows}
      rowKey={({ id }) => id}
      columns={[
        { title: "First event", cell: ({ event }) => <a href={href(["why", event])}>{event}</a> },
        { title: "Loop", cell: ({ loop }) => loop },
        { title: "Events", cell: ({ returns }) => `${count(returns)} or more` },
        { title: "Next", number: true, cell: ({ id }) => <StopCascade id={id} /> },
      ]}
    />
  );
}
