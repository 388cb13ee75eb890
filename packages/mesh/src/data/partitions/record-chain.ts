import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import type { SubjectSource } from "../../transport/jetstream/subject-source.ts";

/** A record of a key or thread that links to the previous record. */
export interface Linked {
  /** The previous record's sequence. It is 0 in the first record, and undefined if the writer did not know it. */
  readonly previous?: number | undefined;
}

const MAX_RECORDS = 1_024;
const MAX_BYTES = 4 * 1024 * 1024;
/** The broker scans about this many messages in the time of a round trip. Records that are closer together count as dense. */
const DENSE_GAP = 512;
/** How many records are read one by one to estimate their spacing. */
const SAMPLE = 2;
/** The target number of records in one batch read. */
const STRETCH = 128;

/**
 * Returns the records after `after` up to `last`, in order, by following each record's link to the previous one. Scanning by subject makes
 * the broker look at every message in between, so that is done only where the records are dense. Returns an empty list if the chain is too
 * long or broken: a link is missing, a record was deleted, or the answering replica lags.
 * @param expected how many records the caller expects at most, which limits the size of a batch
 */
export async function readTrail<T extends Linked>(
  { js, stream, subject, ask }: SubjectSource,
  last: StoredMessage,
  after: number,
  read: (message: StoredMessage) => T,
  expected = STRETCH,
): Promise<{ sequence: number; record: T }[]> {
  const trail: { sequence: number; record: T }[] = [];
  let bytes = 0;
  let stretch: { from: number; messages: StoredMessage[] } = { from: Infinity, messages: [] };
  for (let message = last; message.sequence > after;) {
    const record = read(message);
    trail.push({ sequence: message.sequence, record });
    bytes += message.data.length;
    const { previous } = record;
    if (previous === undefined) return [];
    if (previous <= after) break;
    if (trail.length === MAX_RECORDS || bytes > MAX_BYTES) return [];
    const gap = Math.ceil((last.sequence - previous) / trail.length);
    if (trail.length > SAMPLE && gap <= DENSE_GAP && previous < stretch.from) {
      const count = Math.min(STRETCH, Math.max(1, expected));
      const from = Math.max(after + 1, previous - gap * count);
      stretch = { from, messages: await ask(() => js.batch(stream, subject, from, 2 * count)) };
    }
    const found =
      stretch.messages.find(({ sequence }) => sequence === previous) ??
      (await ask(() => js.at(stream, subject, previous)));
    if (found === undefined) return [];
    message = found;
  }
  return trail.toReversed();
}
