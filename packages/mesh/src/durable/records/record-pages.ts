import { ByteCache } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { SMALL_RECORDS_BYTES, type ReplayRoom } from "./replay-room.ts";

const BATCH = 256;
/** For a batch, the broker counts the matches in all later records of all tasks. So a few records are read one by one. */
const SINGLY = 4;
/** Checking the cached records reads two of them, so fewer are not worth keeping. */
const MIN_CACHED = 5;
const CACHE_BYTES = 32 * 1024 * 1024;
/** The memory of a message's subject, headers and fields. */
const MESSAGE_BYTES = 1_024;

/** The records that resumed tasks have read, by task. They stay as stored, and so encrypted. */
const caches = new WeakMap<TaskServices, ByteCache<string, readonly StoredMessage[]>>();

const bytesOf = (messages: readonly StoredMessage[]): number =>
  messages.reduce((sum, { data }) => sum + data.length, 0);

/** The buffers in a result are views of its record, and a handler may change them. */
const copyOf = (one: StoredMessage): StoredMessage => ({ ...one, data: new Uint8Array(one.data) });

const isSame = (a: StoredMessage | undefined, b: StoredMessage): boolean =>
  a?.sequence === b.sequence && a.time === b.time;

/**
 * Reads all that the stream of effects has for a task, in the stream's order.
 * @param room given for the read before a task's handler, which also uses and fills the cache
 */
export async function readRecordPages(
  services: TaskServices,
  id: string,
  room: ReplayRoom | undefined,
): Promise<StoredMessage[]> {
  const { js, store, runtime } = services;
  const all = runtime.subjects.effect(id, "*");
  // A signed record is checked against the current key directory at each read.
  const cache = room && !runtime.link.guard ? cacheOf(services) : undefined;
  const known = await stillStored(services, all, cache?.delete(id) ?? []);
  await room?.grow(bytesOf(known));
  const fresh: StoredMessage[] = [];
  let from = (known.at(-1)?.sequence ?? 0) + 1;
  // The broker finds the last record in its index, but would scan to learn that none follows.
  // It is asked again at the end, because a sweep may have moved unread records behind that one.
  let end = 0;
  const hasMore = async (): Promise<boolean> => {
    if (from > end) end = (await js.last(store.effects, all))?.sequence ?? 0;
    return from <= end;
  };
  // A batch may come from a stale replica, so the leader gives the record that follows it.
  for (let next; (await hasMore()) && (next = await js.next(store.effects, all, from));) {
    await room?.grow(next.data.length);
    fresh.push(next);
    from = next.sequence + 1;
    if (from > end || fresh.length < SINGLY) continue;
    const maxBytes = room?.isLarge === false ? SMALL_RECORDS_BYTES : undefined;
    const batch = js.batch(store.effects, all, from, BATCH, maxBytes);
    // A user without the right to direct reads gets each record from the leader.
    const more = (await batch.catch(ignoring("UNAUTHORIZED"))) ?? [];
    await room?.grow(bytesOf(more));
    fresh.push(...more);
    from = (more.at(-1) ?? next).sequence + 1;
  }
  const count = known.length + fresh.length;
  const bytes = bytesOf(known) + bytesOf(fresh) + count * MESSAGE_BYTES;
  if (count >= MIN_CACHED && bytes <= CACHE_BYTES)
    cache?.set(id, known.concat(fresh.map(copyOf)), bytes);
  return known.map(copyOf).concat(fresh);
}

/** Drops the cached records of a task that has ended. */
export function uncacheRecords(services: TaskServices, id: string): void {
  caches.get(services)?.delete(id);
}

function cacheOf(services: TaskServices) {
  return caches.getOrInsertComputed(services, () => new ByteCache({ maxBytes: CACHE_BYTES }));
}

/**
 * Returns the cached records if the stream's leader has the first and the last of them, and else
 * none. A sweep deletes a task's records from the first, and a restore loses them from the last.
 * Every other change appends a message, also a replacement and an operator's retry.
 */
async function stillStored(
  { js, store }: TaskServices,
  filter: string,
  cached: readonly StoredMessage[],
): Promise<readonly StoredMessage[]> {
  const [first, last] = [cached[0], cached.at(-1)];
  if (!first || !last) return [];
  const [storedFirst, storedLast] = await Promise.all([
    js.next(store.effects, filter, 1),
    js.next(store.effects, filter, last.sequence),
  ]);
  return isSame(storedFirst, first) && isSame(storedLast, last) ? cached : [];
}
