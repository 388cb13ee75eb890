import { Badge, Command, Table, count, href, type Output } from "../ui/index.ts";

type Row = Output<"attention/waiting">[number];

function pageOf({ kind, name, topic }: Row): string {
  if (kind === "follower") return href(["data"], { tab: "journals" });
  if (kind !== "task" && kind !== "event") return href(["agents", name]);
  const [agent, capability] = name.split(".");
  return topic ? href(["topics", topic, name]) : href(["tasks"], { agent, capability });
}

export function WaitingTable({ rows, label }: { rows: readonly Row[]; label: string }) {
  return (
    <Table
      label={label}
      rows={rows}
      columns={[
        {
          title: "Work",
          cell: (row) => (
            <>
              <a href={pageOf(row)}>{row.name}</a>
              {row.kind !== "task" && (
                <p class="muted">
                  {row.kind}s{row.topic && ` of ${row.topic}`}
                </p>
              )}
            </>
          ),
        },
        {
          title: "Waiting",
          number: true,
          cell: (row) => (row.isPartial ? "at least " : "") + count(row.count),
        },
        {
          title: "Why",
          cell: ({ reason, error }) => (
            <>
              <Badge tone={reason === "answer" ? "warn" : "bad"}>{reason}</Badge>
              <p class="clip" title={error?.message}>
                {error?.message}
              </p>
            </>
          ),
        },
        {
          title: "Next",
          cell: ({ remedy, command }) => (
            <>
              <p>{remedy}</p>
              <Command text={command} />
            </>
          ),
        },
      ]}
    />
  );
}
