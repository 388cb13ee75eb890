import { MeshError, isParked, outageOf, pushbackOf, type NextAttempt } from "@plexus/core";
import type { JetStream } from "../../transport/jetstream/jetstream.ts";
import { sharedInfo } from "../../transport/jetstream/shared-info.ts";
import { ageMsOf } from "../../transport/streams/stream-age.ts";
import type { TaskServices } from "../tasks/services.ts";

/** An event that holds up the later ones of its key or partition. */
export interface Turn {
  readonly js: JetStream;
  /** The stream of its topic. */
  readonly stream: string;
  readonly storedAt: number;
  /** True if a retry reads the event from the topic again. A task has a copy of it. */
  readonly isRedelivered?: boolean;
  /** Reads the number of the events that it holds up, and when the oldest was stored. */
  behind(): Promise<{ readonly count: number; readonly storedAt: number } | undefined>;
}

/** The listeners of this process by name. Each finds the turn of one of its tasks. */
export const listenerTurns = new WeakMap<
  TaskServices,
  Map<string, (task: string) => Omit<Turn, "storedAt">>
>();

/** The share of `keep` for which an event may be held up. The rest is for working off the line. */
const HELD_SHARE = 3 / 4;
/** Beyond that, a wait gets this part of one event's even share of the time that is left. */
const LATE_SHARE = 1 / 8;

/**
 * Limits the pause of an event that waits, so that its topic deletes no event behind it. Returns
 * the next attempt, or the error for a dead letter if the wait must end. Never rejects.
 */
export async function limitWait(
  services: TaskServices,
  turn: Turn,
  error: MeshError,
  next: NextAttempt,
): Promise<NextAttempt | MeshError> {
  const { link, log } = services.runtime;
  if (isParked(error)) return next; // a dead letter would let the events behind it overtake it
  if (!link.connected || !(next.waitsFor ?? outageOf(error))) return next;
  try {
    const { keepMs, now, leftAfter, shortMs } = await limitsOf(services, turn);
    // The events behind this one are younger, so most waits need not look for them.
    if (next.delayMs <= leftAfter(turn.storedAt)) return next;
    const isLastChance = next.delayMs > (turn.storedAt + keepMs - now) / 2;
    if (turn.isRedelivered && !next.refusals && isLastChance)
      return endedEarly(error, "this event");
    const behind = await turn.behind();
    // An event may arrive during the pause, so the next attempt looks again in time for it.
    if (behind === undefined) return { ...next, delayMs: Math.min(next.delayMs, leftAfter(now)) };
    const leftMs = leftAfter(behind.storedAt);
    const waitedMs = Date.now() - (next.refusals?.since ?? Date.now());
    if (next.delayMs <= Math.max(leftMs, shortMs(behind) - waitedMs)) return next;
    const askedMs = pushbackOf(error)?.afterMs ?? outageOf(error)?.afterMs ?? 0;
    if (askedMs < leftMs) return { ...next, delayMs: leftMs };
    return endedEarly(error, "the events behind this one");
  } catch (err) {
    log.debug({ err }, "the events behind a waiting one are looked for after its next attempt");
    return next;
  }
}

/** Returns how long a running handler that has waited for `waitedMs` may go on waiting, at least. */
export async function waitLeftMs(
  services: TaskServices,
  turn: Turn,
  waitedMs: number,
): Promise<number> {
  const { now, leftAfter, shortMs } = await limitsOf(services, turn);
  if (leftAfter(turn.storedAt) > 0) return leftAfter(turn.storedAt);
  const behind = await turn.behind();
  if (behind === undefined) return leftAfter(now);
  return Math.max(leftAfter(behind.storedAt), shortMs(behind) - waitedMs);
}

async function limitsOf(services: TaskServices, turn: Turn) {
  const keepMs = ageMsOf(await sharedInfo(turn.js, turn.stream)) || Infinity;
  const now = await services.store.clock.now();
  return {
    keepMs,
    now,
    leftAfter: (storedAt: number) => Math.ceil(storedAt + keepMs * HELD_SHARE - now),
    // A short wait, as for a rate limit, must not make dead letters of an old backlog.
    shortMs: (behind: { count: number; storedAt: number }) =>
      ((behind.storedAt + keepMs - now) / behind.count) * LATE_SHARE,
  };
}

export function endedEarly(error: MeshError, endangered: string): MeshError {
  const { code, message, retryable, cause, details } = error;
  const text = `The wait has ended early, because the topic's keep would have deleted ${endangered}. ${message}`;
  // Readers take INPUT_REQUIRED for the state of open work.
  if (code === "INPUT_REQUIRED") return new MeshError("TIMEOUT", text, { retryable: false });
  return new MeshError(code, text, { retryable, cause, details });
}
