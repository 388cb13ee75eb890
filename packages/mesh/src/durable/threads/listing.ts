import { sharedForm, type ThreadState } from "@plexus/core";
import type { PersonalKey } from "../../base/personal-key.ts";
import { FENCE } from "../../data/partitions/record.ts";
import { unlessForgotten } from "../../runtime/personal-keys.ts";
import { newest } from "../../transport/jetstream/newest-messages.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nextMessage, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { readThreadMessage, recordsSuffix, type ThreadMessage } from "./record.ts";

/** A thread in a listing, as described by its last write. */
export interface ListedThread {
  readonly thread: string;
  readonly state: ThreadState;
  /** When the last write was stored, by the broker's clock: ms since the epoch. */
  readonly at: number;
  /** The sequence of the thread's last write up to the listing's `asOf`. Later writes do not change this sort key. */
  readonly order: number;
  /** Returns the thread's description for lists, from its last write: undefined if that has none, or null if the thread is forgotten. */
  overview(): Promise<string | undefined | null>;
}

/** All threads that existed at a given stream sequence, most recently written first. */
export interface ThreadListing {
  readonly threads: readonly ListedThread[];
  /** The stream sequence of this listing. Pass it to a later listing to get the same order. */
  readonly asOf: number;
}

/** Returns the encryption key of a forgettable thread, given the subject token of its records. */
type KeyOf = (place: string) => Promise<PersonalKey>;

/**
 * Reads the last message of each thread, page by page, and keeps none of their records.
 * @param records a source whose subject matches the records of all threads
 */
export async function readListing(
  records: SubjectSource,
  keyOf: KeyOf,
  given: number | undefined,
): Promise<ThreadListing> {
  const { js, stream, subject, ask } = records;
  const asOf = given ?? (await ask(() => js.info(stream))).state.last_seq;
  const all = await ask(() => js.subjects(stream, subject));
  const subjects = all.filter((one) => sharedForm(one).split(".")[4] !== FENCE);
  const threads = await ask(async () => {
    const found: ListedThread[] = [];
    for await (const page of js.lastPages(stream, subjects)) {
      const reads = page.map(async (stored) => {
        const message = readThreadMessage(stored);
        const order = await lastUpTo(records, stored, message, asOf);
        if (order > 0) found.push(listed(message, stored.storedAt, order, keyOf));
      });
      await Promise.all(reads);
    }
    return found;
  });
  return { threads: threads.toSorted((a, b) => b.order - a.order), asOf };
}

/** The threads of the newest records, the most recently written first. */
export interface RecentThreads {
  /** `at` is the time of a thread's last write, by the broker's clock. */
  readonly threads: readonly Pick<ListedThread, "thread" | "at">[];
  /** Present if there may be older records: the time of the oldest one that was read. */
  readonly cutAt?: number;
}

/** Reads the newest `limit` messages of all threads. Time and memory depend on that limit, and not on the number of threads. */
export async function readRecent(
  { js, stream, subject, ask }: SubjectSource,
  limit: number,
  signal: AbortSignal | undefined,
): Promise<RecentThreads> {
  const writes = await ask(() => newest(js, stream, { subject, limit, pick: writeIn, signal }));
  const last = new Map<string, RecentThreads["threads"][number]>();
  for (const write of writes.toReversed())
    if (!last.has(write.thread)) last.set(write.thread, write);
  return { threads: [...last.values()], ...(writes.length === limit && { cutAt: writes[0]!.at }) };
}

function writeIn(stored: StoredMessage): RecentThreads["threads"][number] | undefined {
  if (sharedForm(stored.subject).split(".")[4] === FENCE) return undefined;
  return { thread: readThreadMessage(stored).thread, at: stored.storedAt };
}

function listed(message: ThreadMessage, at: number, order: number, keyOf: KeyOf): ListedThread {
  const { thread, state, overview: clear, encrypted } = message;
  // Copy the bytes, because a view would keep the whole page of messages in memory.
  const secret = encrypted && message.records[1] && Uint8Array.from(message.records[1]);
  async function overview(): Promise<string | undefined | null> {
    if (!encrypted) return clear;
    const key = await unlessForgotten(keyOf(recordsSuffix(thread)));
    if (key === undefined) return null;
    return secret ? (key.decryptValue(secret) as string) : undefined;
  }
  return { thread, state, at, order, overview };
}

/** Returns the sequence of a thread's last message up to `asOf`, or 0 if the thread was created or erased since then. */
async function lastUpTo(
  records: SubjectSource,
  { subject, sequence }: StoredMessage,
  last: ThreadMessage,
  asOf: number,
): Promise<number> {
  if (sequence <= asOf) return sequence;
  let { previous = 0 } = last;
  while (previous > asOf) {
    const earlier = await nextMessage({ ...records, subject }, previous);
    if (earlier?.sequence !== previous) return 0;
    previous = readThreadMessage(earlier).previous ?? 0;
  }
  return previous;
}
