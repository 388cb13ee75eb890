import { readPart } from "../../data/partitions/parted-record.ts";
import type { PartitionLog } from "../../data/partitions/partition-log.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nextMessage } from "../../transport/jetstream/subject-source.ts";
import type { SnapshotMeta } from "./reader.ts";
import {
  handoverSuffix,
  offersSuffix,
  readThreadMessage,
  recordsSuffix,
  snapshotsSuffix,
} from "./record.ts";

/** Implements `OwnedThread.eraseBefore`. Concurrent writes are safe, because they come after everything that is purged. */
export async function eraseBefore(
  log: PartitionLog,
  thread: string,
  position: number,
): Promise<void> {
  const places = [snapshotsSuffix, handoverSuffix, offersSuffix, recordsSuffix].map((of) =>
    of(thread),
  );
  const [snapshot, handover, offer, record] = await log.lastOf(places);
  const ends = [
    snapshot && lastOutdated(snapshot, position),
    handover?.sequence,
    offer?.sequence,
    record && (await lastBefore(log, record, position)),
  ];
  for (const [at, end] of ends.entries()) {
    const { js, stream, subject, ask } = log.source(places[at]!);
    if (end) await ask(() => js.purge(stream, subject, end));
  }
}

/** Returns the last snapshot sequence to purge. At most the newest snapshot is kept, since the records are the source of truth. */
function lastOutdated(last: StoredMessage, position: number): number {
  const { meta, first, sequence } = readPart(last);
  return (meta as SnapshotMeta)[0] < position ? sequence : (first || sequence) - 1;
}

async function lastBefore(
  log: PartitionLog,
  last: StoredMessage,
  position: number,
): Promise<number> {
  for (let message = last; ;) {
    const { thread, base, index, previous = 0 } = readThreadMessage(message);
    if (base < position && index === 0) return previous;
    const earlier = await nextMessage(log.source(recordsSuffix(thread)), previous);
    if (earlier?.sequence !== previous) return 0; // erased already
    message = earlier;
  }
}
