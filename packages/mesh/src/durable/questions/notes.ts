import {
  MeshError,
  backoffMs,
  decodePayload,
  encodePayload,
  overloaded,
  sleep,
} from "@plexus/core";
import type { ThreadQuestion } from "@plexus/workflow/questions";
import { unlessConflict } from "../../base/expected-errors.ts";
import type { StoredBucket } from "../../data/state/bucket.ts";
import type { Question, QuestionRule } from "./question.ts";

/** Stored work that has asked a question with `ask`. The question closes with its last dependent. */
export interface Dependent {
  /** The same in every execution of the work. For a task, it is the task's id. */
  readonly work: string;
  /** Set only for a task. */
  readonly agent?: string | undefined;
  /** Set only for a task: the attempt that has asked. */
  readonly attempt?: number | undefined;
  /** Set only for a node: the fingerprint of the name of its run. */
  readonly run?: string | undefined;
  /** Differs for each `ask`, so that the end of a dead letter cannot close its retry's question. */
  readonly nonce: string;
}

/** The inbox's own record of a question. A workflow's question and answer are stored in its thread, and are not copied here. */
export interface Note {
  readonly id: string;
  /** When the inbox's record of the question last changed, in milliseconds since the epoch. */
  readonly at: number;
  /** The question itself. Present only for a program's question. */
  readonly asked?: Pick<Question, "from" | "value" | "schema" | "askedAt" | "task" | "trace">;
  /** The escaped id of the person whom a program's question is about. */
  readonly about?: string | undefined;
  /** The tenant of a program's question, or of a closed question whose thread names none. `"default"` means no tenant. */
  readonly tenant?: string | undefined;
  /** A stored message of the question's thread. The thread's name is not kept, because it may name a person. */
  readonly record?: readonly [entity: string, sequence: number] | undefined;
  readonly to?: readonly string[];
  readonly delegatedBy?: string;
  readonly claim?: Question["claim"];
  readonly reminders?: number;
  readonly expiry?: { readonly at: number; readonly otherwise?: unknown } | undefined;
  readonly problem?: string | undefined;
  /** The work that needs the answer. Absent if the question outlives whatever has asked it. */
  readonly dependents?: readonly Dependent[] | undefined;
  /** Why the question has closed with its last dependent. Asking it again reopens it. */
  readonly abandoned?: string | undefined;
  readonly closed?: ThreadQuestion["closed"];
}

export const QUESTION_BUCKET = "+questions";
const DAY_MS = 86_400_000;
const RULES = "rules";
const MAX_RULES = 200;
const MAX_CONFLICTS = 50;
/** The size limit of each of the 256 bucket entries that hold question records. A full one refuses new questions, but accepts answers. */
const MAX_BYTES = 256 * 1_024;
const MAX_CLOSED = 40;

/**
 * Stores the inbox's question records in 256 bucket entries (shards), by the last two digits of their ids. Each write removes old records
 * from its shard, which bounds the bucket without a TTL, since a bucket on disk has none. Reading does not create the bucket.
 */
export class Notes {
  readonly #bucket: StoredBucket;
  readonly #places = new Map<string, { revision: number; items: readonly unknown[] }>();
  /** The bucket's creation time and rollback count. If either changes, the cache is stale. */
  #made: string | undefined;
  #sequence = 0;
  #reading: Promise<unknown> = Promise.resolve();
  #queued: Promise<void> | undefined;

  constructor(bucket: StoredBucket) {
    this.#bucket = bucket;
  }

