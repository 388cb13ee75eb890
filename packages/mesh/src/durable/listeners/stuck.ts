import { mapConcurrently, quote, type Topic, type WaitingReason } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { isExpiryMarker } from "../../messaging/topics/read-stored.ts";
import type { StuckKey } from "../../messaging/topics/subscription-control.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { addressOf, parkedAt } from "../../transport/tasks/task-lane.ts";
import { keyInSubject, readStored } from "../../messaging/topics/read-stored.ts";
import { summarize } from "../dead-letters/dead-letter.ts";
import { findLetter } from "../dead-letters/dead-letters.ts";
import { UNLIMITED } from "../tasks/flow/key.ts";
import { readRecord, type KeyAddress } from "../tasks/flow/record.ts";
import { runningTasks, type RunReport } from "../tasks/host-query.ts";
import { HISTORY, eventOf, parseHistory } from "../tasks/message.ts";
import { restsOf } from "../tasks/resting.ts";
import type { TaskServices } from "../tasks/services.ts";
import { isDueLater, queuedStatus, reasonOf } from "../tasks/status.ts";
import { MAX_TEXT } from "./event-reader.ts";
import { hashKey, isSelected } from "./position.ts";
import { openKeys, type KeyStatus, type StoredSubscription } from "./status.ts";
import { listeningHosts } from "./subscription.ts";

const SLOW_MS = 60_000; // a key counts as stuck once its event has run or waited for this long
const READS_AT_ONCE = 16;
const MAX_READ = 1_000; // the most keys or unread events to look at, unless the limit is higher

/** Why an event has not started. */
const STALLS = {
  noHost: stall("no host", "NO_AGENT", "The listener has no host."),
  paused: stall("paused", "HALTED", "The listener is paused."),
  halted: stall("halted", "HALTED", "The listener is halted."),
  untaken: stall(
    "too few hosts",
    "OVERLOADED",
    "No host has taken its task. All slots may be in use.",
  ),
  ended: stall("slow handler", "TIMEOUT", "Its task has ended, but is still in the queue."),
  noTask: stall(
    "slow handler",
    "TIMEOUT",
    "It waits for a quiet time, or no host can queue its task.",
  ),
};

function stall(waitsFor: WaitingReason, code: string, message: string) {
  const isSlow = waitsFor === "too few hosts" || waitsFor === "slow handler";
  return { state: isSlow ? "slow" : "postponed", waitsFor, reason: { code, message } } as const;
}

/** Lists the keys that make no progress. Beyond the limit, it omits those that merely wait. */
export async function stuckOf(
  subscription: StoredSubscription,
  findTopic: () => Promise<Topic>,
  limit: number,
): Promise<StuckKey[]> {
  const { tasks, log } = subscription;
  const running = await runningTasks(tasks.runtime);
  const { keys } = await openKeys(subscription);
  const now = await tasks.store.clock.now();
  const stop = whyStopped(subscription);
  const isLate = (since: number) => stop === "noHost" || now - since > SLOW_MS;
  const most = Math.max(limit, MAX_READ);
  const { resting } = restsOf(running);
  const { asleep = [], troubled = [] } = Object.groupBy(
    keys.filter(
      ({ task, isRunnable }) => task && (!isRunnable || isTroubled(running.get(task.id))),
    ),
    ({ task }) =>
      resting.has(task!.id) && !running.get(task!.id)!.waitsFor ? "asleep" : "troubled",
  );
  const untaken = keys.filter(
    ({ task, isRunnable }) => task && isRunnable && !running.has(task.id) && isLate(task.storedAt),
  );
  const whyUntaken = async (id: string) => {
    const queued = await tasks.store.queued(id);
    if (queued === undefined || !isLate(queued.storedAt)) return undefined;
    const why = stop ?? ((await tasks.store.result(id)) ? "ended" : "untaken");
    return { key: eventOf(queued)?.key ?? "", ...STALLS[why] };
  };
  const holders: Holders = new Map();
  const whyTroubled = (id: string) => causeOf(tasks, id, running.get(id), holders);
  const found = await explained(troubled, limit, whyTroubled);
  found.push(...(await explained(untaken.slice(0, most), limit - found.length, whyUntaken)));
  // A dispatcher that stores its steps gives a free key its next task at once.
  if (found.length < limit && (stop || isLate(log.changedAt ?? now))) {
    for (const key of await withoutTask(subscription, findTopic, keys, most))
      if (isLate(key.storedAt)) found.push({ ...key, ...STALLS[stop ?? "noTask"] });
  }
  const whyAsleep = async (id: string) => {
    const queued = await tasks.store.queued(id);
    const { dueAt } = running.get(id)!.idle!;
    const text = dueAt
      ? `The task sleeps until ${new Date(dueAt).toJSON()}.`
      : "The task waits for a child, which sleeps or asks a person.";
    const reason = { code: "WAITING", message: text };
    return queued && { key: eventOf(queued)?.key ?? "", state: "postponed" as const, reason };
  };
  found.push(...(await explained(asleep, limit - found.length, whyAsleep)));
  return found
    .slice(0, limit)
    .toSorted((a, b) => a.sequence - b.sequence)
    .map(({ storedAt, ...key }) => Object.assign(key, { ageMs: Math.max(0, now - storedAt) }));
}

type Found = Omit<StuckKey, "ageMs"> & { readonly storedAt: number };

function isTroubled(run: RunReport | undefined): boolean {
  if (run === undefined) return false;
  return run.waitsFor !== undefined || run.attempt > 1 || Date.now() - run.startedAt > SLOW_MS;
}

