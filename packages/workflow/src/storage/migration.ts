import { MeshError, toMeshError } from "@plexus/core";
import { joinKey, nodeAt, type Plan } from "../model/plan.ts";
import { END } from "../model/command.ts";
import { copiedValue } from "../model/growing-list.ts";
import type { RunState, Target, Task, TaskState, Undo } from "../model/run.ts";
import type { RecordedGraph } from "../model/recorded-graph.ts";
import { childOf, isOver, resultOf } from "../model/task.ts";
import { fitted, restored, type Report } from "./changed-channels.ts";
import { isUnmerged } from "./unmerged.ts";

/** Converts a state that an older version of a graph has recorded to the current version. */
export interface Migration {
  /** The graph version whose states this migration converts. */
  readonly from: string;
  /** Maps old node names to new ones, for nodes that are due or have a pending compensation. Nodes of subgraphs are not renamed. */
  readonly nodes?: Readonly<Record<string, string>>;
  /** Computes the new values of all channels. Private channels are named `<node>.<channel>`. Default: values are unchanged. */
  readonly values?: (values: Readonly<Record<string, unknown>>) => Record<string, unknown>;
}

/** Finds the migration that is registered for the version of a recorded graph. */
export function migrationFor(
  { version }: RecordedGraph,
  migrations: readonly Migration[],
): Migration | undefined {
  return migrations.find(({ from }) => from === version);
}

/** Returns a function that maps a node's old name to its name after the migration. */
export function renamedBy({ nodes = {} }: Partial<Migration> = {}): (name: string) => string {
  return (name) => (Object.hasOwn(nodes, name) ? nodes[name]! : name);
}

/** Adapts a recorded state to `plan`, with a migration if one is registered. The run can continue only if `problems` is empty. */
export function adapt(
  run: RunState,
  recorded: RecordedGraph,
  plan: Plan,
  migrations: readonly Migration[],
): { readonly run: RunState; readonly problems: readonly string[] } {
  const problems: string[] = [];
  const report: Report = (key, problem) => problems.push(`channel ${key} ${problem}`);
  const { run: whole, channels } = restored(run, recorded, plan, report);
  const migration = migrationFor(recorded, migrations);
  const migrated = migration && tryMigrating(whole, migration, problems);
  const own = fitted({ run: migrated ?? whole, channels }, plan, migrated !== undefined, report);
  const renamed = renamedBy(migration);
  const nodes = recorded.nodes.map((node) => ({ ...node, name: renamed(node.name) }));
  // A migration cannot change the values of subgraphs, and a run that has ended does not need them.
  const inside = migrated || isOver(run) ? undefined : report;
  const adapted = withChildren(own, { ...recorded, nodes }, plan, inside);
  problems.push(...problemsOf(adapted, migrated ? undefined : recorded, plan));
  return { run: adapted, problems };
}

function tryMigrating(
  run: RunState,
  migration: Migration,
  problems: string[],
): RunState | undefined {
  if (migration.values && Object.values(run.values).some(isUnmerged)) {
    problems.push("the migration cannot be given the value of a channel whose reducer is gone");
    return undefined;
  }
  try {
    return migrate(run, migration);
  } catch (error) {
    problems.push(`the migration from ${migration.from} has thrown: ${toMeshError(error).message}`);
    return undefined;
  }
}

/** Copies lists that grow in place, because a migration may put the same list into two channels. */
function copied(values: RunState["values"]): RunState["values"] {
  return Object.fromEntries(
    Object.entries(values).map(([key, value]) => [key, copiedValue(value)]),
  );
}

/** Throws `GRAPH_CHANGED` if a failed run cannot be retried because the graph no longer has a node or channel that it needs. */
export function assertRetryable(run: RunState, plan: Plan): void {
  const problems = problemsOf(run, undefined, plan, "", true);
  if (problems.length === 0) return;
  throw new MeshError(
    "GRAPH_CHANGED",
    `The failed run cannot be tried again under version ${plan.version} of graph ${plan.name}: ${problems.join("; ")}. Begin another one, or register a migration.`,
    { details: { current: plan.hash, problems } },
  );
}

/** Adapts the states of the run's active subgraphs to their current channels. Without `report`, their values are not validated. */
function withChildren(
  run: RunState,
  recorded: RecordedGraph | undefined,
  plan: Plan,
  report: Report | undefined,
): RunState {
  const tasks = run.tasks.map((task): Task => {
    const stored = childOf(task);
    const nested = plan.nodes.get(task.node)?.nested?.plan;
    if (stored === undefined || nested === undefined) return task;
    const was = recorded?.nodes.find(({ name }) => name === task.node)?.nested;
    const inside: Report | undefined =
      report && ((key, problem) => report(`${task.node}/${key}`, problem));
    const notify = inside ?? ((): void => undefined);
    const own = fitted(restored(stored, was, nested, notify), nested, inside === undefined, notify);
    const child = withChildren(own, was, nested, inside);
    return { ...task, state: { ...task.state, child } as TaskState };
  });
  return { ...run, tasks };
}

