import { ignoring } from "../../base/expected-errors.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { eventsBetween } from "../../transport/jetstream/restore-mark.ts";
import { AWAITS_TURN, addressOf } from "../../transport/tasks/task-lane.ts";
import type { TopicLag } from "../../transport/stores/topic-status.ts";
import { IDLE, runningTasks } from "../tasks/host-query.ts";
import { restsOf, type Rests } from "../tasks/resting.ts";
import type { TaskServices } from "../tasks/services.ts";
import {
  awaitedQuestions,
  awaitsInput,
  hasDeparted,
  hasReturned,
  isDueLater,
} from "../tasks/status.ts";
import type { PositionLog } from "./position-log.ts";
import { deletedUnread, spanOf, type Position } from "./position.ts";
import { deadTasks, queuedTasks } from "./task-lists.ts";

/** A listening capability's subscription, as a process without the contract finds it at the broker. */
export interface StoredSubscription {
  readonly agent: string;
  readonly capability: string;
  readonly topic: string;
  readonly tasks: TaskServices;
  readonly topics: TopicServices;
  readonly log: PositionLog;
  readonly position: Position;
}

const MAX_ASKED = 100; // the most delayed tasks, and the most due ones, that are read for their wait

/** Compares a position's keys with the queue. A task may have ended since the position was stored, or while no host dispatched. */
export async function openKeys({ tasks, agent, capability, position }: StoredSubscription) {
  const queued = await queuedTasks(tasks, agent, capability);
  const dead = await deadTasks(tasks, agent, capability);
  const keys = [...position.keys].flatMap(([hash, open]) => {
    const { events, task } = open;
    const subject = task && queued.get(task.id);
    const isOpen = subject !== undefined || (task?.successor !== undefined && dead.has(task.id));
    const ended = task && !isOpen ? 1 : 0;
    if (events.length === ended) return [];
    const isRunnable = subject ? !isDueLater({ subject }) : !isOpen;
    const waiting = events.slice(task ? 1 : 0);
    const [sequence, , inHand] = isOpen ? spanOf(open) : [events[ended]!, 0, 0];
    return { hash, task: isOpen ? task : undefined, sequence, inHand, waiting, isRunnable };
  });
  const listed = new Set(keys.map(({ task }) => task?.id));
  const retries = [...queued].filter(
    ([id, subject]) => !listed.has(id) && addressOf(subject).priority === AWAITS_TURN,
  );
  return {
    keys: keys.toSorted((a, b) => a.sequence - b.sequence),
    deadLetters: dead.size,
    /** The retried dead letters that a host has set aside, and the dispatcher has yet to find. */
    newRetries: retries.length,
  };
}

/** Lists the position's tasks that are queued, and that no host is running. */
export async function unstarted({ tasks, agent, capability, position }: StoredSubscription) {
  const queued = await queuedTasks(tasks, agent, capability);
  const running = await runningTasks(tasks.runtime);
  return [...position.keys].flatMap(([key, open]) => {
    const { task } = open;
    if (!task || !queued.has(task.id) || running.has(task.id)) return [];
    return { key: task.retry?.key ?? key, task, span: spanOf(open) };
  });
}

export type KeyStatus = Awaited<ReturnType<typeof openKeys>>["keys"][number];

/**
 * Finds the oldest key that does not rest at the broker, as a graph's task does while it asks.
 * The keys before it that have just woken count from `wokeAt`, the earliest of their wake-ups.
 */
async function firstStalled({ store }: TaskServices, keys: readonly KeyStatus[], rests: Rests) {
  const reads = { due: 0, delayed: 0 };
  let wokeAt = Infinity;
  for (const key of keys) {
    if (key.task === undefined) return { key, wokeAt };
    let at = rests.wokeAt.get(key.task.id);
    if (at === undefined) {
      if (++reads[key.isRunnable ? "due" : "delayed"] > MAX_ASKED) {
        if (key.isRunnable) return { key, wokeAt };
        continue;
      }
      const queued = await store.queued(key.task.id).catch(ignoring("UNAUTHORIZED", "UNTRUSTED"));
      if (queued && hasDeparted(queued)) continue;
      if (!queued || !hasReturned(queued)) return { key, wokeAt };
      at = queued.storedAt;
    }
    wokeAt = Math.min(wokeAt, at);
  }
  return { key: undefined, wokeAt };
}

