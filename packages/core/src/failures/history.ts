import type { Failure, PassingFailure } from "./failure.ts";
import type { ServiceTurn } from "./turns.ts";
import type { WaitingReason } from "./wait.ts";

/** The state of consecutive postponements. Keep it with the failure, and pass it back in `history`. */
export interface Refusals {
  readonly postponed: number;
  /** The time of the first postponement, in ms since the epoch. */
  readonly since: number;
  /** When the budget that the work waits for renews, in ms since the epoch. */
  readonly renewsAt?: number;
  /** How often a host has vanished during a command of the work. */
  readonly hostsLost?: number;
  /** The step whose own `wait` bounds these postponements. */
  readonly subject?: string;
}

/** The fields that a piece of work stores with a failure, besides its error. */
export interface PastFailure extends Partial<Refusals> {
  readonly code?: string;
  /** @internal Why the work waits for its next attempt. */
  readonly reason?: WaitingReason | undefined;
  /** Present if a service was down, and the failure has used an attempt. */
  readonly outage?: true | undefined;
  /** Present during a stated outage: the number of unclear failures in a row. */
  readonly strays?: number | undefined;
  /** Present if the work waits for a shared service. */
  readonly turn?: ServiceTurn | undefined;
}

/** The attempt and the earlier failures of a piece of work. */
export interface History {
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The failures before this one. Only the last is read. */
  readonly history: readonly PastFailure[];
  /** When this execution last recorded an effect or got an answer, in ms since the epoch. */
  readonly progressedAt?: number | undefined;
}

/** Counts the unclear failures in a row. Undefined if the work is in no stated outage. */
export function countStrays({ kind, evidence }: Failure, work: History): number | undefined {
  const { strays } = work.history.at(-1) ?? {};
  const before = strays !== undefined && hasProgressed(work) ? 0 : strays;
  if (evidence === "stated") return 0;
  if (kind === "bug") return undefined;
  if (kind === "tool-wait") return (before ?? 0) + 1;
  // A breaker that sees other calls fail too knows better than this count.
  const counts = evidence === "unclear" && (kind === "unclear" || kind === "lone-failure");
  return counts && before !== undefined ? before + 1 : before;
}

/** Counts one more postponement. Waits for an answer, a budget or a tool are each counted apart. */
export function countWait(failure: PassingFailure, work: History, now: number): Refusals {
  const { kind, step, isHostLost, renewsAt } = failure;
  const last = work.history.at(-1) ?? {};
  const continues =
    !hasProgressed(work) &&
    last.code !== "WAITING" &&
    step?.subject === last.subject &&
    (kind === "question") === (last.code === "INPUT_REQUIRED") &&
    (kind === "budget") === (last.renewsAt !== undefined);
  const { postponed = 0, since = now } = continues ? last : {};
  const hostsLost = (last.hostsLost ?? 0) + (isHostLost ? 1 : 0);
  return {
    postponed: postponed + 1,
    since,
    ...(hostsLost > 0 && { hostsLost }),
    ...(step && { subject: step.subject }),
    ...(renewsAt !== undefined && { renewsAt }),
  };
}

/** True if the work has got further since its wait began, so that a new failure begins a new wait. */
function hasProgressed({ history, progressedAt = -Infinity }: History): boolean {
  return progressedAt > (history.at(-1)?.since ?? Infinity);
}