function migrate(run: RunState, migration: Migration): RunState {
  const { values } = migration;
  const renamed = renamedBy(migration);
  const target = (one: Target): Target =>
    typeof one === "string" ? renamed(one) : { ...one, node: renamed(one.node) };
  const task = (one: Task): Task => {
    const state =
      one.state.is === "done"
        ? {
            ...one.state,
            result: { ...one.state.result, goto: one.state.result.goto.map(target) },
          }
        : one.state;
    return {
      ...one,
      node: path(one.node),
      ...(one.undoes && { undoes: undo(one.undoes) }),
      state: leaving(state, target),
    };
  };
  const path = (name: string): string => {
    const [first = "", ...rest] = name.split("/");
    return [renamed(first), ...rest].join("/");
  };
  const undo = (one: Undo): Undo => ({ ...one, path: path(one.path.join("/")).split("/") });
  const join = (key: string): string => {
    const [from = "", to = ""] = key.split(">");
    return joinKey(from.split("+").map(renamed), renamed(to));
  };
  const { breakpoints } = run;
  return {
    ...run,
    ...(breakpoints && {
      breakpoints: {
        before: breakpoints.before.map(path),
        after: breakpoints.after.map(path),
      },
    }),
    values: values ? values(copied(run.values)) : run.values,
    tasks: run.tasks.map(task),
    deferred: run.deferred.map(renamed),
    joins: byName(run.joins, join, (arrived) => arrived.map(renamed)),
    visits: byName(run.visits, renamed),
    tolerated: byName(run.tolerated, renamed),
    undo: run.undo.map(undo),
  };
}

function byName<T>(
  record: Readonly<Record<string, T>>,
  renamed: (name: string) => string,
  changed: (value: T) => T = (value) => value,
): Record<string, T> {
  return Object.fromEntries(Object.entries(record).map(([n, v]) => [renamed(n), changed(v)]));
}

/** Renames the targets of a subgraph's command to its parent, because they are nodes of the migrated graph. */
function leaving(state: Task["state"], target: (one: Target) => Target): Task["state"] {
  if (state.is !== "leaving" || state.child.handoff === undefined) return state;
  const { handoff } = state.child;
  const child = { ...state.child, handoff: { ...handoff, goto: handoff.goto.map(target) } };
  return { is: "leaving", child };
}

/**
 * Lists the reasons why the run cannot continue under `plan`. `recorded` is the graph that produced the values, or undefined if a migration
 * did. With `retries`, a failed run is checked too, because it is about to be retried.
 */
function problemsOf(
  run: RunState,
  recorded: RecordedGraph | undefined,
  plan: Plan,
  at = "",
  retries = false,
): string[] {
  const problems: string[] = [];
  if (isOver(run) && !(retries && run.status === "failed")) return problems;
  for (const task of run.tasks) {
    const node = plan.nodes.get(task.undoes?.path[0] ?? task.node);
    if (node === undefined) problems.push(`node ${at}${task.node} is due and gone`);
    problems.push(...pendingProblems(task, recorded, plan, at));
    const child = childOf(task);
    if (child === undefined || node === undefined) continue;
    const structure = recorded?.nodes.find(({ name }) => name === task.node)?.nested;
    if (node.nested === undefined) problems.push(`node ${at}${task.node} is no subgraph any more`);
    else {
      const inside = `${at}${task.node}/`;
      problems.push(...problemsOf(child, structure, node.nested.plan, inside, retries));
    }
  }
  for (const name of run.deferred) {
    if (!plan.nodes.has(name)) problems.push(`node ${at}${name} is due and gone`);
  }
  const joins = new Set(
    [...plan.nodes.values()].flatMap((node) => node.joins.map(({ key }) => key)),
  );
  for (const key of Object.keys(run.joins)) {
    if (!joins.has(key)) problems.push(`the join ${at}${key} has begun and is gone`);
  }
  for (const { path } of run.undo) {
    if (!canUndo(plan, path))
      problems.push(`node ${at}${path.join("/")} cannot be undone any more`);
  }
  return problems;
}

/** Checks a finished task of an unfinished step: the channels that it wrote and the nodes that it leads to must still exist. */
function pendingProblems(
  task: Task,
  recorded: RecordedGraph | undefined,
  plan: Plan,
  at: string,
): string[] {
  const { writes } = resultOf(task);
  const goto = [...resultOf(task).goto, ...(childOf(task)?.handoff?.goto ?? [])];
  const due = goto.map((target) => (typeof target === "string" ? target : target.node));
  const gone = due.filter((name) => name !== END && !plan.nodes.has(name));
  return [
    ...gone.map((name) => `node ${at}${name} is due and gone`),
    ...Object.keys(writes).flatMap((key) => {
      const kind = plan.channels.get(key)?.kind;
      const was = recorded?.channels.find((channel) => channel.key === key)?.kind ?? kind;
      if (kind === undefined)
        return [`channel ${at}${key} is gone, and ${task.node} has written it`];
      return kind === was ? [] : [`channel ${at}${key} is ${kind} and was ${was}`];
    }),
  ];
}

/** Whether the graph has a compensation for the node at this path. */
export function canUndo(plan: Plan, path: readonly string[]): boolean {
  return nodeAt(plan, path)?.compensate !== undefined;
}
