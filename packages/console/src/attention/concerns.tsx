import type { ComponentChildren } from "preact";
import type { Output } from "../frame/api.ts";
import type { Data } from "../frame/use-data.ts";
import { BreakerTable } from "../models/breakers.tsx";
import { BudgetTable } from "../models/budgets.tsx";
import { KEY_COLUMN } from "../tasks/tasks.tsx";
import { Action, Badge, Command, Table, Time, call, duration, href, useData } from "../ui/index.ts";
import { pausedName, queueButton } from "../schedules/queues.tsx";
import { LoopTable } from "../traces/cascades.tsx";
import { WaitingTable } from "./waiting.tsx";

const SHOWN = 8;
/** Refresh interval in ms for data that costs the broker many requests. */
export const SLOW_MS = 5_000;

interface About {
  readonly title: string;
  /** The action that the operator should take. */
  readonly advice?: string | undefined;
  readonly command?: string | undefined;
  /** The URL of the page that lists all items of this kind. */
  readonly more?: string;
}

type Rows<Row> =
  | readonly Row[]
  | { readonly rows: readonly Row[]; readonly total: number; readonly reading?: boolean };

function concern<Row>(
  about: About,
  { data, error }: Data<Rows<Row>>,
  draw?: (rows: readonly Row[], label: string) => ComponentChildren,
) {
  const found = data && ("rows" in data ? data : { rows: data, total: data.length });
  const total = found?.reading ? found.total || undefined : found?.total;
  return {
    ...about,
    error,
    total,
    reading: found?.reading,
    list: found && draw?.(found.rows.slice(0, SHOWN), about.title),
  };
}

const button = (title: string, ...path: string[]) => (
  <a class="button" href={href(path)}>
    {title}
  </a>
);

