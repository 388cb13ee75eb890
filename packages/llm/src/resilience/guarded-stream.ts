import { onAbort, raceSignal } from "@plexus/core";
import { abortFailure, unanswered } from "./attempt.ts";
import { SilenceWatch, type SilenceTimeouts } from "../base/silence-watch.ts";
import { Failure } from "../base/failure.ts";
import type { ModelPart } from "../base/model.ts";

/** The abort reason that providers' libraries expect. It is created once, because each instance costs a stack trace. */
const OVER = new DOMException("The stream is over.", "AbortError");

/** The time limit and the abort signal of a stream. */
export interface StreamLimits {
  /** The longest silence before the first chunk and between chunks. Time spent in a slow consumer does not count. */
  readonly timeouts: SilenceTimeouts;
  readonly signal: AbortSignal;
}

/**
 * Wraps a model's stream so that it cannot hang. Silence fails it with `timeout` before the first chunk and with `stall` afterwards. The
 * caller's signal also ends the stream.
 */
export async function* guardedStream(
  { timeouts, signal }: StreamLimits,
  open: (signal: AbortSignal) => AsyncIterable<ModelPart>,
): AsyncGenerator<ModelPart> {
  if (signal.aborted) throw abortFailure(signal);
  const own = new AbortController();
  let begun = false;
  const stalled = (ms: number): void =>
    own.abort(
      begun ? new Failure("stall", `the stream has stalled for ${ms} ms.`) : unanswered(ms),
    );
  const parts = open(own.signal)[Symbol.asyncIterator]();
  const silence = new SilenceWatch(timeouts, own.signal, stalled);
  const stop = onAbort(signal, () => own.abort(abortFailure(signal, silence.silentSinceMs)));
  try {
    for (;;) {
      const next = await raceSignal(parts.next(), own.signal);
      silence.pause(!next.done && next.value.type === "text" && next.value.text !== "");
      own.signal.throwIfAborted(); // a provider's stream may just end when it is aborted
      if (next.done) return;
      begun = true;
      yield next.value;
      if (next.value.type === "end") return; // a deadline that has passed meanwhile must not fail a complete answer
      silence.resume();
    }
  } finally {
    silence.stop();
    stop();
    own.abort(OVER);
    const closed = parts.return?.(); // not awaited, because a stalled stream would hang here too
    closed?.catch(() => undefined);
  }
}