/** True if the delayed tasks of these keys need a host to notice their answers. */
async function needsDispatcher({ store }: TaskServices, keys: readonly KeyStatus[]) {
  for (const key of keys.slice(0, MAX_ASKED)) {
    const queued = await store.queued(key.task!.id).catch(ignoring("UNAUTHORIZED", "UNTRUSTED"));
    if (queued && awaitsInput(queued)) return awaitedQuestions(queued).length > 0;
  }
  return false;
}

export async function lagOf(
  subscription: StoredSubscription,
  partitions: number,
): Promise<TopicLag> {
  const { agent, capability, topic, topics, position, log } = subscription;
  const { stream, subject, expired, replaces, filtered, skipped } = position.progress;
  const read = position.passed;
  const { keys, deadLetters, newRetries } = await openKeys(subscription);
  // The owner of an existing stream may have deleted it, and a restore does not bring it back.
  const info = await noneWithoutStream(topics.js.info(stream));
  const ts = info?.ts ?? new Date().toISOString();
  const state = info?.state ?? { first_seq: read + 1, last_seq: read, last_ts: ts };
  const config = info?.config ?? {};
  const waiting = keys.flatMap((key) => key.waiting);
  const kept = waiting.filter((one) => one >= state.first_seq);
  let unread = eventsBetween(config, Math.max(read + 1, state.first_seq), state.last_seq);
  const first = async (from: number) => {
    const ask = async () =>
      (await new HistoryEvidence(topics.js, stream).first(subject, { sequence: from })) ?? null;
    return ifAllowed(topics, `STREAM.MSG.GET.${stream}`, ask);
  };
  const next = unread > 0 && filtered ? await first(read + 1) : undefined;
  if (next === null) unread = 0;
  else if (next && info?.config.allow_direct) {
    const count = () => topics.js.count(stream, subject, read + 1);
    unread = (await ifAllowed(topics, `DIRECT.GET.${stream}`, count)) ?? unread;
  }
  /** The age of a key's oldest event. Without a key, that of the first unread event. */
  const ageMs = async (key: KeyStatus | undefined): Promise<number> => {
    let storedAt = key?.task?.storedAt;
    if (info && (key || unread > 0))
      storedAt ??= (await first(key?.sequence ?? read + 1))?.storedAt ?? Date.parse(state.last_ts);
    return storedAt === undefined ? 0 : Math.max(0, Date.parse(ts) - storedAt);
  };
  const oldestMs = await ageMs(keys[0]);
  const paused = topics.runtime.halts.holdsTasks(agent, capability);
  const due = keys.filter(({ isRunnable }) => isRunnable);
  const mayAsk = !paused && due.some(({ task }) => task);
  const rests = restsOf(mayAsk ? await runningTasks(subscription.tasks.runtime, IDLE) : new Map());
  const others = keys.filter(({ task }) => !(task && rests.resting.has(task.id)));
  const runnable = others.filter(({ isRunnable }) => isRunnable).length;
  const stalled = await firstStalled(subscription.tasks, others, rests);
  const stalledMs = stalled.key === keys[0] ? oldestMs : await ageMs(stalled.key);
  const isWatched =
    !paused && due.length === 0 && (await needsDispatcher(subscription.tasks, keys));
  return {
    topic,
    subscription: `${agent}.${capability}`,
    agent,
    ...(replaces !== undefined && { replaces }),
    ...(log.copyOf !== undefined && { replacedBy: log.copyOf }),
    ...(skipped !== undefined && { skipped }),
    // The keys of unread events are unknown. They count as one, so that an autoscaler starts a host that reads them.
    runnable: paused ? 0 : runnable || Math.min(1, unread + newRetries + Number(isWatched)),
    oldestMs,
    stalledMs: Math.max(stalledMs, Date.now() - stalled.wokeAt),
    expired:
      expired +
      waiting.length -
      kept.length +
      deletedUnread({ read, filtered }, { config, state }, next?.sequence),
    paused,
    partitions,
    pending: kept.length + unread + newRetries,
    ackPending: keys.reduce((sum, { inHand }) => sum + inHand, 0),
    redelivered: keys.length - due.length,
    givenUp: deadLetters,
    lastActive: log.changedAt,
  };
}
