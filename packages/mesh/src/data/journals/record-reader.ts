import { MeshError, canceledError } from "@plexus/core";
import type { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import type { CursorSource } from "../../runtime/stream-cursor.ts";
import type { From } from "../../transport/stores/cursor-store.ts";
import { nextBatch } from "../../transport/jetstream/subject-source.ts";

/** A position in a journal: a sequence, or a time by the broker's clock (a Date, or milliseconds since the epoch). */
export type Place = { readonly sequence: number } | { readonly time: number | Date };

/** The broker access that a read needs. */
export interface Asking {
  readonly js: JetStream;
  /** Retries a request until the broker answers, or until `unneeded` returns true. */
  retryUntilDecided<T>(
    ask: () => Promise<T>,
    options?: { readonly unneeded: () => boolean },
  ): Promise<T>;
}

/** The range of records to read. */
export interface Range {
  /** The first record. Default: the oldest. */
  readonly from?: "all" | Place | undefined;
  /** The last record, inclusive. Default: the newest record when the read starts. */
  readonly to?: Place | undefined;
  readonly signal?: AbortSignal | undefined;
}

const BATCH = 1_024;

/**
 * Yields the records of a subject in order. The subject may contain wildcards. The end of the range comes from the stream's leader, so the
 * result includes every record stored before the read started, even if a lagging replica answers.
 */
export async function* readRecords(
  services: Asking,
  source: CursorSource,
  { from = "all", to, signal }: Range,
): AsyncGenerator<StoredMessage, void, undefined> {
  const { js } = services;
  const { stream, subject } = source;
  const ask = <T>(request: () => Promise<T>): Promise<T> => {
    if (signal?.aborted) {
      throw canceledError(`No longer reading ${stream}.`, { cause: signal.reason });
    }
    return services.retryUntilDecided(request, { unneeded: () => signal?.aborted ?? false });
  };
  await ask(() => source.open());
  const last = await ask(() => js.last(stream, subject));
  if (last === undefined) return;
  const end = to && "sequence" in to ? Math.min(to.sequence, last.sequence) : last.sequence;
  const untilMs = to && "time" in to ? timeOf(to) : Infinity;
  let next = await ask(() => beginning(services, source, from));
  while (next <= end) {
    for (const record of await nextBatch({ js, stream, subject, ask }, next, BATCH)) {
      if (record.sequence > end || record.storedAt > untilMs) return;
      yield record;
      next = record.sequence + 1;
    }
  }
}

/** Opens the stream of a journal or entity, and returns the sequence at which a read from `from` starts. */
export function sequenceAt(services: Asking, source: CursorSource, from: From): Promise<number> {
  return services.retryUntilDecided(async () => {
    await source.open();
    return beginning(services, source, from);
  });
}

/** Opens the stream of a journal or entity, and returns the sequence of its last record, or 0 if it is empty. */
export async function lastSequence(services: Asking, source: CursorSource): Promise<number> {
  return (await sequenceAt(services, source, "new")) - 1;
}

/** Returns the stream sequence at which a read from `from` starts. For a start in the future, that sequence does not exist yet. */
async function beginning(
  { js }: Asking,
  { stream, subject }: CursorSource,
  from: From,
): Promise<number> {
  if (from === "all") return 1;
  if (from === "new") return ((await js.last(stream, subject))?.sequence ?? 0) + 1;
  if ("sequence" in from) return Math.max(1, from.sequence);
  const time = new Date(timeOf(from));
  const first = await js.since(stream, subject, time);
  return first?.sequence ?? ((await js.last(stream, subject))?.sequence ?? 0) + 1;
}

function timeOf({ time }: { readonly time: number | Date }): number {
  return typeof time === "number" ? time : time.getTime();
}

/** Throws `INVALID_INPUT` unless `place` is undefined, a valid `Place` or one of `words`. */
export function checkPlace(what: string, place: unknown, ...words: readonly string[]): void {
  if (place === undefined || words.includes(place as string)) return;
  if (typeof place === "object" && place !== null) {
    if ("sequence" in place && Number.isSafeInteger(place.sequence) && Number(place.sequence) >= 0)
      return;
    if ("time" in place && !Number.isNaN(new Date(place.time as number).getTime())) return;
  }
  const said = words.map((word) => `"${word}", `).join("");
  const text = `${what} is ${said}{ sequence } or { time } as a Date or milliseconds since the epoch.`;
  throw new MeshError("INVALID_INPUT", text);
}
