import { isSameExecutor } from "../../data/partitions/local-work.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nextBatch, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { gone } from "./reader.ts";
import { positionOf, readThreadMessage } from "./record.ts";

const BATCH = 256;

/**
 * Returns the complete writes that a former owner has stored after a thread's last record, and that no owner has copied yet.
 * They already belong to the thread: the former owner has announced them, and the next owner copies them before it writes.
 * @param last the last message on the subject on which the thread's former owners write
 */
export async function uncopiedWrites(
  lastRecord: StoredMessage | undefined,
  last: StoredMessage | undefined,
  sourceOf: (subject: string) => SubjectSource,
): Promise<StoredMessage[]> {
  if (lastRecord === undefined || last === undefined) return [];
  const record = readThreadMessage(lastRecord);
  const { executor } = record;
  if (!executor || !isSameExecutor(readThreadMessage(last).executor, executor)) return [];
  const complete: StoredMessage[] = [];
  let open: StoredMessage[] = [];
  for (let next = 1, position = positionOf(record); next <= last.sequence;) {
    for (const stored of await nextBatch(sourceOf(last.subject), next, BATCH, gone)) {
      next = stored.sequence + 1;
      const message = readThreadMessage(stored);
      if (!isSameExecutor(message.executor, executor) || message.base !== position) continue;
      if (message.index === 0) open = [];
      open.push(stored);
      if (message.end === 0) continue;
      complete.push(...open);
      position = message.end;
    }
  }
  return complete;
}
