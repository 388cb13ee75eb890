import { decodePayload } from "@plexus/core";
import type { SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { readParts } from "../../data/partitions/parted-record.ts";
import { FENCE } from "../../data/partitions/record.ts";
import { TABLE, readThreadMessage, isFinal } from "./record.ts";

const BATCH = 256;

/**
 * Returns a partition's unfinished threads without owning the partition. Reads the thread table and the records after it, so the cost does
 * not grow with the number of finished threads.
 * @param source returns the reader for a subject suffix of the partition
 * @param until aborts the read, which leaves the result incomplete
 */
export async function readUnfinished(
  source: (place: string) => SubjectSource,
  until: AbortSignal,
): Promise<Set<string>> {
  const { js, stream, subject, ask } = source("*");
  const tables = source(TABLE);
  const table = await readParts<number>(tables, await ask(() => js.last(stream, tables.subject)));
  const entries = (table ? decodePayload(Buffer.concat(table.parts)) : []) as [string, number][];
  const threads = new Set(entries.map(([thread]) => thread));
  for (let next = (table?.meta ?? 0) + 1; !until.aborted;) {
    const batch = await ask(() => js.page(stream, subject, next, BATCH));
    if (batch.length === 0) break;
    next = batch.at(-1)!.sequence + 1;
    for (const message of batch) {
      if (message.subject.endsWith(`.${FENCE}`)) continue;
      const { thread, end, state } = readThreadMessage(message);
      if (end === 0) continue;
      if (isFinal(state)) threads.delete(thread);
      else threads.add(thread);
    }
  }
  return threads;
}
