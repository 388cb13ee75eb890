import type { PassingFailure } from "./failure.ts";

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

/** What a piece of work has stored about its earlier executions. */
export interface History {
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The failures before this one. Only the last is read. */
  readonly history: readonly (Partial<Refusals> & { readonly code?: string })[];
}

/** Counts one more postponement. Waits for an answer, a budget or a tool are each counted apart. */
export function countWait(failure: PassingFailure, { history }: History, now: number): Refusals {
  const { kind, step, isHostLost, renewsAt } = failure;
  const last = history.at(-1) ?? {};
  const continues =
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