/** Reads the causes of keys that have a task, until it has found `limit` of them. */
async function explained(
  keys: readonly KeyStatus[],
  limit: number,
  explain: (task: string) => ReturnType<typeof causeOf>,
): Promise<Found[]> {
  let count = 0;
  const found = await mapConcurrently(keys, READS_AT_ONCE, async ({ task, sequence, waiting }) => {
    const { id, storedAt } = task!;
    const cause = count < limit ? await explain(id) : undefined;
    if (cause === undefined) return [];
    count++;
    return [{ ...cause, sequence, storedAt, waiting: waiting.length, task: id }];
  });
  return found.flat();
}

/**
 * Finds the keys that have open events and no task, in the position and among the unread events.
 * A key is empty if only a host can compute it, or if this role may not read the topic.
 */
async function withoutTask(
  { topics, position, log }: StoredSubscription,
  findTopic: () => Promise<Topic>,
  keys: readonly KeyStatus[],
  most: number,
): Promise<Omit<Found, "state">[]> {
  const { stream, subject, hasKeyFunction } = position.progress;
  let topic: Promise<Topic> | undefined;
  const read = async (from: number) => {
    const next = () => noneWithoutStream(topics.js.next(stream, subject, from));
    const message = await ifAllowed(topics, `STREAM.MSG.GET.${stream}`, next);
    if (message === undefined) return undefined;
    const found = await (topic ??= findTopic());
    const given = ifReadable(() => readStored(found, message).recipient);
    const key = given ?? (hasKeyFunction === false ? keyInSubject(found, message.subject) : "");
    return { message, key: key.length <= MAX_TEXT ? key : "" };
  };
  const busy = new Set(keys.flatMap(({ hash, task }) => (task ? (task.retry?.key ?? hash) : [])));
  const free = keys.filter(({ hash, task }) => !task && !busy.has(hash)).slice(0, most);
  const listed = await mapConcurrently(free, READS_AT_ONCE, async ({ hash, sequence, waiting }) => {
    const next = await read(sequence);
    const event = next?.message.sequence === sequence ? next : undefined;
    const storedAt = event?.message.storedAt ?? log.changedAt!;
    const row = { key: event?.key ?? "", sequence, storedAt, waiting: waiting.length - 1 };
    return [hash, row] as const;
  });
  const found = new Map(listed);
  for (let count = 0, last = position.passed; count < most; count++) {
    const event = await read(last + 1);
    if (event === undefined) break;
    const { key, message } = event;
    const [{ sequence, storedAt }, hash] = [message, hashKey(key)];
    last = sequence;
    if (isExpiryMarker(message) || !isSelected(position.progress, message)) continue;
    if (busy.has(hash) || position.isSkipped(hash, sequence)) continue;
    found.getOrInsertComputed(hash, () => ({ key, sequence, storedAt, waiting: -1 })).waiting++;
  }
  return [...found.values()];
}

/** Reads why a task has not ended. Returns undefined if it has ended meanwhile. */
async function causeOf(
  tasks: TaskServices,
  id: string,
  run: RunReport | undefined,
  holders: Holders,
): Promise<Pick<StuckKey, "key" | "state" | "waitsFor" | "reason"> | undefined> {
  const queued = await tasks.store.queued(id);
  const message = queued ?? (await findLetter(tasks, id));
  if (message === undefined) return undefined;
  const key = eventOf(message)?.key ?? "";
  if (queued === undefined) {
    const letter = summarize(message);
    return {
      key,
      state: "dead_letter",
      waitsFor: "dead letter",
      reason: { code: letter.reason, message: letter.message },
    };
  }
  const last = parseHistory(queued.header(HISTORY)).at(-1);
  const { code, message: text = "" } = queuedStatus(queued, run).waitsFor ?? last ?? {};
  if (code === undefined) return { key, state: "slow", waitsFor: "slow handler" };
  const flowKey = parkedAt(queued.subject)?.key;
  const read = () => waitingHolders(tasks, { ...addressOf(queued.subject), key: flowKey! });
  const held = flowKey === undefined ? "" : await holders.getOrInsertComputed(flowKey, read);
  const waitsFor = reasonOf(queued, run);
  const why = { key, ...(waitsFor && { waitsFor }), reason: { code, message: text + held } };
  if (code === "INPUT_REQUIRED") return { ...why, state: "input_required" };
  return { ...why, state: last && !last.postponed ? "retrying" : "postponed" };
}

/** The result of {@link waitingHolders} for each flow key. */
type Holders = Map<string, Promise<string>>;

/** Says which tasks keep a place of a flow key while they wait. Empty if none does. */
async function waitingHolders(tasks: TaskServices, address: KeyAddress): Promise<string> {
  const { places } = await readRecord(tasks, address, UNLIMITED);
  const ids = Object.keys(places.state.holders).slice(0, MAX_READ);
  const found = await mapConcurrently(ids, READS_AT_ONCE, async (id) => {
    const queued = await tasks.store.queued(id);
    const last = queued && isDueLater(queued) && parseHistory(queued.header(HISTORY)).at(-1);
    return last && last.postponed ? [{ id, key: eventOf(queued)?.key, ...last }] : [];
  });
  const postponed = found.flat();
  if (postponed[0] === undefined) return "";
  const { id, key, code, message } = postponed[0];
  const which = key ? `key ${quote(key)} (task ${id})` : `task ${id}`;
  return ` Postponed work holds ${postponed.length} of its ${ids.length} places, such as ${which}, which waits after ${code}: ${message}`;
}

export function whyStopped({ tasks, agent, capability, topic }: StoredSubscription) {
  if (tasks.runtime.halts.of(agent, capability)) return "halted";
  if (tasks.runtime.halts.pauseOf(agent, capability)) return "paused";
  const hosts = listeningHosts(tasks.runtime, agent, capability, topic);
  return hosts.length === 0 ? "noHost" : undefined;
}
