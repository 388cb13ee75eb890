import { isSameExecutor } from "../../data/partitions/local-work.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nextBatch, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { gone } from "./reader.ts";
import { positionOf, readThreadMessage, type ThreadMessage } from "./record.ts";

const BATCH = 256;

/**
 * Returns the complete writes that a former owner has stored after a thread's last record, and that no owner has copied yet.
 * They already belong to the thread: the former owner has announced them, and the next owner copies them before it writes.
 * @param handovers the subject on which the thread's former owners write
 * @param last the last message on that subject
 */
export async function uncopiedWrites(
  record: ThreadMessage,
  handovers: SubjectSource,
  last: StoredMessage | undefined,
): Promise<StoredMessage[]> {
  const { executor } = record;
  if (!executor || !last || !isSameExecutor(readThreadMessage(last).executor, executor)) return [];
  const complete: StoredMessage[] = [];
  let open: StoredMessage[] = [];
  for (let next = 1, position = positionOf(record); next <= last.sequence;) {
    for (const stored of await nextBatch(handovers, next, BATCH, gone)) {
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
