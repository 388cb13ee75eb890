import { onAbort, raceSignal } from "@plexus/core";
import { Failure } from "../base/failure.ts";
import { SilenceWatch, type SilenceTimeouts } from "../base/silence-watch.ts";

/**
 * Runs one attempt. The attempt ends at its timeout or on the caller's signal, even if `run` ignores both, so that neither a caller nor a
 * half-open breaker can hang. `run` gets a signal of its own, so that no attempt can abort another.
 */
export async function attempt<T>(
  timeouts: SilenceTimeouts,
  signal: AbortSignal,
  run: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  if (signal.aborted) throw abortFailure(signal);
  const own = new AbortController();
  const watch = new SilenceWatch(timeouts, own.signal, (ms) => own.abort(unanswered(ms)));
  const stop = onAbort(signal, () => own.abort(abortFailure(signal, watch.silentSinceMs)));
  try {
    return await raceSignal(run(own.signal), own.signal);
  } finally {
    watch.stop();
    stop();
  }
}

export function unanswered(ms: number): Failure {
  return new Failure("timeout", `no answer within ${ms} ms (the deployment's timeout).`);
}

/** Converts an aborted signal to a `Failure`, keeping the signal's reason if that already is a `Failure`. */
export function abortFailure({ reason }: AbortSignal, silentSinceMs = Infinity): Failure {
  if (reason instanceof Failure) return reason;
  return new Failure("aborted", "the caller gave up.", { cause: reason, silentSinceMs });
}
