import { mapConcurrently, partitionOf, unescapeKey } from "@plexus/core";
import type { PersonalKey } from "../../base/personal-key.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nextMessage, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { backwards, type Range } from "./backwards.ts";
import { groupSuffix, isFence, positionOf, readThreadMessage, recordsSuffix } from "./record.ts";
import type { ThreadSummary } from "./summary.ts";

const AT_ONCE = 4;

/** One request's access to the stored threads of a graph or assistant. Every read rejects once that request is abandoned. */
export interface ThreadJournal {
  readonly partitions: number;
  /** Matches the records of all threads, and the partitions' fences. */
  readonly records: SubjectSource;
  source(partition: number, place: string): SubjectSource;
  /** Returns the encryption key of a forgettable thread. */
  key(thread: string): Promise<PersonalKey>;
}

/** The threads of the newest records, the most recently written first. */
export interface RecentThreads {
  /** `at` is the time of a thread's last write, by the broker's clock. */
  readonly threads: readonly { readonly thread: string; readonly at: number }[];
  /** Present if there may be older records: the time of the oldest one that was read. */
  readonly cutAt?: number;
}

/** The sequences that the stream holds now. */
export async function storedRange({ js, stream, ask }: SubjectSource): Promise<Range> {
  const { state } = await ask(() => js.info(stream));
  return [state.first_seq, state.last_seq + 1];
}

/** Reads the newest `limit` messages of all threads. Time and memory depend on that limit, and not on the number of threads. */
export async function readRecent(
  { records }: ThreadJournal,
  limit: number,
): Promise<RecentThreads> {
  const writes = backwards(records, await storedRange(records), (stored) => ({
    thread: readThreadMessage(stored).thread,
    at: stored.storedAt,
  }));
  const last = new Map<string, RecentThreads["threads"][number]>();
  let count = 0;
  for await (const write of writes) {
    if (!last.has(write.thread)) last.set(write.thread, write);
    if (++count === limit) return { threads: [...last.values()], cutAt: write.at };
  }
  return { threads: [...last.values()] };
}

/** Returns the newest `count` messages of all threads, oldest first. */
export async function newestMessages(
  { records }: ThreadJournal,
  count: number,
): Promise<StoredMessage[]> {
  const found: StoredMessage[] = [];
  for await (const one of backwards(records, await storedRange(records), (stored) => stored))
    if (found.push(one) >= count) break;
  return found.toReversed();
}

/** Summarizes the last records of the `count` most recently written threads. Undefined if they are so few and long that reading all is cheaper. */
export async function newestThreads(
  { records }: ThreadJournal,
  count: number,
): Promise<ThreadSummary[] | undefined> {
  const { js, stream, ask } = records;
  const { state } = await ask(() => js.info(stream));
  const writes = backwards(records, [state.first_seq, state.last_seq + 1], (stored) => {
    const message = readThreadMessage(stored);
    const { thread } = message;
    return { thread, state: message.state, position: positionOf(message), at: stored.storedAt };
  });
  const found = new Map<string, ThreadSummary>();
  let budget = state.num_subjects ?? 0;
  for await (const write of writes) {
    if (!found.has(write.thread) && found.set(write.thread, write).size === count) break;
    if (--budget < 0) return undefined;
  }
  return [...found.values()];
}

/**
 * Searches the subjects of all threads by name. The result also has every thread whose name is too long to stand in its subject.
 * It asks for each partition apart, because the broker's answer to one request cannot be stopped.
 */
export async function subjectsNamed(
  journal: ThreadJournal,
  isWanted: (thread: string) => boolean,
): Promise<string[]> {
  const partitions = Array.from({ length: journal.partitions }, (_, partition) => partition);
  const found = await mapConcurrently(partitions, AT_ONCE, async (partition) =>
    (await subjectsOf(journal.source(partition, "*"))).filter((one) => {
      const thread = unescapeKey(one.slice(one.lastIndexOf(".") + 1));
      return !isFence(one) && (thread === undefined || isWanted(thread));
    }),
  );
  return found.flat();
}

function subjectsOf({ js, stream, subject, ask }: SubjectSource): Promise<string[]> {
  return ask(() => js.subjects(stream, subject));
}

/** Returns the sequence of a thread's last message, or 0 if it has none. */
export async function lastSequence(journal: ThreadJournal, thread: string): Promise<number> {
  const partition = partitionOf(thread, journal.partitions);
  const { js, stream, subject, ask } = journal.source(partition, recordsSuffix(thread));
  return (await ask(() => js.last(stream, subject)))?.sequence ?? 0;
}

/** Returns the subject of the thread's message at a sequence, or undefined if that message is deleted. */
export async function subjectAt(
  { records }: ThreadJournal,
  sequence: number,
): Promise<string | undefined> {
  const stored = await nextMessage(records, sequence);
  return stored?.sequence === sequence ? stored.subject : undefined;
}

/** Returns the subjects of the threads that are filed under a group. */
export async function groupSubjects({ records }: ThreadJournal, group: string): Promise<string[]> {
  const subject = records.subject.slice(0, -1) + groupSuffix(group);
  const filed = await subjectsOf({ ...records, subject });
  return filed.map((one) => one.replace(/=o\.l\.[^.]+\./, ""));
}

/** Counts the threads that are filed under a group. The offset keeps the broker from sending their subjects. */
export async function groupSize({ records }: ThreadJournal, group: string): Promise<number> {
  const { js, stream, subject, ask } = records;
  const query = { subjects_filter: subject.slice(0, -1) + groupSuffix(group), offset: 2 ** 31 - 1 };
  return (await ask(() => js.info(stream, query))).total ?? 0;
}
