import {
  Action,
  Badge,
  Empty,
  Loaded,
  Table,
  call,
  count,
  duration,
  href,
  isHalted,
  param,
  useData,
  type Output,
} from "../ui/index.ts";

type Queue = Output<"queues/list">["rows"][number];

export function Queues() {
  return (
    <Loaded of={useData("queues/list", { page: param("page") }, 5_000)}>
      {(page) => (
        <Table
          label="Queues"
          rows={page}
          rowKey={({ agent }) => agent}
          empty={<Empty title="No queues yet">Host an agent that has a durable capability.</Empty>}
          columns={[
            {
              title: "Agent",
              cell: ({ agent }) => <a href={href(["tasks"], { agent })}>{agent}</a>,
            },
            { title: "State", cell: state },
            { title: "Backlog", number: true, cell: ({ backlog }) => count(backlog) },
            {
              title: "Oldest",
              number: true,
              cell: ({ backlog, oldestMs }) => (backlog ? duration(oldestMs) : "–"),
            },
            { title: "Delayed", number: true, wide: true, cell: ({ delayed }) => count(delayed) },
            { title: "Action", cell: queueButton },
          ]}
        />
      )}
    </Loaded>
  );
}

function state({ agent, pauses: [pause], instances }: Queue) {
  if (isHalted(agent)) return <Badge>halted</Badge>;
  if (!pause) return instances ? <Badge>active</Badge> : <Badge tone="warn">no host</Badge>;
  return (
    <>
      <Badge>paused</Badge> {pause.capability} by {pause.by}
      {pause.reason && `: ${pause.reason}`}
    </>
  );
}

export function pausedName({ agent = "*", capability }: Queue["pauses"][number]): string {
  return capability ? `${agent}.${capability}` : agent;
}

export function queueButton({ agent, pauses: [pause] }: Pick<Queue, "agent" | "pauses">) {
  const name = pause ? pausedName(pause) : agent;
  const question = pause
    ? `Resume ${pause.agent ? name : "all queues"}?`
    : `Begin no further task of ${name}? What runs goes on.`;
  return (
    <Action
      // If a colleague acts first, the new key closes an open dialog, which would otherwise do the opposite.
      key={question}
      confirm={question}
      run={() => call(pause ? "queues/resume" : "queues/pause", { name })}
    >
      {pause ? "Resume" : "Pause"}
    </Action>
  );
}
