import { MeshError, type ReadRange, type StoredRecord, type StoredThread } from "@plexus/core";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { readPart, readParts } from "../../data/partitions/parted-record.ts";
import { readThreadMessage, recordsOf, type ThreadMessage } from "./record.ts";
import { readTrail } from "../../data/partitions/record-chain.ts";
import { nextBatch, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import type { PersonalKey } from "../../base/personal-key.ts";

/** A snapshot's header: the position of the last record that it includes, and a sequence after which all later records lie. */
export type SnapshotMeta = readonly [position: number, after: number, encrypted?: true];

/** The subjects of a thread's records and snapshots, and the last message to read on each. */
export interface ThreadSource {
  readonly records: SubjectSource;
  readonly snapshots: SubjectSource;
  /** The last message of the thread's records. `lastSnapshot` is the last message of its snapshots. */
  readonly lastRecord: StoredMessage | undefined;
  readonly lastSnapshot: StoredMessage | undefined;
  /** The writes of a former owner that follow `lastRecord`, and that the current owner has not copied yet. */
  readonly uncopied: readonly ThreadMessage[];
  /** Fetches the thread's encryption key. Called only if something is encrypted. */
  key(): Promise<PersonalKey>;
}

const BATCH = 256;

/** Reads a thread's snapshot and records, up to `source.lastSnapshot` and `source.lastRecord`. */
export async function readStored(source: ThreadSource, range: ReadRange): Promise<StoredThread> {
  const { upTo = Infinity, whole = false, behind = Infinity } = range;
  const wanted = ([at]: SnapshotMeta): boolean => (whole ? at === 0 : at <= upTo && at < behind);
  const found = await readParts(source.snapshots, source.lastSnapshot, wanted);
  const [position, after, encrypted] = found?.meta ?? [0, 0];
  const messages = [...(await messagesAfter(source, after, position, upTo)), ...source.uncopied];
  const key = encrypted || messages.some((one) => one.encrypted) ? await source.key() : undefined;
  const parts = key && encrypted ? found?.parts.map((part) => key.decrypt(part)) : found?.parts;
  const records = clearRecords(messages, key).filter(
    (record) => record.position > position && record.position <= upTo,
  );
  return { snapshot: parts && { position, parts }, records };
}

/** Yields a thread's records after `position` in pages of complete writes, up to `source.lastRecord`. */
export async function* readOnwards(
  source: ThreadSource,
  position: number,
): AsyncGenerator<StoredRecord[], void> {
  const lastSnapshot = position === 0 ? undefined : source.lastSnapshot;
  const wanted = ([at]: SnapshotMeta): boolean => at <= position;
  const [, after = 0] = (await readParts(source.snapshots, lastSnapshot, wanted))?.meta ?? [];
  const open: ThreadMessage[] = [];
  const page = async (batch: readonly ThreadMessage[]): Promise<StoredRecord[]> => {
    open.push(...batch);
    const whole = open.splice(0, open.findLastIndex(({ end }) => end > 0) + 1);
    const key = whole.some((one) => one.encrypted) ? await source.key() : undefined;
    return clearRecords(whole, key).filter((record) => record.position > position);
  };
  for await (const batch of batchesAfter(source, after)) yield await page(batch);
  if (source.uncopied.length > 0) yield await page(source.uncopied);
}

/**
 * Reads the writes that end after `position`, backwards along their links. The first write may begin before `position`. Undefined if the
 * links do not lead that far, as after a deletion.
 */
export async function readTail(
  source: ThreadSource,
  position: number,
): Promise<StoredRecord[] | undefined> {
  const { records, lastRecord, uncopied } = source;
  if (lastRecord === undefined) return undefined;
  const isFirst = ({ index, base }: ThreadMessage): boolean => index === 0 && base <= position;
  const linked = (stored: StoredMessage): ThreadMessage => {
    const message = readThreadMessage(stored);
    return isFirst(message) ? { ...message, previous: 0 } : message;
  };
  const expected = readThreadMessage(lastRecord).base - position;
  const trail = await readTrail(records, lastRecord, 0, linked, expected);
  if (!trail[0] || !isFirst(trail[0].record)) return undefined;
  const messages = [...trail.map(({ record }) => record), ...uncopied];
  const key = messages.some((one) => one.encrypted) ? await source.key() : undefined;
  const found = clearRecords(messages, key);
  return found.length > 0 ? found : undefined;
}

function clearRecords(messages: readonly ThreadMessage[], key?: PersonalKey): StoredRecord[] {
  const clear = (message: ThreadMessage): ThreadMessage =>
    key && message.encrypted
      ? { ...message, records: key.decryptValue(message.records[0]!) as Uint8Array[] }
      : message;
  return [...recordsOf(messages.map(clear))];
}

async function messagesAfter(
  source: ThreadSource,
  after: number,
  position: number,
  upTo: number,
): Promise<ThreadMessage[]> {
  const { records, lastRecord } = source;
  if (lastRecord === undefined || lastRecord.sequence <= after) return [];
  const last = readThreadMessage(lastRecord);
  if (last.index === 0 && last.base <= position) return [last];
  if (upTo === Infinity) {
    const trail = await readTrail(records, lastRecord, after, readThreadMessage);
    if (trail.length > 0) return trail.map(({ record }) => record);
  }
  const messages: ThreadMessage[] = [];
  for await (const batch of batchesAfter(source, after)) {
    for (const message of batch) {
      if (message.base >= upTo) return messages;
      messages.push(message);
    }
  }
  return messages;
}

async function* batchesAfter(
  { records, lastRecord }: ThreadSource,
  after: number,
): AsyncGenerator<ThreadMessage[], void> {
  if (lastRecord === undefined || lastRecord.sequence <= after) return;
  // The last message is at hand, so only those before it are requested.
  const last = readThreadMessage(lastRecord);
  const { previous = lastRecord.sequence - 1 } = last;
  if (previous <= after) yield [last];
  for (let next = after + 1; next <= previous;) {
    const batch = await nextBatch(records, next, BATCH, gone);
    next = batch.at(-1)!.sequence + 1;
    const read = batch
      .filter(({ sequence }) => sequence <= previous)
      .map((one) => readThreadMessage(one));
    yield next > previous ? [...read, last] : read;
  }
}

/** The error for records that have vanished. Treating them as an empty thread would repeat work that has already happened. */
export function gone(subject: string): MeshError {
  return new MeshError("BAD_MESSAGE", `What was stored on ${subject} is there no more.`);
}

/** Returns the ciphertext in a thread's record or snapshot message, or undefined if it is not encrypted. Throws `BAD_MESSAGE`. */
export function threadCiphertext(
  message: StoredMessage,
  isSnapshot: boolean,
): Uint8Array | undefined {
  if (isSnapshot) {
    const { meta, bytes } = readPart(message);
    return (meta as SnapshotMeta)[2] ? bytes : undefined;
  }
  const { encrypted, records } = readThreadMessage(message);
  return encrypted ? records[0] : undefined;
}
