import { MeshError, mapConcurrently, raceSignal } from "@plexus/core";
import { isEventTask } from "../../base/event-task-id.ts";
import { ownerOf } from "../../runtime/isolation.ts";
import type { Peer } from "../../runtime/directory.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { runningTasks } from "../tasks/host-query.ts";
import { PositionLog } from "./position-log.ts";
import type { Position } from "./position.ts";
import { handOver } from "./retries.ts";
import {
  durabilityOf,
  listenerNamed,
  listeningHosts,
  positionSubject,
  type ListenerSubscription,
} from "./subscription.ts";
import { queuedTasks } from "./task-lists.ts";

const MOVES_AT_ONCE = 32;

/*
 * A listener that replaces a renamed one takes over its position once it has no hosts, and from then on stores each change in both logs.
 * So after a rollback the former listener continues where its successor has stopped, though its contract knows nothing of this.
 */

/** The live hosts of the listener that a subscription replaces. They keep the events for as long as they run. */
export function formerHosts({ tasks, on }: ListenerSubscription): Peer[] {
  const former = listenerNamed(on.replaces);
  return former
    ? listeningHosts(tasks.runtime, former.agent, former.capability, on.topic.name)
    : [];
}

/** The log of the listener that a subscription replaces. Throws `INVALID_CONTRACT` if no write can reach both logs. */
export function formerLog(subscription: ListenerSubscription): PositionLog | undefined {
  const { tasks, contract, name, on } = subscription;
  const former = listenerNamed(on.replaces);
  if (former === undefined) return undefined;
  if (ownerOf(tasks.runtime, former.agent) !== ownerOf(tasks.runtime, contract.name)) {
    const text = `${name} cannot replace ${on.replaces}, because the two agents keep their tasks in different streams. Keep the agent's name.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  return new PositionLog(
    tasks,
    positionSubject(tasks, former.agent, former.capability, on.topic.name),
  );
}

/**
 * Reads a subscription's position, or takes over that of the listener that it replaces if that has dispatched last.
 * @param signal ends the wait for that listener's pause or halt to end
 */
export async function readOrInherit(
  subscription: ListenerSubscription,
  log: PositionLog,
  signal?: AbortSignal,
): Promise<Position | undefined> {
  const { tasks, name, on } = subscription;
  const own = await log.takeOver();
  const other = formerLog(subscription);
  const former = await other?.takeOver();
  if (other === undefined || former === undefined) return own;
  if (own && own.progress.renamedFrom !== on.replaces) {
    const text = `${name} has a position of its own, so it does not take over that of ${on.replaces}. To take it over, stop these hosts and remove ${name} with plexus topic remove. It then repeats the events that it has handled so far`;
    if (other.copyOf === undefined) tasks.runtime.log.warn({ subscription: name }, text);
    return own;
  }
  const position = own && other.copyOf === name ? own : former;
  if (position === former && signal && (await outwaitPause(subscription, signal)))
    return readOrInherit(subscription, log, signal);
  position.apply(["progress", { renamedFrom: on.replaces! }]);
  log.copyTo(other, name);
  await log.replace(position);
  return position;
}

/** Waits while the listener that a subscription replaces is paused or halted. Returns true if it has waited. */
async function outwaitPause(
  { tasks, name, on }: ListenerSubscription,
  signal: AbortSignal,
): Promise<boolean> {
  const { halts, log } = tasks.runtime;
  const { agent, capability } = listenerNamed(on.replaces)!;
  if (!halts.holdsTasks(agent, capability)) return false;
  const text = `${name} gets no events while ${on.replaces} is paused or halted`;
  log.warn({ subscription: name }, text);
  const resumed = Promise.withResolvers<void>();
  const unwatch = halts.watch(() => {
    if (!halts.holdsTasks(agent, capability)) resumed.resolve();
  });
  await raceSignal(resumed.promise, signal).finally(unwatch);
  return true;
}

/**
 * Moves tasks to a listener's queue that wait under its other name, after a rename or its rollback, once that name has no host.
 * @param missing the position's tasks that are not in the listener's own queue
 */
export async function takeOverTasks(
  subscription: ListenerSubscription,
  { progress: { renamedFrom } }: Position,
  missing: readonly string[],
): Promise<void> {
  const { tasks, contract, capability, name } = subscription;
  if (renamedFrom === undefined) return;
  const former = renamedFrom === name ? undefined : listenerNamed(renamedFrom);
  // A dead letter of the former listener is retried in the former queue.
  const left = former
    ? [...(await queuedTasks(tasks, former.agent, former.capability)).keys()]
    : [];
  const ids = [...new Set([...missing, ...left.filter(isEventTask)])];
  if (ids.length === 0) return;
  const running = await runningTasks(tasks.runtime);
  await mapConcurrently(ids, MOVES_AT_ONCE, async (id) => {
    const queued = running.has(id) ? undefined : await tasks.store.queued(id);
    if (queued === undefined) return;
    const at = addressOf(queued.subject);
    if (tasks.runtime.directory.candidates(at.agent, at.capability).length > 0) return;
    await handOver(tasks, queued, { agent: contract.name, capability }, durabilityOf(subscription));
  });
}
