import { MeshError, escapeKey, mapConcurrently } from "@plexus/core";
import { validateKey } from "../../base/key.ts";
import type { EventSource } from "./event-source.ts";
import type { JournalContext } from "./context.ts";
import { checkPlace, sequenceAt, type Place } from "./record-reader.ts";

/** Selects the appends that a compaction purges. */
export interface CompactOptions {
  /** Compacts only this key. Default: every key. */
  readonly key?: string;
  /** Appends before this point are purged, except the last append of each key, which records the key's current sequence. */
  readonly before: Place;
}

/** The result of a compaction. */
export interface Compacted {
  /** How many appends were purged. */
  readonly purged: number;
  /** The first sequence that the compaction did not touch. */
  readonly before: number;
}

const AT_A_TIME = 16; // concurrent purge requests, limited because each costs the broker some work

/** See `JournalClient.compact()`. */
export async function compactJournal(
  { services, compactions }: JournalContext,
  source: EventSource,
  journal: string,
  { key, before: place }: CompactOptions,
): Promise<Compacted> {
  checkPlace("before", place);
  const { js, store, runtime } = services;
  const { stream } = source;
  if (runtime.link.refusals.role) {
    // Check the permission to purge before recording the compaction. No event has this subject, so nothing is deleted.
    const nothing = `${runtime.subjects.journal(journal, "none")}.none`;
    await services.retryUntilDecided(() => js.purge(stream, nothing, 1));
  }
  const before = await sequenceAt(services, source, place);
  if ((await compactions.assertReadersPassed(source, before)).length === 0) {
    const text = `${source.title} is not compacted: no projection with store "bucket" keeps a state from which to go on.`;
    throw new MeshError("CONFLICT", text, { retryable: false });
  }
  const purge = async (token: string): Promise<number> => {
    const subject = runtime.subjects.journal(journal, token);
    const last = await services.retryUntilDecided(() => js.last(stream, subject));
    const upTo = Math.min(before, last?.sequence ?? 0) - 1;
    return upTo < 1 ? 0 : services.retryUntilDecided(() => js.purge(stream, subject, upTo));
  };
  const purgeAll = async (): Promise<number> => {
    const tokens =
      key === undefined
        ? await services.retryUntilDecided(() => store.keysWithHistory(journal))
        : [escapeKey(validateKey(key))];
    const purged = await mapConcurrently(tokens, AT_A_TIME, purge);
    return purged.reduce((sum, count) => sum + count, 0);
  };
  return { purged: await compactions.compact(source, before, purgeAll), before };
}
