import type { Listener } from "../../base/silence-watch.ts";
import { BareErrors } from "./bare-errors.ts";
import { CallArguments } from "./call-arguments.ts";
import { joinDeltas, textOf } from "./deltas.ts";
import { watchEndMarker } from "./end-marker.ts";
import { countUntil, pauseMs, restUntil } from "./pace.ts";

/** A socket read of this size may have left more data waiting, so the next read follows without the usual batching pause. */
const FULL_BYTES = 16 * 1024;
/** The largest share of an attempt's timeout that the batching pause between two stream reads may take. */
const OF_PATIENCE = 0.1;

/**
 * Preprocesses a provider's server-sent events for its library. A bare JSON error becomes an event. While this process receives many
 * answers, it reads each stream less often and merges the deltas that have accumulated. The first delta is never delayed.
 */
export function eventBody(
  body: ReadableStream<Uint8Array>,
  listener: Listener | undefined,
  signal: AbortSignal | null | undefined,
): ReadableStream<Uint8Array> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  const errors = new BareErrors();
  const calls = new CallArguments();
  const noteEnd = watchEndMarker(signal);
  const longestPauseMs = (listener?.patienceMs ?? Infinity) * OF_PATIENCE;
  let isCounted = false;
  let nextReadMs = 0;

  /** Returns the events to pass to the provider's library. */
  const gathered = (events: string, bytes: number): string => {
    const restMs = Math.min(pauseMs(), longestPauseMs);
    const joined = isCounted && restMs === 0 ? undefined : joinDeltas(events);
    if (joined?.last && !isCounted) {
      isCounted = true;
      countUntil(reader.closed);
    }
    if (joined === undefined || restMs === 0) return events;
    if (joined.last && bytes < FULL_BYTES) nextReadMs = performance.now() + restMs;
    return textOf(joined);
  };

  return new ReadableStream(
    {
      async pull(controller) {
        await restUntil(nextReadMs);
        const { done, value } = await reader.read();
        if (done) {
          const rest = calls.pass(errors.pass(decoder.decode()) + errors.end()) + calls.end();
          noteEnd(rest);
          controller.enqueue(Buffer.from(rest));
          return controller.close();
        }
        listener?.heard();
        const events = calls.pass(errors.pass(decoder.decode(value, { stream: true })));
        noteEnd(events);
        controller.enqueue(Buffer.from(gathered(events, value.length)));
      },
      cancel: (reason) => reader.cancel(reason),
    },
    { highWaterMark: 0 },
  );
}
