import { MeshError, type TaskState } from "@plexus/core";
import { ifReadable } from "../../../base/expected-errors.ts";
import { checkListOptions, type ListOptions } from "../list-options.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { newest } from "../../../transport/jetstream/newest-messages.ts";
import type { TaskServices } from "../services.ts";
import { clearStatus, endedStatus, queuedStatus, type TaskStatus } from "../status.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import { withinLimits } from "./capability-limits.ts";
import { runningTasks, type HostReport } from "../host-query.ts";
import { noneWithoutStream } from "../../../transport/jetstream/error.ts";
import { taskId } from "../../../transport/tasks/task-lane.ts";

/** Options of `mesh.tasks.list`. */
export interface ListTasksOptions extends ListOptions {
  readonly state?: TaskState;
}

/** A task's status, with the time of its last change by the broker's clock. */
type Entry = readonly [at: string, status: TaskStatus];

const STATES: Record<TaskState, "queued" | "ended"> = {
  submitted: "queued",
  working: "queued",
  input_required: "queued",
  completed: "ended",
  failed: "ended",
  canceled: "ended",
  rejected: "ended",
};

/** Lists the newest tasks, with the most recently changed last. Reads the streams directly, so no task is taken from its host. */
export async function listTasks(
  everywhere: (list: (services: TaskServices) => Promise<Entry[]>) => Promise<Entry[]>,
  { state, ...options }: ListTasksOptions,
): Promise<TaskStatus[]> {
  const where = state === undefined ? undefined : STATES[state];
  if (state !== undefined && where === undefined) {
    const states = Object.keys(STATES).join(", ");
    throw new MeshError(
      "INVALID_INPUT",
      `There is no state ${JSON.stringify(state)}; use ${states}.`,
    );
  }
  const { agent, capability, limit, signal } = checkListOptions(options);
  const matches = (status: TaskStatus): boolean =>
    (state === undefined || status.state === state) &&
    (options.agent === undefined || status.agent === options.agent) &&
    (options.capability === undefined || status.capability === options.capability);
  const picking = (runtime: Runtime, read: (message: StoredMessage) => TaskStatus) => {
    const isAllowed = withinLimits(runtime);
    return (message: StoredMessage) => {
      const status = ifReadable(() => read(message));
      const isListed = status && matches(status) && isAllowed(status);
      return isListed ? ([message.time, status] as const) : undefined;
    };
  };

  const findQueued = async ({ runtime, js, store }: TaskServices): Promise<Entry[]> => {
    const runs = await runningTasks(runtime);
    const pick = picking(runtime, (message) => queuedStatus(message, runs.get(taskId(message))));
    if (state === "working") {
      // Running tasks may be anywhere in a long queue, so look each one up by its id.
      const own = [...runs.values()].filter((run) => agent === "*" || run.agent === agent);
      const open = async ({ task }: HostReport) => {
        // A caller may learn of a result before the host that has stored it does.
        const [queued, result] = await Promise.all([store.queued(task), store.result(task)]);
        return result ? undefined : queued;
      };
      const messages = await Promise.all(own.map(open));
      return messages.map((one) => one && pick(one)).filter((entry) => entry !== undefined);
    }
    const subject = runtime.subjects.task(agent, capability, "*", "*", "*");
    return newest(js, store.tasks, { subject, limit, signal, pick });
  };

  const found = await everywhere(async (services) => {
    const { js, store } = services;
    // Read the queue before the results, so that a task that ends in between is found twice instead of missed.
    const queued = where === "ended" ? [] : await findQueued(services);
    const pick = picking(services.runtime, endedStatus);
    const done = { subject: store.endOf("*"), limit, signal, pick };
    const ended = where === "queued" ? [] : await newest(js, store.results, done);
    const all = [...queued, ...ended.toReversed()]; // if a task has two results, the earlier one wins
    const { personalKeys } = services.runtime;
    return Array.fromAsync(
      all,
      async ([at, status]) => [at, await clearStatus(personalKeys, status)] as const,
    );
  });
  const entries = new Map(found.map((entry) => [entry[1].id, entry]));
  return [...entries.values()]
    .toSorted(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0))
    .slice(-limit)
    .map(([, status]) => status);
}

/** Returns the ids of all stored tasks that satisfy `matches`. Reads only subject names, and no messages. */
export async function searchIds(
  { js, store, runtime: { subjects } }: TaskServices,
  matches: (id: string) => boolean,
): Promise<string[]> {
  // Read the streams in the order in which a task passes through them, so that a task that ends meanwhile is not missed.
  const places = [
    [store.tasks, subjects.task("*", "*", "*", "*", "*")],
    [store.results, store.endOf("*")],
    [store.dead, subjects.dead("*", "*", "*")],
  ] as const;
  const found = new Set<string>();
  for (const [stream, pattern] of places) {
    for (const subject of (await noneWithoutStream(js.subjects(stream, pattern))) ?? []) {
      const id = taskId({ subject });
      if (matches(id)) found.add(id);
    }
  }
  return [...found];
}
