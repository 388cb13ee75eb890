import { setImmediate } from "node:timers/promises";
import { decodePayload, mapConcurrently } from "@plexus/core";
import { nextMessage } from "../../transport/jetstream/subject-source.ts";
import { readParts } from "../../data/partitions/parted-record.ts";
import type { ThreadJournal } from "./journal.ts";
import { TABLE, hasEnded, isFence, readThreadMessage, recordsSuffix } from "./record.ts";

const [MIN_BATCH, MAX_BATCH] = [4, 256];
const AT_ONCE = 8;

/**
 * Returns a partition's unfinished threads without owning the partition. Reads the thread table and the records after it, so the cost does
 * not grow with the number of finished threads.
 * @param onlyDue leaves out the threads that wait only for outside input
 */
export async function readUnfinished(
  journal: ThreadJournal,
  partition: number,
  onlyDue = false,
): Promise<Set<string>> {
  const [records, tables] = [journal.source(partition, "*"), journal.source(partition, TABLE)];
  const { js, stream, subject, ask } = records;
  const table = await readParts<number>(tables, await ask(() => js.last(stream, tables.subject)));
  const entries = (table ? decodePayload(Buffer.concat(table.parts)) : []) as [string, number][];
  const threads = new Set(
    entries.flatMap(([thread, due]) => (onlyDue && due === Infinity ? [] : thread)),
  );
  let size = MIN_BATCH; // grows with what has been read, so that an abandoned read wastes little
  // Only the leader can tell that no record follows.
  for (let upTo = table?.meta ?? 0, first; (first = await nextMessage(records, upTo + 1));) {
    upTo = first.sequence;
    if (isFence(first.subject)) continue;
    for (const stored of [first, ...(await ask(() => js.batch(stream, subject, upTo + 1, size)))]) {
      upTo = stored.sequence;
      if (isFence(stored.subject)) continue;
      const message = readThreadMessage(stored);
      if (hasEnded(message) || (onlyDue && message.state === "waiting"))
        threads.delete(message.thread);
      else threads.add(message.thread);
    }
    size = Math.min(MAX_BATCH, size * 2);
    // Node reads a busy socket many times before it looks at another, and would notice late that the caller has gone.
    await setImmediate();
  }
  return threads;
}

/** Returns the subjects of the records of all unfinished threads. */
export async function unfinishedSubjects(
  journal: ThreadJournal,
  onlyDue = false,
): Promise<string[]> {
  const partitions = Array.from({ length: journal.partitions }, (_, partition) => partition);
  const found = await mapConcurrently(partitions, AT_ONCE, async (partition) =>
    Array.from(
      await readUnfinished(journal, partition, onlyDue),
      (thread) => journal.source(partition, recordsSuffix(thread)).subject,
    ),
  );
  return found.flat();
}
