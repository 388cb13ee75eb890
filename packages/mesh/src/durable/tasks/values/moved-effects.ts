import { demandUnsealed } from "@plexus/core";
import { LEDGER } from "../../../runtime/sends/task-ledger.ts";
import { isDecidedConflict } from "../../../transport/jetstream/error.ts";
import type { JetStream } from "../../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { headersOf } from "../message.ts";

/** With this header, a write atomically replaces the record on its subject. */
export const REPLACE = { "Nats-Rollup": "sub" };
/** On a moved record: the sequence and the time, in ms since the epoch, of its first write. */
const FIRST_WRITE = "Plexus-First-Write";
const PAGE = 256;

/**
 * Moves a task's records to the end of their stream, so that one purge can delete all older ones.
 * @param end the stream's last sequence
 */
export async function moveEffects(
  js: JetStream,
  stream: string,
  filter: string,
  end: number,
): Promise<void> {
  for await (const record of recordsUpTo(js, stream, filter, 1, end)) {
    const { subject, data, sequence } = record;
    demandUnsealed(data); // this process signs the copy, so it must have verified the original
    const first = asFirstWritten(record);
    const headers = {
      ...REPLACE,
      ...headersOf(record, LEDGER),
      [FIRST_WRITE]: `${first.sequence} ${first.storedAt}`,
    };
    await js.publish(subject, data, { headers, expect: { sequence } }).catch(async (error) => {
      // Another process may have moved or deleted the record meanwhile.
      if (!isDecidedConflict(error)) throw error;
      if ((await js.last(stream, subject))?.sequence === sequence) throw error;
    });
  }
}

/** Reads the records that match a filter, from one sequence up to and including another. */
export async function* recordsUpTo(
  js: JetStream,
  stream: string,
  filter: string,
  from: number,
  end: number,
): AsyncGenerator<StoredMessage> {
  for (let next = from; next <= end;) {
    const page = await js.page(stream, filter, next, Math.min(PAGE, end - next + 1));
    yield* page.filter(({ sequence }) => sequence <= end);
    next = (page.at(-1)?.sequence ?? end) + 1;
  }
}

/** Returns a record with the sequence and the time that it had before any sweep moved it. */
export function asFirstWritten(record: StoredMessage): StoredMessage {
  const [sequence, storedAt] = record.header(FIRST_WRITE)?.split(" ").map(Number) ?? [];
  return sequence && storedAt ? { ...record, sequence, storedAt } : record;
}

/** Orders a task's records as they were first written. A read during a move finds some twice. */
export function inWrittenOrder(records: readonly StoredMessage[]): StoredMessage[] {
  const bySubject = new Map(records.map((one) => [one.subject, asFirstWritten(one)]));
  return [...bySubject.values()].toSorted((a, b) => a.sequence - b.sequence);
}
