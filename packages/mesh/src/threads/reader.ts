import { MeshError, type ReadRange, type StoredThread } from "@plexus/core";
import type { StoredMessage } from "../nats/jetstream/stored-message.ts";
import { readParts } from "../partitions/parted-record.ts";
import { readThreadMessage, recordsOf, type ThreadMessage } from "./record.ts";
import { readTrail } from "../partitions/record-chain.ts";
import { nextBatch, type SubjectSource } from "../nats/jetstream/subject-source.ts";

/** Position of the record whose state a snapshot holds, and sequence of a message behind which the records after it are. */
export type SnapshotMeta = readonly [position: number, after: number];

/** Where a thread is read, and where that ends. */
export interface ThreadSource {
  readonly records: SubjectSource;
  readonly snapshots: SubjectSource;
  /** The last messages on both subjects. */
  readonly lastRecord: StoredMessage | undefined;
  readonly lastSnapshot: StoredMessage | undefined;
}

const BATCH = 256;

/** Reads what is stored of a thread, up to the last messages that the source names. */
export async function readStored(source: ThreadSource, range: ReadRange): Promise<StoredThread> {
  const { upTo = Infinity, whole = false, behind = Infinity } = range;
  const wanted = ([at]: SnapshotMeta): boolean => (whole ? at === 0 : at <= upTo && at < behind);
  const found = await readParts(source.snapshots, source.lastSnapshot, wanted);
  const [position, after] = found?.meta ?? [0, 0];
  const messages = await messagesAfter(source, after, position, upTo);
  const records = [...recordsOf(messages)].filter(
    (record) => record.position > position && record.position <= upTo,
  );
  return { snapshot: found && { position, parts: found.parts }, records };
}

async function messagesAfter(
  { records: source, lastRecord }: ThreadSource,
  after: number,
  position: number,
  upTo: number,
): Promise<ThreadMessage[]> {
  if (lastRecord === undefined || lastRecord.sequence <= after) return [];
  const last = readThreadMessage(lastRecord);
  if (last.index === 0 && last.base <= position) return [last];
  if (upTo === Infinity) {
    const trail = await readTrail(source, lastRecord, after, readThreadMessage);
    if (trail.length > 0) return trail.map(({ record }) => record);
  }
  const messages: ThreadMessage[] = [];
  let next = after + 1;
  while (next <= lastRecord.sequence) {
    for (const message of await nextBatch(source, next, BATCH, gone)) {
      if (message.sequence > lastRecord.sequence) return messages;
      const read = readThreadMessage(message);
      if (read.base >= upTo) return messages;
      messages.push(read);
      next = message.sequence + 1;
    }
  }
  return messages;
}

/** Not the same as nothing: to take it for that would be to begin anew what has happened already. */
function gone(subject: string): MeshError {
  return new MeshError("BAD_MESSAGE", `What was stored on ${subject} is there no more.`);
}
