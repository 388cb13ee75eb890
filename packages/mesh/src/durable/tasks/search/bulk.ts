import { MeshError, isMeshError, toMeshError, mapConcurrently } from "@plexus/core";
import { isEventTask } from "../../../base/event-task-id.ts";
import { newId } from "../../../runtime/runtime.ts";
import type { DeadLetters, RetryTerms } from "../../dead-letters/dead-letters.ts";
import type { TaskHandle } from "../handle.ts";
import type { FoundTask } from "./task-digest.ts";
import type { FoundTasks, TaskQuery } from "./task-index.ts";

/** `retry` and `discard` are for dead letters, `cancel` for tasks that have not ended. */
export type BulkAction = "retry" | "discard" | "cancel";

/** The result of a bulk action. A task that another process has handled meanwhile is in neither list. */
export interface BulkOutcome {
  readonly done: string[];
  readonly failed: { readonly id: string; readonly error: MeshError }[];
}

/** A task to act on. */
export type BulkTarget = Pick<FoundTask, "id" | "agent">;

interface Tasks {
  readonly deadLetters: DeadLetters;
  retry(id: string, terms: RetryTerms): Promise<unknown>;
  search(query: TaskQuery): Promise<FoundTasks>;
  get(id: string, options: { readonly agent: string }): TaskHandle;
}

const AT_ONCE = 16;

const ACTIONS: Record<
  BulkAction,
  (tasks: Tasks, task: BulkTarget, terms: RetryTerms) => Promise<unknown>
> = {
  retry: (tasks, { id }, terms) => tasks.retry(id, terms),
  discard: (tasks, { id }) => tasks.deadLetters.discard(id),
  cancel: (tasks, { id, agent }) => tasks.get(id, { agent }).cancel(),
};

/** Returns the tasks that match a filter and allow the action, oldest first. */
export async function eligible(
  tasks: Tasks,
  action: BulkAction,
  filter: TaskQuery,
): Promise<FoundTask[]> {
  assertBulkAction(action);
  // Searching only dead letters is cheaper, but a text filter also needs the results, which hold more of an error's text.
  const state = filter.state ?? (action === "cancel" || filter.text ? undefined : "dead");
  const found = await tasks.search({ ...filter, state, limit: Infinity, onlyTasks: true });
  const all = found.tasks
    .filter((task) => (action === "cancel" ? task.endedAt === undefined : task.dead))
    .toReversed();
  // Events keep their topic's order even if an older one has failed again, because a caller may act on the list in parts.
  const events = all
    .filter(({ handles }) => handles)
    .toSorted(inTopicOrder)
    .values();
  return all.map((task) => (task.handles ? events.next().value! : task));
}

function inTopicOrder(a: Pick<FoundTask, "handles">, b: Pick<FoundTask, "handles">): number {
  return (a.handles?.sequence ?? 0) - (b.handles?.sequence ?? 0);
}

/** Splits dead letters into series that may be retried side by side. The events of one key are one series, in order. */
async function seriesOf(tasks: Tasks, targets: readonly BulkTarget[], signal?: AbortSignal) {
  const letters = await mapConcurrently(targets, AT_ONCE, async (target) => {
    signal?.throwIfAborted();
    const known: BulkTarget & Pick<FoundTask, "handles"> = target;
    if (known.handles || !isEventTask(target.id)) return known;
    // The retry reports the error if the letter cannot be read.
    const { handles } = await tasks.deadLetters.get(target.id).catch(() => known);
    return handles ? { ...target, handles } : known;
  });
  const series = Map.groupBy(letters, ({ id, agent, handles }) =>
    handles ? `${agent} ${handles.key}` : id,
  );
  return Array.from(series.values(), (one) => one.toSorted(inTopicOrder));
}

/** Applies the action to the tasks, 16 at a time. */
export async function actOn(
  tasks: Tasks,
  action: BulkAction,
  targets: readonly BulkTarget[],
  signal: AbortSignal | undefined,
  { id: retry = newId(), ...terms }: RetryTerms,
): Promise<BulkOutcome> {
  assertBulkAction(action);
  const outcome: BulkOutcome = { done: [], failed: [] };
  const act = async (task: BulkTarget): Promise<void> => {
    signal?.throwIfAborted();
    const { id } = task;
    try {
      if ((await ACTIONS[action](tasks, task, { ...terms, id: retry })) !== false)
        outcome.done.push(id);
    } catch (error) {
      if (!isMeshError(error, "NO_TASK")) outcome.failed.push({ id, error: toMeshError(error) });
    }
  };
  const all =
    action === "retry" ? await seriesOf(tasks, targets, signal) : targets.map((one) => [one]);
  // Dropping a failure retries the failed task's dead letter, which may be among the targets.
  await mapConcurrently(all, terms.dropFailures ? 1 : AT_ONCE, async (series) => {
    for (const task of series) await act(task);
  });
  return outcome;
}

function assertBulkAction(action: string): void {
  if (Object.hasOwn(ACTIONS, action)) return;
  const text = `There is no action ${JSON.stringify(action)}; use retry, discard or cancel.`;
  throw new MeshError("INVALID_INPUT", text);
}
