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

/** A scan that has not begun, so that more callers can join it. */
interface NextScan {
  readonly wanted: Set<string>;
  since: number;
  readonly found: PromiseWithResolvers<Map<string, number>>;
}

/** The subjects that are being scanned, each with the scan that follows. */
const scanning = new WeakMap<JetStream, Map<string, NextScan | undefined>>();

/**
 * Scans a subject for messages with these `Nats-Msg-Id`s, and returns the sequence of each that it finds. Calls that arrive during a
 * scan share the next one, because a retry may look for thousands of ids at once.
 * @param since the earliest time at which one can have been sent, in ms since the epoch
 */
export async function storedIds(
  js: JetStream,
  source: Source,
  wanted: ReadonlySet<string>,
  since: number,
): Promise<Map<string, number>> {
  const subjects = scanning.getOrInsertComputed(js, () => new Map());
  const key = `${source.stream} ${source.subject}`;
  const isIdle = !subjects.has(key);
  const next = subjects.get(key) ?? { wanted: new Set(), since, found: Promise.withResolvers() };
  subjects.set(key, next);
  for (const id of wanted) next.wanted.add(id);
  next.since = Math.min(next.since, since);
  if (isIdle) void scanInTurn(js, source, subjects, key);
  const found = await next.found.promise;
  return new Map([...wanted].filter((id) => found.has(id)).map((id) => [id, found.get(id)!]));
}

async function scanInTurn(
  js: JetStream,
  source: Source,
  subjects: Map<string, NextScan | undefined>,
  key: string,
): Promise<void> {
  for (let next; (next = subjects.get(key));) {
    subjects.set(key, undefined);
    await scan(js, source, next.wanted, next.since).then(next.found.resolve, next.found.reject);
  }
  subjects.delete(key);
}

async function scan(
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
