import { ignoring } from "../../base/expected-errors.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { SMALL_RECORDS_BYTES, type ReplayRoom } from "./replay-room.ts";

const BATCH = 256;

const bytesOf = (messages: readonly StoredMessage[]): number =>
  messages.reduce((sum, { data }) => sum + data.length, 0);

/** Reads all that the stream of effects has for a task, in the stream's order. */
export async function readRecordPages(
  { js, store, runtime }: TaskServices,
  id: string,
  room: ReplayRoom | undefined,
): Promise<StoredMessage[]> {
  const all = runtime.subjects.effect(id, "*");
  const stored: StoredMessage[] = [];
  // A batch may come from a stale replica, so ask the leader whether more records follow.
  for (let from = 1, next; (next = await js.next(store.effects, all, from));) {
    await room?.grow(next.data.length);
    const maxBytes = room?.isLarge === false ? SMALL_RECORDS_BYTES : undefined;
    const batch = js.batch(store.effects, all, next.sequence + 1, BATCH, maxBytes);
    // A user without the right to direct reads gets each record from the leader.
    const more = (await batch.catch(ignoring("UNAUTHORIZED"))) ?? [];
    await room?.grow(bytesOf(more));
    stored.push(next, ...more);
    from = (more.at(-1) ?? next).sequence + 1;
  }
  return stored;
}
