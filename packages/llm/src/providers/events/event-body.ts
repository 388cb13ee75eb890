import type { EventSourceMessage } from "eventsource-parser";
import type { Listener } from "../../base/silence-watch.ts";
import { arrivals } from "./arrivals.ts";
import { CallArguments } from "./call-arguments.ts";
import { joinDeltas } from "./deltas.ts";
import { EventParser, eventText, isEndMarker } from "./event-parser.ts";
import { countUntil, pauseMs, restUntil } from "./pace.ts";

/** A socket read of this size may have left more data waiting, so the next read follows without the usual batching pause. */
const FULL_BYTES = 16 * 1024;
/** The largest share of an attempt's timeout that the batching pause between two stream reads may take. */
const OF_PATIENCE = 0.1;

/** Whether each attempt, keyed by its signal, has seen `[DONE]`. Providers' libraries drop the marker, so it is noted before them. */
const marked = new WeakMap<AbortSignal, boolean>();

/** Whether an attempt's stream contained `[DONE]`. Undefined if Plexus did not see the bytes, as with a user's model object. */
export function hasEndMarker(signal: AbortSignal): boolean | undefined {
  return marked.get(signal);
}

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
  const read = arrivals(reader);
  const parser = new EventParser();
  const calls = new CallArguments();
  const longestPauseMs = (listener?.patienceMs ?? Infinity) * OF_PATIENCE;
  let isCounted = false;
  let nextReadMs = 0;
  if (signal) marked.set(signal, false);

  /** Returns the events to pass to the provider's library. */
  const gathered = (events: EventSourceMessage[], bytes: number): EventSourceMessage[] => {
    const restMs = Math.min(pauseMs(), longestPauseMs);
    if (isCounted && restMs === 0) return events;
    const joined = joinDeltas(events);
    if (joined.endsWithDelta && !isCounted) {
      isCounted = true;
      countUntil(reader.closed);
    }
    if (restMs === 0) return events;
    if (joined.endsWithDelta && bytes < FULL_BYTES) nextReadMs = performance.now() + restMs;
    return joined.events;
  };

  return new ReadableStream(
    {
      async pull(controller) {
        for (;;) {
          await restUntil(nextReadMs);
          const { done, value } = await read(pauseMs() > 0 ? FULL_BYTES : 0);
          if (!done) listener?.heard();
          const events = done ? parser.end() : gathered(parser.read(value), value.length);
          if (!done && events.length === 0) continue;
          if (signal && events.some(isEndMarker)) marked.set(signal, true);
          const texts = events.map(({ event, data }) =>
            eventText({ event, data: calls.inEvent(data) }),
          );
          controller.enqueue(Buffer.from(texts.join("")));
          if (done) controller.close();
          return;
        }
      },
      cancel: (reason) => reader.cancel(reason),
    },
    { highWaterMark: 0 },
  );
}
