import { canceledError, keepWaiting, settledWithin, currentWork } from "@plexus/core";
import { isEnding } from "../log/deferred.ts";
import type { TurnContext } from "../turn/context/context.ts";

/** Time in ms that a turn which ends early waits for other processes to acknowledge a cancellation. */
const CANCEL_WAIT_MS = 5_000;

/**
 * Waits for remote work that the next owner can find again by the call's key. The wait suspends the tool's timeout, and a drain aborts it.
 */
export async function awaitRemote<T>({ effects }: TurnContext, wait: () => Promise<T>): Promise<T> {
  const done = keepWaiting(currentWork());
  try {
    return await effects.resumable(wait);
  } finally {
    done();
  }
}

/** Aborts a turn whose caller has stopped or deleted it while it had no host. */
export const CALLED_OFF = canceledError("The work was called off.");

/** True if the turn was stopped, replaced or deleted. One that moves to another process still wants its results. */
export function isCanceled({ state, turn, effects }: TurnContext): boolean {
  return isEnding(turn) || state.turn !== turn || effects.signal.reason === CALLED_OFF;
}

/** True if the signal of a call has fired because of its timeout. */
export function hasTimedOut({ reason }: AbortSignal): boolean {
  return reason instanceof DOMException && reason.name === "TimeoutError";
}

/** Waits briefly for a cancellation. A slower cancellation continues in the background, without delaying the turn. */
export async function awaitCancellation(cancellation: Promise<unknown>): Promise<void> {
  await settledWithin(cancellation, CANCEL_WAIT_MS);
}
