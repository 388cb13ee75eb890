import { MeshError, isMeshError, toMeshError } from "@plexus/core";
import type { DeadLetters } from "../tasks/dead-letters.ts";
import type { TaskHandle } from "../tasks/handle.ts";
import type { FoundTask } from "./task-digest.ts";
import type { FoundTasks, TaskQuery } from "./task-index.ts";

/** `retry` and `discard` are for dead letters, `cancel` for tasks that have not ended. */
export type BulkAction = "retry" | "discard" | "cancel";

/** What has come of an action. A task that another process has decided on meanwhile is in neither list. */
export interface BulkOutcome {
  readonly done: string[];
  readonly failed: { readonly id: string; readonly error: MeshError }[];
}

/** The tasks that an action would change. Nothing has happened to them yet. */
export interface BulkPlan {
  readonly count: number;
  /** There may be older ones, which a second plan finds. */
  readonly truncated: boolean;
  /** Acts on those that were counted, and no others, oldest first. With `most`, a further call goes on with the rest. */
  apply(options?: { readonly signal?: AbortSignal; readonly most?: number }): Promise<BulkOutcome>;
  /** How many `apply` has not come to. */
  readonly left: number;
}

interface Tasks {
  readonly deadLetters: DeadLetters;
  search(query: TaskQuery): Promise<FoundTasks>;
  get(id: string, options: { readonly agent: string }): TaskHandle;
}

const AT_ONCE = 16;

const ACTIONS: Record<BulkAction, (tasks: Tasks, task: FoundTask) => Promise<unknown>> = {
  retry: (tasks, { id }) => tasks.deadLetters.retry(id),
  discard: (tasks, { id }) => tasks.deadLetters.discard(id),
  cancel: (tasks, { id, agent }) => tasks.get(id, { agent }).cancel(),
};

/** Counts the tasks of a filter to which an action applies. */
export async function planBulk(
  tasks: Tasks,
  action: BulkAction,
  filter: TaskQuery,
): Promise<BulkPlan> {
  if (!Object.hasOwn(ACTIONS, action)) {
    const text = `There is no action ${JSON.stringify(action)}; use retry, discard or cancel.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const found = await tasks.search({ ...filter, limit: Infinity });
  const chosen = found.tasks.filter((task) =>
    action === "cancel" ? task.endedAt === undefined : task.dead,
  );
  return {
    count: chosen.length,
    truncated: found.truncated,
    get left() {
      return chosen.length;
    },
    async apply({ signal, most = Infinity } = {}) {
      const outcome: BulkOutcome = { done: [], failed: [] };
      const attempt = async (task: FoundTask): Promise<void> => {
        const { id } = task;
        try {
          if ((await ACTIONS[action](tasks, task)) !== false) outcome.done.push(id);
        } catch (error) {
          if (!isMeshError(error, "NO_TASK"))
            outcome.failed.push({ id, error: toMeshError(error) });
        }
      };
      for (let left = most; left > 0 && chosen.length > 0; left -= AT_ONCE) {
        signal?.throwIfAborted();
        await Promise.all(chosen.splice(-Math.min(AT_ONCE, left)).toReversed().map(attempt));
      }
      return outcome;
    },
  };
}
