import {
  Badge,
  Empty,
  Filters,
  Loaded,
  Page,
  Search,
  Select,
  Table,
  Time,
  href,
  isHalted,
  param,
  shellWord,
  useData,
  type Output,
} from "../ui/index.ts";
import { Bulk } from "./bulk.tsx";
import { Events } from "./events.tsx";
import { StateTabs } from "./state-tabs.tsx";
import { usePreviews } from "./use-previews.ts";

type Row = Output<"tasks/list">["rows"][number];

const STATES = [
  "submitted",
  "working",
  "input_required",
  "completed",
  "failed",
  "rejected",
  "canceled",
  "dead",
];

export const KEY_COLUMN = {
  title: "Key",
  cell: ({ handles }: Row) => (
    <span class="clip" title={handles?.key}>
      {handles?.key || "–"}
    </span>
  ),
};

export function Tasks() {
  const [agent, capability, state, q] = ["agent", "capability", "state", "q"].map(param);
  const filter = { agent, capability, state, q };
  const list = useData("tasks/list", { ...filter, page: param("page") });
  const gistOf = usePreviews(list.data?.rows);
  // A list of dead letters has no counts for the other states, so fetch those separately.
  const others = useData("tasks/list", state === "dead" ? { agent, capability, q } : undefined);
  const { counts, agents = [], capabilities = [] } = others.data ?? list.data ?? {};
  const flags = Object.entries({ agent, capability, state, search: q })
    .map(([name, value]) => (value ? ` --${name} ${shellWord(value)}` : ""))
    .join("");
  const has = (...states: Row["state"][]) =>
    states.some((one) => (state ?? one) === one && counts?.[one]);
  const anyDead = !!counts?.dead && (!state || state === "dead" || has("failed", "rejected"));
  return (
    <Page
      title="Tasks"
      about={
        q
          ? "Durable work by its first event, exact keys first."
          : "Durable work, the latest change first."
      }
      command={`plexus task ls${flags}`}
    >
      <Filters>
        <Search name="q" label="Search" placeholder="Id, key or error text" />
        <Select name="agent" label="Agent" options={agents} />
        <Select name="capability" label="Capability" options={capabilities} />
        <div class="row">
          <Bulk action="retry" filter={filter} flags={flags} any={anyDead} />
          <Bulk action="discard" filter={filter} flags={flags} any={anyDead} />
          <Bulk
            action="cancel"
            filter={filter}
            flags={flags}
            any={has("submitted", "working", "input_required")}
          />
        </div>
      </Filters>
      <StateTabs states={STATES} counts={counts} reading={list.data?.reading} />
      <Loaded of={list}>
        {(found) => (
          <>
            {found.only && (
              <p class="notice">The console may read only the tasks of {found.only.join(", ")}.</p>
            )}
            {found.truncated && (
              <p class="notice warn">There are too many tasks: the oldest are left out.</p>
            )}
            {!found.reading &&
              found.incomplete?.map((reason) => (
                <p key={reason} class="notice warn">
                  {reason}
                </p>
              ))}
            {found.events && found.page === 1 && <Events events={found.events} />}
            <Table
              label="Tasks"
              rows={found}
              rowKey={({ id }) => id}
              heading={headingOf}
              columns={[
                {
                  title: "Task",
                  cell: ({ id }) => (
                    <a class="mono" href={href(["tasks", id])} title={id}>
                      {id.slice(-8)}
                    </a>
                  ),
                },
                {
                  title: "Capability",
                  cell: (task) => `${task.agent}.${task.capability} ${task.about ?? ""}`.trim(),
                },
                ...(found.rows.some(({ handles }) => handles)
                  ? [KEY_COLUMN, { title: "Event", cell: eventOf }]
                  : []),
                { title: "State", cell: (task) => <TaskState task={task} /> },
                {
                  title: "Note",
                  cell: (task) => <span class="clip">{remark(task) || gistOf(task) || "–"}</span>,
                },
                { title: "Attempt", cell: ({ attempt }) => attempt, number: true, wide: true },
                {
                  title: "Changed",
                  cell: ({ changedAt }) => <Time at={changedAt} />,
                  number: true,
                },
              ]}
              empty={
                !found.reading &&
                !found.events &&
                (flags ? (
                  <Empty title="No task matches">
                    Write a key in full, or four characters from either end of an id.{" "}
                    <a href="#/tasks">Show all tasks</a>
                  </Empty>
                ) : (
                  <Empty
                    title="No tasks yet"
                    command="plexus task submit <agent> <capability> <input>"
                  >
                    Submit one here, or from the playground of an <a href="#/agents">agent</a>.
                  </Empty>
                ))
              }
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function TaskState({
  task,
}: {
  task: Pick<Row, "state" | "dead" | "agent" | "capability">;
}) {
  const { state, dead, agent, capability } = task;
  return (
    <>
      <Badge>{state.replace("_", " ")}</Badge> {dead && <Badge>dead letter</Badge>}
      {state === "submitted" && isHalted(agent, capability) && <Badge>halted</Badge>}
    </>
  );
}

/** Names the first event above the tasks that it has led to. */
function headingOf({ first }: Row, before: Row | undefined) {
  if (first?.name === before?.first?.name) return undefined;
  if (first === undefined) return "Without a known first event";
  return (
    <>
      First event <a href={href(["why", first.name])}>{first.name}</a>, <Time at={first.storedAt} />
    </>
  );
}

function remark({ error, waitsFor, progress, note = "", dueAt }: Row) {
  const why = error ?? waitsFor;
  if (why) return `${why.code}: ${why.message}`;
  if (dueAt)
    return (
      <>
        due <Time at={dueAt} />
      </>
    );
  return progress === undefined ? "" : `${Math.round(progress * 100)} % ${note}`;
}

function eventOf({ handles }: Row) {
  const others = (handles?.ids?.length ?? 1) - 1;
  return (
    <span class="mono clip">
      {handles?.id ?? "–"}
      {others > 0 && ` +${others}`}
    </span>
  );
}
