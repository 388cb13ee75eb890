import { tryParseJson } from "@plexus/core";
import { listenerOf, type Listener } from "../base/silence-watch.ts";
import { holdsError } from "../base/error-body.ts";
import { CallArguments } from "./events/call-arguments.ts";
import { eventBody } from "./events/event-body.ts";
import { eventText } from "./events/event-parser.ts";
import { fetchWithoutTimeouts } from "./wires/fetch-without-timeouts.ts";

/** The `Accept` header of a streaming request. */
export const EVENT_STREAM = "text/event-stream";

/**
 * The attempts that take a whole answer in place of a stream, by their signal. Once an attempt has
 * a `response`, its next request gets that one, and is not sent.
 */
export const wholeAnswers = new WeakMap<AbortSignal, { response?: Response }>();

/**
 * `fetch` for a provider's API. A streaming request may get status 200 with a plain JSON error or an HTML page. That body is turned into
 * the stream's only event, because the SDK reads nothing but events.
 */
export const streamFetch: typeof fetch = async (input, init) => {
  const kept = init?.signal && wholeAnswers.get(init.signal);
  if (kept?.response) wholeAnswers.delete(init!.signal!);
  const response = kept?.response ?? (await fetchWithoutTimeouts(input, init));
  const wanted = new Headers(init?.headers).get("accept") === EVENT_STREAM;
  const given = response.headers.get("content-type") ?? "";
  const isPage = given.startsWith("text/html");
  const listener = listenerOf(init?.signal);
  listener?.heard();
  if (!response.ok || response.body === null) return response;
  const { status, headers } = response;
  if (!wanted) return new Response(wholeBody(response.body, listener), { status, headers });
  if (!isPage && !given.startsWith("application/json")) {
    const events = eventBody(response.body, listener, init?.signal);
    return new Response(events, { status, headers });
  }
  const text = await response.text();
  const body = isPage ? text : tryParseJson(text);
  if (isPage || holdsError(body))
    return new Response(eventText({ data: JSON.stringify(body) }), { status, headers });
  if (kept && body !== undefined) kept.response = new Response(text, { status, headers });
  return new Response(text, { status, headers });
};

/** Repairs the tool calls of a non-streamed body. The body stays a stream, so that the library reports a break as a break mid-answer. */
function wholeBody(
  body: ReadableStream<Uint8Array>,
  listener: Listener | undefined,
): ReadableStream<Uint8Array> {
  const reader = body.getReader();
  return new ReadableStream({
    async pull(controller) {
      const pieces: Uint8Array[] = [];
      for (let next = await reader.read(); !next.done; next = await reader.read()) {
        listener?.heard(); // some providers send whitespace until the answer is ready
        pieces.push(next.value);
      }
      controller.enqueue(Buffer.from(new CallArguments().whole(Buffer.concat(pieces).toString())));
      controller.close();
    },
    cancel: (reason) => reader.cancel(reason),
  });
}
