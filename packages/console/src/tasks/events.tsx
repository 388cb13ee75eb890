import { Badge, Table, Time, href, type Output } from "../ui/index.ts";

/** The events that a search has found, and that have no task. */
export function Events({ events }: { events: NonNullable<Output<"tasks/list">["events"]> }) {
  return (
    <Table
      label="Events without a task"
      rows={events}
      columns={[
        {
          title: "Event",
          cell: ({ id, topic, sequence }) =>
            id ? (
              <a class="mono clip" href={href(["why", `${topic}#${sequence}`])}>
                {id}
              </a>
            ) : (
              "–"
            ),
        },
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
