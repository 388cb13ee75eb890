import type { Exchange } from "../server/edge.ts";
import { EventStream, LAST_EVENT, frame } from "../server/event-stream.ts";
import { SENT } from "../server/exchange.ts";
import type { Outcome } from "./dispatch.ts";

function isFinalEvent(event: unknown): boolean {
  const { statusUpdate } = event as { statusUpdate?: { status?: { state?: string } } };
  return /_(?:COMPLETED|FAILED|CANCELED|REJECTED)$/.test(statusUpdate?.status?.state ?? "");
}

/** Responds with server-sent events in a binding's format. Rejects if an error occurs before the first event. */
export async function sendEvents(
  c: Exchange,
  events: AsyncIterable<Outcome>,
  body: (result: unknown) => unknown,
  failure: (error: unknown) => unknown,
): Promise<Response> {
  async function* frames() {
    for await (const { result } of events) {
      const id = c.req.method === "GET" && isFinalEvent(result) ? LAST_EVENT : undefined;
      yield frame(JSON.stringify(body(result)), undefined, id);
    }
  }
  await new EventStream(c).pour(frames(), (error) =>
    frame(JSON.stringify(failure(error)), "error"),
  );
  return SENT;
}
