import { mapConcurrently, sleep } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { sendTaskControl } from "../../../runtime/control/control-message.ts";
import { newId } from "../../../runtime/runtime.ts";
import {
  isOfTenant,
  isPool,
  laneName,
  taskId,
  type TaskLane,
} from "../../../transport/tasks/task-lane.ts";
import { runsPlexus } from "../../../runtime/directory.ts";
import type { TaskServices } from "../services.ts";

/** The news that a host is about to delete these consumers, or has finished with them. */
export interface Retiring {
  readonly consumers: readonly string[];
  readonly done: boolean;
  /** A task that the consumer may have delivered just before its deletion. */
  readonly task?: string;
}

/** How long hosts keep away from a consumer if its deleter never says that it has finished. */
export const RETIRING_MS = 10_000;
const PATIENCE_MS = 3_000; // a broker with gateways counts a withdrawn pull request for two seconds
const PAUSE_MS = 50;
const BATCH = 50;
const MAX_NAMED = 64; // tasks of one deleted lane; the check is too slow for a whole backlog
/** The most tasks that the news of one batch names. */
export const MAX_CONTESTED = BATCH * MAX_NAMED;

/** False while a capability has a host that depends on the lanes of tenants, and would create them again. */
export function allPool(
  { runtime }: TaskServices,
  { agent, capability }: Pick<TaskLane, "agent" | "capability">,
): boolean {
  return runtime.directory.candidates(agent, capability).every(runsPlexus);
}

/** True for the lanes that no host needs while they are empty. */
export function mayRetire(services: TaskServices, lane: TaskLane): boolean {
  return isPool(lane.tenant) || (isOfTenant(lane.tenant) && allPool(services, lane));
}

/** Deletes those of the lanes that are empty. */
export async function retire(services: TaskServices, lanes: readonly TaskLane[]): Promise<void> {
  for (let from = 0; from < lanes.length; from += BATCH)
    await retireBatch(services, lanes.slice(from, from + BATCH), () => false);
}

/** Deletes some lanes of tenants or empty pools, of any agent, for a host of `agent` that is refused a consumer. Returns false if it finds none. */
export async function makeRoom(services: TaskServices, agent: string): Promise<boolean> {
  const { store, runtime } = services;
  const lanes = (await store.lanes())
    .filter((lane) => mayRetire(services, lane))
    .toSorted(
      (a, b) =>
        Number(isPool(a.tenant)) - Number(isPool(b.tenant)) ||
        Number(b.agent === agent) - Number(a.agent === agent),
    );
  const evicts = (lane: TaskLane): boolean =>
    !isPool(lane.tenant) && (lane.agent === agent || runtime.directory.countOf(lane.agent) > 0);
  for (let from = 0; from < lanes.length; from += BATCH)
    if (await retireBatch(services, lanes.slice(from, from + BATCH), evicts)) return true;
  return false;
}

/**
 * Deletes the lanes that have no running task, and returns true if any is gone. The broker has no conditional deletion, and a task that it
 * delivered just before one would run twice. So news precedes each look at a lane, and a host starts no task that reaches it after the
 * news. The broker must also show that no pull request is open, because a host may have missed the news. Such a host may still pull
 * after the look, so further news names the tasks that the lane has left behind, and their next host asks its peers first.
 * @param evicts whether a lane goes even if tasks wait in it
 */
async function retireBatch(
  services: TaskServices,
  lanes: readonly TaskLane[],
  evicts: (lane: TaskLane) => boolean,
): Promise<boolean> {
  const { runtime, store } = services;
  const consumers = lanes.map(laneName);
  const id = newId();
  const untilMs = nowMs() + PATIENCE_MS;
  const undecided = new Set(lanes);
  let removed = false;
  const look = async (lane: TaskLane): Promise<void> => {
    const load = await store.laneLoad(laneName(lane));
    const stays = load && (load.working > 0 || (load.waiting > 0 && !evicts(lane)));
    if (load && !stays) {
      if (load.pulls > 0 || nowMs() > untilMs + PATIENCE_MS) return;
      await store.removeLane(laneName(lane));
      for await (const task of oldestTasks(services, lane))
        sendTaskControl(runtime, "retire", id, {
          consumers: [laneName(lane)],
          done: false,
          task,
        } satisfies Retiring);
    }
    removed ||= !stays;
    undecided.delete(lane);
  };
  for (let pauseMs = PAUSE_MS; undecided.size > 0 && nowMs() < untilMs; pauseMs *= 2) {
    await sleep(pauseMs - PAUSE_MS);
    sendTaskControl(runtime, "retire", id, { consumers, done: false } satisfies Retiring);
    await sleep(PAUSE_MS);
    // After a failure, a deletion may still be under way, so the hosts keep away for the whole of `RETIRING_MS`.
    await mapConcurrently([...undecided], BATCH, look);
  }
  sendTaskControl(runtime, "retire", id, { consumers, done: true } satisfies Retiring);
  return removed;
}

async function* oldestTasks({ js, store }: TaskServices, lane: TaskLane): AsyncGenerator<string> {
  for (let from = 1, count = 0; count < MAX_NAMED; count++) {
    const task = await js.next(store.tasks, store.filter(lane), from);
    if (task === undefined) break;
    yield taskId(task);
    from = task.sequence + 1;
  }
}
