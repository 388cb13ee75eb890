import { Badge, Table, Time, type Output } from "../ui/index.ts";

/** The events that a search has found, and that have no task. */
export function Events({ events }: { events: NonNullable<Output<"tasks/list">["events"]> }) {
  return (
    <Table
      label="Events without a task"
      rows={events}
      columns={[
        { title: "Event", cell: ({ id = "–" }) => <span class="mono clip">{id}</span> },
        { title: "Listener", cell: ({ agent, capability }) => `${agent}.${capability}` },
        { title: "Outcome", cell: ({ outcome }) => <Badge>{outcome}</Badge> },
        { title: "Note", cell: ({ reason }) => reason },
        { title: "Sequence", cell: ({ sequence }) => sequence, number: true },
        {
          title: "Stored",
          cell: ({ storedAt }) => (storedAt ? <Time at={storedAt} /> : "–"),
          number: true,
        },
      ]}
    />
  );
}
