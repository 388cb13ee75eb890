import { MeshError, isMeshError, settledWithin } from "@plexus/core";
import type { StoreClient } from "../../runtime/store-client.ts";
import type { CursorStore } from "../../transport/stores/cursor-store.ts";
import { StreamCursor } from "../../runtime/stream-cursor.ts";
import type { Kept } from "../../transport/connection/guard.ts";
import { isExpiryMarker } from "./read-stored.ts";
import type { TopicServices } from "./services.ts";

/** A stored event without its payload. */
export type EventHead = Omit<Kept, "data">;

/** A stream and a subject filter. */
export interface EventSource {
  readonly stream: string;
  readonly subject: string;
}

const WINDOW = 4_096; // the most headers that are requested beyond the end of a range
const PATIENCE_MS = 60_000;
const WIDER = 4;
const MAX_SPAN = 32_000;

/** Reads the subjects and headers in a range of a stream through a consumer, oldest first. */
export async function scanHeads(
  services: StoreClient<CursorStore>,
  { stream, subject }: EventSource,
  first: number,
  last: number,
  patienceMs = PATIENCE_MS,
): Promise<EventHead[]> {
  const heads: EventHead[] = [];
  if (last < first) return heads;
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const cursor: StreamCursor = new StreamCursor(
    services,
    { open: async () => undefined, stream, subject, headersOnly: true },
    { sequence: first },
    {
      caughtUp: resolve,
      failed: reject,
      take(delivery) {
        if (delivery.sequence <= last && !isExpiryMarker(delivery)) heads.push(delivery);
        if (delivery.sequence >= last) resolve();
        else cursor.release(delivery);
      },
    },
    Math.min(WINDOW, Math.ceil((last - first) / WIDER) + 8),
  );
  cursor.open().catch(reject);
  try {
    if (!(await settledWithin(promise, patienceMs)))
      throw new MeshError("TIMEOUT", `Stream ${stream} has not sent its headers in time.`);
    await promise;
  } finally {
    await cursor.end();
  }
  return heads;
}

/** Reads the subjects and headers of the events in a range of sequences, oldest first. */
export async function readHeads(
  services: TopicServices,
  source: EventSource,
  first: number,
  last: number,
): Promise<EventHead[]> {
  try {
    return await scanHeads(services, source, first, last);
  } catch (error) {
    // A role with `where` may create no such consumer, and an account may have none to spare.
    if (!isMeshError(error, "UNAUTHORIZED") && !isMeshError(error, "LIMIT_EXCEEDED")) throw error;
  }
  const heads: EventHead[] = [];
  for (let from = first; from <= last;) {
    const event = await services.js.next(source.stream, source.subject, from);
    if (event && event.sequence <= last && !isExpiryMarker(event)) heads.push(event);
    from = (event?.sequence ?? last) + 1;
  }
  return heads;
}

/** Like {@link readHeads}, but newest first, in ranges that begin with `span` and grow. */
export async function* headsBackward(
  services: TopicServices,
  source: EventSource,
  { first, last, span }: Record<"first" | "last" | "span", number>,
): AsyncGenerator<EventHead[]> {
  while (last >= first) {
    const from = Math.max(first, last - span + 1);
    yield (await readHeads(services, source, from, last)).toReversed();
    [last, span] = [from - 1, widened(span)];
  }
}

export function widened(span: number): number {
  return Math.min(MAX_SPAN, span * WIDER);
}
