import { hash } from "node:crypto";
import { ByteCache, type ReadRange, type StoredRecord } from "@plexus/core";
import {
  readConversationQuestions,
  readQuestions,
  type ThreadQuestion,
  type ThreadQuestions,
} from "@plexus/workflow/questions";
import { readTrail } from "../../data/partitions/record-chain.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { readOnwards, readStored, type ThreadSource } from "../threads/reader.ts";
import { readThreadMessage, recordsOf } from "../threads/record.ts";
import type { ThreadStore } from "../threads/threads.ts";
import type { Asker } from "./askers.ts";
import { questionId } from "./known-threads.ts";

/** A thread's last message. The hash tells it from one that took its sequence after a restore. */
interface End {
  readonly sequence: number;
  readonly hash: string;
  readonly position: number;
}

interface Followed {
  readonly questions: ThreadQuestions;
  readonly isWhole: boolean;
  /** The ids of the questions, by their keys. */
  readonly ids: Map<string, string>;
  /** The last message that `questions` has applied. Undefined if they cannot be continued. */
  end: End | undefined;
  /** The stored size of all that `questions` has applied. */
  bytes: number;
}

/** A shorter thread is cheap to read again, and a list of many would push out the long ones. */
const MIN_BYTES = 4 * 1024;
const MAX_MEMORY = 64 * 1024 * 1024;
/** Decoded records take about this many times the memory of their bytes. */
const DECODED = 4;

/**
 * Keeps the questions of long threads in memory, and reads only the records that follow. Every read
 * checks that the thread's last message links back to the known one, so no result is stale.
 */
export class FollowedThreads {
  readonly #cache = new ByteCache<string, Followed>({ maxBytes: MAX_MEMORY });

  /** @param whole also returns the questions that were closed before the last snapshot */
  async read(
    store: ThreadStore,
    asker: Asker,
    thread: string,
    whole: boolean,
  ): Promise<{ question: ThreadQuestion; id: string }[]> {
    const name = `${asker.contract.name} ${thread}`;
    const known = this.#cache.get(name);
    const isCurrent = known && (known.isWhole || !whole) && (await catchUp(known, store, thread));
    if (!isCurrent) this.#cache.delete(name);
    const followed = isCurrent ? known : await load(store, asker, thread, whole);
    const { questions, ids, end, bytes } = followed;
    if (end && bytes >= MIN_BYTES && !questions.holdsDeleted)
      this.#cache.set(name, followed, DECODED * bytes);
    const idOf = (key: string): string => questionId(asker, thread, key);
    return questions.all.map((question) => ({
      question,
      id: ids.getOrInsertComputed(question.key, idOf),
    }));
  }
}

async function load(
  store: ThreadStore,
  { kind }: Asker,
  thread: string,
  isWhole: boolean,
): Promise<Followed> {
  const source = await store.source(thread);
  let end = endOf(source);
  let bytes = 0;
  const upToEnd = {
    async read(_: string, range: ReadRange = {}) {
      const stored = await readStored(source, range);
      // The snapshot is requested after the last record, so it may include later ones.
      if (end && (stored.snapshot?.position ?? 0) > end.position) end = undefined;
      bytes = sizeOf(stored.records);
      for (const part of stored.snapshot?.parts ?? []) bytes += part.length;
      return stored;
    },
    async *readOnwards(_: string, position: number) {
      for await (const records of readOnwards(source, position)) {
        bytes += sizeOf(records);
        yield records;
      }
    },
  };
  const read = kind === "graph" ? readQuestions : readConversationQuestions;
  const questions = await read(upToEnd, thread, isWhole);
  return { questions, isWhole, ids: new Map(), end, bytes };
}

/** Applies a thread's new records. Returns false if the thread must be read anew. */
async function catchUp(followed: Followed, store: ThreadStore, thread: string): Promise<boolean> {
  const from = followed.end;
  const source = await store.source(thread, false);
  const end = endOf(source);
  if (from === undefined || end === undefined) return false;
  const expected = end.position - from.position + 1;
  const { records, lastRecord } = source;
  const trail = await readTrail(records, lastRecord!, from.sequence - 1, linked, expected);
  const messages = trail.map(({ record }) => record);
  if (!messages[0] || !isAt(from, messages[0].stored)) return false;
  const now = followed.end; // a concurrent read may have applied some of the messages, or more
  if (now === undefined || now.sequence > end.sequence) return now !== undefined;
  const applied = messages.findIndex(({ stored }) => isAt(now, stored));
  if (applied < 0) return false;
  const added = [...recordsOf(messages.slice(applied + 1))];
  followed.end = undefined; // stays so if a record cannot be applied
  followed.questions.add(added);
  if (followed.questions.holdsDeleted) return false;
  followed.end = end;
  followed.bytes += sizeOf(added);
  return true;
}

/** Undefined during a write or a handover, and for an encrypted thread, which may be forgotten. */
function endOf({ lastRecord, uncopied }: ThreadSource): End | undefined {
  if (lastRecord === undefined || uncopied.length > 0) return undefined;
  const { end: position, encrypted } = readThreadMessage(lastRecord);
  if (position === 0 || encrypted) return undefined;
  return { sequence: lastRecord.sequence, hash: hash("sha256", lastRecord.data), position };
}

function linked(stored: StoredMessage) {
  return { ...readThreadMessage(stored), stored };
}

function isAt(end: End, { sequence, data }: StoredMessage): boolean {
  return sequence === end.sequence && hash("sha256", data) === end.hash;
}

function sizeOf(records: readonly StoredRecord[]): number {
  return records.reduce((sum, { bytes }) => sum + bytes.length, 0);
}
