import type { JetStream } from "./jetstream.ts";
import type { StoredMessage } from "./stored-message.ts";

const PAGE = 1_000;
const SKEW_MS = 60_000; // how far the clock of a host may be ahead of the broker's

interface Source {
  readonly stream: string;
  readonly subject: string;
  /** True for a stream that may allow no direct reads, which pages need. */
  readonly singly?: boolean;
}

/**
 * Scans a subject for messages with these `Nats-Msg-Id`s, and returns the sequence of each that it finds.
 * @param since the earliest time at which one can have been sent, in ms since the epoch
 */
export async function storedIds(
  js: JetStream,
  { stream, subject, singly }: Source,
  wanted: ReadonlySet<string>,
  since: number,
): Promise<Map<string, number>> {
  const found = new Map<string, number>();
  let from = (await js.since(stream, subject, new Date(since - SKEW_MS)))?.sequence;
  const end = (await js.last(stream, subject))?.sequence ?? 0;
  while (from !== undefined && from <= end && found.size < wanted.size) {
    const page: StoredMessage[] = singly
      ? [await js.next(stream, subject, from)].filter((one) => one !== undefined)
      : await js.page(stream, subject, from, PAGE);
    for (const message of page) {
      const id = message.header("Nats-Msg-Id") ?? "";
      if (wanted.has(id)) found.set(id, message.sequence);
    }
    from = (page.at(-1)?.sequence ?? end) + 1;
  }
  return found;
}