/** Each kind of thing that needs a person, the most pressing first. */
export function useConcerns(
  questions: Data<Rows<unknown>>,
  storage: Data<Output<"attention/storage">>,
) {
  const { detail, advice, command } = storage.data ?? {};
  const waiting = useData("attention/waiting", {}, SLOW_MS);
  const waitingCount = (waiting.data ?? []).reduce((sum, row) => sum + row.count, 0);
  return [
    concern({ title: "Open questions" }, questions),
    concern(
      { title: "Waiting work", advice: "This work is due, and does not get on." },
      { ...waiting, data: waiting.data && { rows: waiting.data, total: waitingCount } },
      (_, label) => <WaitingTable rows={waiting.data!} label={label} />,
    ),
    concern(
      {
        title: "Dead letters",
        advice:
          "This work has failed for good. Mend the cause and retry, or open a task to edit its input.",
        command: "plexus dlq ls",
        more: href(["tasks"], { state: "dead" }),
      },
      useData("tasks/list", { state: "dead" }),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          rowKey={({ id }) => id}
          columns={[
            {
              title: "Task",
              cell: ({ id, agent, capability, about }) => (
                <a href={href(["tasks", id])}>
                  {agent}.{capability}
                  {about && ` ${about}`}
                </a>
              ),
            },
            ...(rows.some(({ handles }) => handles) ? [KEY_COLUMN] : []),
            { title: "Error", cell: ({ error }) => <span class="clip">{error?.message}</span> },
            {
              title: "Next",
              number: true,
              cell: ({ id }) => (
                <>
                  <Action done="The task is queued again." run={() => call("tasks/retry", { id })}>
                    Retry
                  </Action>{" "}
                  <Action
                    look="danger"
                    confirm="The task stays failed, and cannot be retried."
                    run={() => call("tasks/discard", { id })}
                  >
                    Discard
                  </Action>
                </>
              ),
            },
          ]}
        />
      ),
    ),
    concern(
      { title: "Filling stores", advice, command },
      { ...storage, data: storage.data && (advice ? [detail] : []) },
      () => <p>{detail}</p>,
    ),
    concern(
      {
        title: "Subscriptions that hold events back",
        advice:
          "Their topics cannot delete, and a full topic refuses its publishers. Start or resume each one. Removing a forgotten one gives up its open events.",
      },
      useData("attention/holders", {}, SLOW_MS),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          columns={[
            {
              title: "Subscription",
              cell: ({ lag, reason }) => subscriptionLink(lag, reason === "full" && "full"),
            },
            { title: "Oldest event", cell: ({ lag }) => duration(lag.oldestMs) },
            { title: "To remove it", cell: (holder) => <Command text={holder.command} /> },
          ]}
        />
      ),
    ),
    concern(
      {
        title: "Paused loops",
        advice: "Their work keeps coming back to the same handlers. It waits until you decide.",
        command: "plexus task continue <loop>",
      },
      useData("attention/loops", {}, SLOW_MS),
      (rows) => <LoopTable rows={rows} />,
    ),
    concern(
      {
        title: "Runs that repeat a failing step",
        advice: "They count as running, but do not get on. Open one to see its step.",
        command: "plexus workflow ls",
      },
      useData("runs/repeating", {}),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          rowKey={({ graph, id }) => `${graph}/${id}`}
          columns={[
            {
              title: "Run",
              cell: ({ graph, id }) => (
                <a class="clip" href={href(["runs", graph, id])}>
                  {graph} / {id}
                </a>
              ),
            },
            { title: "Step", cell: ({ node, attempts }) => `${node}, ${attempts} attempts` },
            { title: "Error", cell: ({ error }) => <span class="clip">{error?.message}</span> },
            {
              title: "Next",
              number: true,
              cell: ({ graph, id }) => (
                <Action
                  look="danger"
                  confirm={`Ends the run of ${id}.`}
                  run={() => call("runs/cancel", { graph, id })}
                >
                  Cancel the run
                </Action>
              ),
            },
          ]}
        />
      ),
    ),
    concern(
      {
        title: "Exhausted budgets",
        advice: "Their model calls are refused until you raise the limit.",
        command: "plexus llm budget ls",
        more: href(["models"], { tab: "budgets" }),
      },
      useData("models/budgets", { exhausted: true }, SLOW_MS),
      (rows) => <BudgetTable rows={rows} />,
    ),
    concern(
      {
        title: "Open breakers",
        advice:
          "These models or services have failed again and again, and get no calls for now. Check the provider and the key.",
        command: "plexus llm breakers",
      },
      useData("models/breakers", { open: true }, SLOW_MS),
      (rows) => <BreakerTable rows={rows} />,
    ),
    concern(
      {
        title: "Partitions without an owner",
        advice: "Commands for their keys wait until a host takes them over.",
        command: "plexus shards",
      },
      useData("attention/partitions", {}, SLOW_MS),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          columns={[
            { title: "Entity", cell: ({ entity }) => <strong>{entity}</strong> },
            { title: "Partitions", cell: ({ ownerless, of }) => `${ownerless} of ${of}` },
            {
              title: "Next",
              number: true,
              cell: ({ entity, hosts }) =>
                hosts
                  ? button("Look at its hosts", "agents", entity)
                  : "Start a process that hosts it",
            },
          ]}
        />
      ),
    ),
    concern(
      {
        title: "Conflicts in workspaces",
        advice: "These commits wait for a decision.",
        more: href(["data"], { tab: "workspaces" }),
      },
      useData("attention/conflicts", {}, SLOW_MS),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          columns={[
            { title: "Workspace", cell: ({ workspace }) => <strong>{workspace}</strong> },
            {
              title: "Commit",
              cell: ({ by, message }) => (
                <span class="clip">
                  {by}: {message}
                </span>
              ),
            },
            {
              title: "Next",
              number: true,
              cell: ({ workspace, id }) =>
                button("Decide", "data", "workspaces", workspace, "conflicts", id),
            },
          ]}
        />
      ),
    ),
    concern(
      {
        title: "Schedules that do not fire",
        command: "plexus schedule ls",
        more: href(["schedules"]),
      },
      useData("schedules/list", { troubled: true }, SLOW_MS),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          columns={[
            {
              title: "Schedule",
              cell: ({ name }) => <a href={href(["schedules", name])}>{name}</a>,
            },
            { title: "Next", cell: ({ problem }) => problem },
          ]}
        />
      ),
    ),
    concern(
      {
        title: "Paused queues",
        advice: "Their tasks wait until you resume.",
        command: "plexus queue ls",
      },
      useData("queues/pauses", {}),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          rowKey={pausedName}
          columns={[
            {
              title: "Queue",
              cell: (pause) => <strong>{pause.agent ? pausedName(pause) : "All"}</strong>,
            },
            { title: "By", cell: ({ by, reason }) => (reason ? `${by}: ${reason}` : by) },
            {
              title: "Next",
              number: true,
              cell: (pause) => queueButton({ agent: "*", pauses: [pause] }),
            },
          ]}
        />
      ),
    ),
    concern(
      {
        title: "Halts",
        advice: "Calls are refused and tasks wait until you resume.",
        command: "plexus halt",
      },
      useData("attention/halts", {}),
      (rows, label) => (
        <Table
          label={label}
          rows={rows}
          rowKey={({ target }) => target}
          columns={[
            {
              title: "Halted",
              cell: ({ target }) => <strong>{target === "*" ? "Everything" : target}</strong>,
            },
            { title: "By", cell: ({ by, reason }) => (reason ? `${by}: ${reason}` : by) },
            { title: "Since", cell: ({ at }) => <Time at={at} /> },
            {
              title: "Next",
              number: true,
              cell: ({ target }) => (
                <Action
                  confirm="The work that has waited begins at once."
                  run={() => call("agents/resume", { target })}
                >
                  Resume
                </Action>
              ),
            },
          ]}
        />
      ),
    ),
  ];
}

function subscriptionLink(
  { topic, subscription }: { readonly topic: string; readonly subscription: string },
  badge: ComponentChildren,
) {
  return (
    <>
      <a href={href(["topics", topic, subscription])}>{subscription}</a> of {topic}{" "}
      {badge && <Badge>{badge}</Badge>}
    </>
  );
}