  /** Reads the changes since the last call. Reads are serialized, because a late "no bucket" answer would clear newer data. */
  refresh(): Promise<void> {
    this.#queued ??= this.#reading.then(() => {
      this.#queued = undefined;
      return this.#read();
    });
    this.#reading = this.#queued.catch(() => undefined);
    return this.#queued;
  }

  async #read(): Promise<void> {
    const { stream } = this.#bucket;
    const info = await stream.info();
    await stream.history.checking;
    const made = `${info?.created} ${stream.history.era}`;
    if (made !== this.#made) {
      this.#made = made;
      this.#places.clear();
      this.#sequence = 0;
    }
    const last = info?.state.last_seq ?? 0;
    if (last <= this.#sequence) return;
    // Read to the very end of the stream, because a bucket entry that is rewritten meanwhile moves to the end.
    for (let one; (one = await stream.next(this.#sequence + 1));) {
      this.#keep(one.key, one.revision, one.removed ? [] : (decodePayload(one.value) as unknown[]));
      this.#sequence = Math.max(this.#sequence, one.revision);
    }
  }

  get all(): Note[] {
    return [...this.#places].flatMap(([key, { items }]) =>
      key === RULES ? [] : (items as Note[]),
    );
  }

  get rules(): readonly QuestionRule[] {
    return (this.#places.get(RULES)?.items ?? []) as QuestionRule[];
  }

  of(id: string): Note | undefined {
    return (this.#places.get(placeOf(id))?.items as Note[] | undefined)?.find(
      (one) => one.id === id,
    );
  }

  /** Updates a question's record by compare-and-set. `change` runs again after a conflict, and may return undefined to change nothing. */
  async update(id: string, change: (note: Note) => Partial<Note> | undefined): Promise<Note> {
    let note!: Note;
    await this.#write<Note>(placeOf(id), (all) => {
      const before = all.find((one) => one.id === id);
      note = before ?? { id, at: 0 };
      const changed = change(note);
      if (changed === undefined) return undefined;
      note = { ...note, ...changed, at: Date.now() };
      const kept = [note, ...pruned(all.filter((one) => one !== before))];
      if (before || encodePayload(kept).length <= MAX_BYTES) return kept;
      throw new MeshError(
        "LIMIT_EXCEEDED",
        "The inbox is full. Answer or withdraw old questions, or let a rule expire them.",
      );
    });
    return note;
  }

  /** Replaces or removes the rule for the questions of a graph or program. */
  setRule(from: string, rule: QuestionRule | undefined): Promise<void> {
    return this.#write<QuestionRule>(RULES, (all) => {
      const others = all.filter((one) => one.from !== from);
      if (rule === undefined) return others;
      if (others.length < MAX_RULES) return [...others, rule];
      throw new MeshError("LIMIT_EXCEEDED", `The inbox keeps ${MAX_RULES} rules. Remove one.`);
    });
  }

  /** Calls `listener` whenever the inbox's record of the question `id` may have changed. */
  watch(id: string, listener: () => void): Promise<() => void> {
    return this.#bucket.watch(listener, placeOf(id));
  }

  async #write<T>(key: string, change: (all: readonly T[]) => T[] | undefined): Promise<void> {
    for (let attempt = 1; attempt <= MAX_CONFLICTS; attempt++) {
      const { value = [], revision = 0 } = (await this.#bucket.get(key)) ?? {};
      const changed = change(value as T[]);
      if (!changed || (await unlessConflict(this.#bucket.put(key, changed, { revision })))) return;
      await sleep(backoffMs({ firstMs: 2, maxMs: 200 }, attempt, Math.random));
    }
    throw overloaded("The inbox is changing too fast. Try again.");
  }

  #keep(key: string, revision: number, items: readonly unknown[]): void {
    if (revision > (this.#places.get(key)?.revision ?? 0))
      this.#places.set(key, { revision, items });
  }
}

const placeOf = (id: string): string => id.slice(-2);

/** Drops old question records. A program's question is kept while it is open, and for at least a day after. @param notes newest first */
function pruned(notes: readonly Note[]): Note[] {
  let [closed, bytes] = [0, 0];
  return notes.filter((note) => {
    const endedAt = note.closed?.at ?? (note.asked ? note.expiry?.at : note.at + 365 * DAY_MS);
    const age = Date.now() - (endedAt ?? Infinity);
    if (age < (note.asked ? DAY_MS : 0)) return true;
    bytes += encodePayload(note).length;
    return age < 30 * DAY_MS && ++closed <= MAX_CLOSED && bytes <= MAX_BYTES / 4;
  });
}
