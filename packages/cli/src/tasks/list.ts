import { defined, withRootCause, type TaskState } from "@plexus/core";
import type { FoundTasks, Mesh, TaskStatus } from "@plexus/mesh";
import type { Command } from "commander";
import { countArgument, meshCommand } from "../arguments/mesh-options.ts";
import {
  escapeControls,
  note as tell,
  oneLine,
  paint,
  print,
  printJson,
  uptime,
} from "../terminal/output.ts";
import { PLEXUS } from "../terminal/command-name.ts";
import { withKeys } from "../terminal/key-column.ts";
import { printTable } from "../terminal/table.ts";
import { shortIds } from "../arguments/short-id.ts";
import { chooseTasks, filterOf, type FilterOptions } from "../arguments/task-filter.ts";
import { notePartial } from "../terminal/partial-list.ts";

interface TaskListOptions extends FilterOptions {
  readonly limit?: number;
}

type Events = NonNullable<FoundTasks["events"]>;

const MAX_REMARK = 8_192;
const HEADER = ["TASK", "AGENT", "CAPABILITY", "STATE", "ATTEMPT", "WHEN", "INSTANCE", "NOTE"];
const EVENT_HEADER = ["EVENT", "SEQUENCE", "LISTENER", "OUTCOME", "STORED", "NOTE"];
const STATES: Record<TaskState, Parameters<typeof paint>[0]> = {
  submitted: "yellow",
  working: "cyan",
  completed: "green",
  failed: "red",
  canceled: "dim",
  rejected: "red",
  input_required: "yellow",
};

/** `plexus task ls` */
export function taskListCommand(): Command {
  return chooseTasks(
    meshCommand("ls", "list tasks: queued, worked on, and ended as long as results are kept"),
  )
    .option(
      "-n, --limit <n>",
      "show only this many, those that changed last (default: 100)",
      countArgument,
    )
    .addHelpText("after", "\nThe last to change come last. With --json: one array.")
    .inspectAction(async (mesh, options: TaskListOptions, signal: AbortSignal) => {
      const { tasks, events = [] } = await find(mesh, options, signal);
      if (options.json) {
        // Scripts take each item of the array for a task, so events go to standard error.
        for (const row of eventRows(events)) tell(`Event ${row.join("  ")}`);
        return printJson(tasks);
      }
      if (tasks.length > 0)
        printTable(...withKeys(HEADER, rows(tasks), tasks), {
          spare: ["INSTANCE", "ATTEMPT"],
          cut: ["KEY", "NOTE"],
        });
      else if (events.length === 0)
        print(`No ${options.search ? "such " : ""}tasks in mesh ${mesh.mesh}.`);
      if (events.length > 0) {
        print(`${tasks.length > 0 ? "\n" : ""}Events without a task:`);
        printTable(EVENT_HEADER, eventRows(events), { spare: ["STORED"], cut: ["NOTE"] });
      }
      for (const { state: now, waitsFor } of tasks) {
        if (now === "input_required") print(`\n${question(waitsFor!)}`);
      }
    });
}

/** Finds the matching tasks. A plain list stops reading at the limit, but a search reads all tasks. */
async function find(
  mesh: Mesh,
  options: TaskListOptions,
  signal: AbortSignal,
): Promise<{ tasks: TaskStatus[]; events?: Events }> {
  const { agent, capability, state, search, limit } = options;
  const how = { signal, onPartial: notePartial, ...(limit === undefined ? {} : { limit }) };
  if (search === undefined && state !== "dead") {
    return { tasks: await mesh.tasks.list({ ...how, ...defined({ agent, capability, state }) }) };
  }
  const found = await mesh.tasks.search({ ...how, ...filterOf(options) });
  const { tasks, total, truncated, events = [], incomplete = [] } = found;
  if (total > tasks.length) tell(`${total - tasks.length} more: use --limit.`);
  if (truncated) tell("There are too many tasks: the oldest were not searched.");
  for (const reason of incomplete) tell(reason);
  return { tasks: tasks.toReversed(), events: events.toReversed() };
}

/** The state of a task in its colour. */
export function paintState(state: TaskState): string {
  return paint(STATES[state], state);
}

/** When a task has ended, is due or was submitted: `ended 2m ago`. */
export function timing({ state, endedAt, dueAt, submittedAt }: TaskStatus): string {
  if (endedAt !== undefined) return `ended ${age(endedAt)} ago`;
  if (dueAt !== undefined && state !== "input_required")
    return dueAt <= Date.now() ? "due now" : `due in ${age(dueAt)}`;
  return submittedAt === undefined ? "-" : `submitted ${age(submittedAt)} ago`;
}

function age(atMs: number): string {
  return uptime(Math.abs(Date.now() - atMs) / 1_000);
}

/** A short note on a task: why it failed or waits, or its progress. */
export function remark({ error, waitsFor, progress, note }: TaskStatus): string {
  const why = error ?? waitsFor;
  if (why) return `${why.code}: ${error?.cause ? withRootCause(error, MAX_REMARK) : why.message}`;
  if (progress === undefined) return "";
  return `${Math.round(progress * 100)} %${note === undefined ? "" : ` ${note}`}`;
}

/** Formats a task's question, with the command that answers it on a line of its own. */
export function question({ message }: { readonly message: string }): string {
  return escapeControls(message).replace(/^(.*:) plexus workflow /s, `$1\n  ${PLEXUS} workflow `);
}

function rows(tasks: readonly TaskStatus[]): string[][] {
  const short = shortIds(tasks.map(({ id }) => id));
  return tasks.map((task) => [
    paint("bold", short(task.id)),
    task.agent,
    task.capability,
    paintState(task.state),
    String(task.attempt),
    timing(task),
    task.instance ?? "-",
    task.state === "input_required" ? "see below" : oneLine(withEvent(task)),
  ]);
}

function eventRows(events: Events): string[][] {
  return events.map((event) => [
    oneLine(event.id ?? "-"),
    String(event.sequence),
    `${event.agent}.${event.capability}`,
    event.outcome,
    event.storedAt === undefined ? "-" : `${age(event.storedAt)} ago`,
    event.reason,
  ]);
}

/** Adds the id of a listener's event to the remark, so that the tasks of one key can be told apart. */
function withEvent(task: TaskStatus): string {
  const event = task.handles && `event ${task.handles.id}`;
  return [remark(task), event].filter(Boolean).join("; ");
}
