import { MeshError, sleep } from "@plexus/core";
import type { Batch } from "./direct-reads.ts";
import type { StoredMessage } from "./stored-message.ts";

/** The requests with which the last messages of a stream's subjects are read. */
export interface LastSource {
  /** Sends a batched read to any replica. */
  replica(query: { readonly multi_last: readonly string[] }): Promise<Batch>;
  /** The last message on a subject, as the stream's leader knows it. */
  leader(subject: string): Promise<StoredMessage | undefined>;
}

/** nats-server refuses a `multi_last` that matches more than 1,024 subjects, and the request has to fit its `max_payload`. */
export const MAX_SUBJECTS = 512;
/** The broker ends a page with the message that reaches this size. */
const PAGE_BYTES = 2 * 1024 * 1024;
const LAG_MS = 10;
const MAX_LAGS = 3;
const FROM_LEADER_AT_ONCE = 4;

/**
 * The last messages of any number of subjects, in pages of about 2 MiB. Each page asks only for the subjects that have no answer yet, so a
 * subject that is written or purged between two pages is neither missed nor returned twice.
 * @param atLeast the sequence that a replica must have reached to be trusted; the leader is asked if the replicas stay behind it
 * @param listed subjects that the stream has just listed. nats-server before 2.15.3 leaves out a subject whose newest message was in a
 * deleted block, as after a restore. So if a listed subject has no answer, the leader is asked for all that have none.
 */
export async function* lastPages(
  source: LastSource,
  subjects: readonly string[],
  atLeast = 0,
  listed: ReadonlySet<string> = new Set(),
): AsyncGenerator<Batch> {
  for (let from = 0; from < subjects.length; from += MAX_SUBJECTS) {
    const left = new Set(subjects.slice(from, from + MAX_SUBJECTS));
    for (let lags = 0, seq = 0; left.size > 0;) {
      if (lags === MAX_LAGS) {
        yield* fromLeader(source, [...left], atLeast);
        break;
      }
      const query = { multi_last: [...left], max_bytes: PAGE_BYTES, seq };
      const page = await source.replica(query);
      if (page.upTo < atLeast) {
        if (++lags < MAX_LAGS) await sleep(LAG_MS);
        continue;
      }
      yield page;
      // A wildcard subject stays in the next page's query, so raise the start sequence past the messages that it has already matched.
      const matched = page.messages.filter(({ subject }) => !left.delete(subject));
      seq = Math.max(seq, ...matched.map(({ sequence }) => sequence + 1));
      if (page.more) continue;
      if (!left.isDisjointFrom(listed)) yield* fromLeader(source, [...left], atLeast);
      break;
    }
  }
}

/** A consistent snapshot of the last messages of a few subjects. Rejects with `TIMEOUT` if a subject changed between pages. */
export async function lastAtOneMoment(
  source: LastSource,
  subjects: readonly string[],
): Promise<StoredMessage[]> {
  const pages: Batch[] = [];
  for await (const page of lastPages(source, subjects)) pages.push(page);
  const messages = pages.flatMap((page) => page.messages);
  const moment = Math.min(...pages.map(({ upTo }) => upTo));
  if (messages.every(({ sequence }) => sequence <= moment)) return messages;
  throw new MeshError("TIMEOUT", `${subjects[0]} has changed while it was read.`);
}

async function* fromLeader(
  source: LastSource,
  subjects: readonly string[],
  upTo: number,
): AsyncGenerator<Batch> {
  for (let from = 0; from < subjects.length; from += FROM_LEADER_AT_ONCE) {
    const some = subjects.slice(from, from + FROM_LEADER_AT_ONCE);
    const found = await Promise.all(some.map((subject) => source.leader(subject)));
    const more = from + some.length < subjects.length;
    yield { messages: found.filter((message) => message !== undefined), more, upTo };
  }
}
