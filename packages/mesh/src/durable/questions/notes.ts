import {
  MeshError,
  STREAM_FULL,
  backoffMs,
  decodeCopy,
  decodePayload,
  encodePayload,
  mapConcurrently,
  overloaded,
  sleep,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { unlessConflict } from "../../base/expected-errors.ts";
import { coalesced } from "../../base/single-flight.ts";
import type { StoredBucket } from "../../data/state/bucket.ts";
import type { StoredValue } from "../../transport/stores/key-value-stream.ts";
import type { Note } from "./note.ts";
import type { QuestionRule } from "./question.ts";
import { MAX_BYTES, pruned, withRoom } from "./retention.ts";
import { ShardWatch } from "./shard-watch.ts";

export type { Dependent, Note } from "./note.ts";

export const QUESTION_BUCKET = "+questions";
const RULES = "rules";
/** Lists the shards with a question whose task had ended before. */
const LATE = "late";
/** The bucket has at most 256 shards and those two entries. */
const ENTRIES = 258;
const AT_ONCE = 32;
const MAX_RULES = 200;
const MAX_CONFLICTS = 50;
/** How long a write may build on a shard that was read before. A restore may reuse revisions. */
const JUST_READ_MS = 1_000;
/** Reading a smaller entry costs less than checking that its copy is current. */
const WORTH_CHECKING_BYTES = 2_048;
const NO_RULES: readonly QuestionRule[] = [];

/** Decoded records take several times the memory of their bytes, so the garbage collector may drop them. */
interface CachedEntry {
  readonly revision: number;
  readonly bytes: Uint8Array;
  /** The epoch before the request. In a later one, another value may have this revision. */
  readonly epoch: string;
  decoded?: WeakRef<unknown[]>;
  /** When `refreshOne` began to read this revision, in monotonic ms. The next write clears it. */
  readAtMs?: number | undefined;
}

interface BucketState {
  readonly made: string;
  /** The highest revision in the bucket. */
  readonly last: number;
}

/**
 * Stores the inbox's question records in 256 bucket entries (shards), by the last two digits of their ids. Each write removes old records
 * from its shard, which bounds the bucket without a TTL, since a bucket on disk has none. Reading does not create the bucket.
 */
export class Notes {
  readonly #bucket: StoredBucket;
  readonly #places = new Map<string, CachedEntry>();
  readonly #watches = new Map<string, ShardWatch>();
  /** The bucket's creation time and rollback count. If either changes, the cache is stale. */
  #made: string | undefined;
  /** The bucket's creation time at the last look. A restore changes it. */
  #created: string | undefined;
  #sequence = 0;
  #reading: Promise<unknown> = Promise.resolve();
  #queued: Promise<void> | undefined;
  readonly #state = coalesced(() => this.#readState());
  readonly #fetchRules = coalesced(() => this.#fetch(RULES));
  readonly #fetchLate = coalesced(() => this.#fetch(LATE));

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

  /**
   * Reads only one question's shard and the rules, because a busy inbox changes faster than
   * {@link refresh} can follow it. The waits of this process poll, so they share that refresh.
   */
  async refreshOne(id: string): Promise<void> {
    const shard = placeOf(id);
    if (this.#watches.get(shard)?.has(id)) return this.refresh();
    const state = await this.#state();
    if (this.#made === undefined) this.#reset(state.made);
    if (state.made !== this.#made) return this.refresh();
    if (state.last <= this.#sequence) return;
    const readAtMs = nowMs();
    const [entry] = await Promise.all([this.#fetch(shard, state), this.#fetchRules()]);
    if (state.made !== this.#made) return this.refresh();
    if (entry) entry.readAtMs = readAtMs;
  }

  /** Reads the shards that a task's header names, and those that a header may lack. */
  async refreshShards(named: readonly string[]): Promise<void> {
    if ((await this.#state()).last === 0) return this.refresh(); // a read by key would create the bucket
    const late = await this.#fetchLate();
    const others = late ? (decodePayload(late.bytes) as Pick<Note, "id">[]) : [];
    const shards = new Set([...named, ...others.map(({ id }) => id)]);
    if (shards.size > AT_ONCE) return this.refresh(); // it caches all shards for the next task
    await Promise.all(Array.from(shards, (shard) => this.refreshOne(shard)));
  }

  /** Notes a shard that gets a question after its task has stored the list of its shards. */
  addLate(shard: string): Promise<void> {
    return this.#write<Pick<Note, "id">>(LATE, (all) =>
      all.some(({ id }) => id === shard) ? undefined : [...all, { id: shard }],
    );
  }

  /** Changes with each outage, restore and new bucket that this process has noticed. */
  get #epoch(): string {
    return `${this.#created} ${this.#bucket.stream.history.doubts}`;
  }

  async #fetch(key: string, state?: BucketState): Promise<CachedEntry | undefined> {
    return (await this.#checkCopy(key, state)) ?? this.#readEntry(key);
  }

  /** Returns a large copy if the broker has nothing newer, or else the newer entry. Undefined if the key must be read. */
  async #checkCopy(key: string, state?: BucketState): Promise<CachedEntry | undefined> {
    const epoch = this.#epoch;
    const copy = this.#places.get(key);
    if (copy?.epoch !== epoch || copy.bytes.length < WORTH_CHECKING_BYTES) return undefined;
    const [newer, { last }] = await Promise.all([
      this.#bucket.stream.next(copy.revision + 1, key),
      state ?? this.#state(),
    ]);
    if (newer) return this.#keep(newer, epoch);
    // A bucket that has been restored or created again has nothing newer either.
    return copy.revision <= last && epoch === this.#epoch ? copy : undefined;
  }

  async #readEntry(key: string): Promise<CachedEntry | undefined> {
    const epoch = this.#epoch;
    const found = await this.#bucket.stream.read(key);
    return found && this.#keep(found, epoch);
  }

  async #readState(): Promise<BucketState> {
    const { stream } = this.#bucket;
    const info = await stream.info();
    this.#created = info?.created;
    await stream.history.checking;
    return { made: `${info?.created} ${stream.history.era}`, last: info?.state.last_seq ?? 0 };
  }

  #reset(made: string): void {
    this.#made = made;
    this.#places.clear();
    this.#sequence = 0;
  }

  async #read(): Promise<void> {
    const { stream } = this.#bucket;
    const { made, last } = await this.#state();
    const epoch = this.#epoch;
    if (made !== this.#made) this.#reset(made);
    if (last <= this.#sequence) return;
    // Read to the very end of the stream, because a bucket entry that is rewritten meanwhile moves to the end.
    for (let step = 0; step <= ENTRIES; step++) {
      const one = await stream.next(this.#sequence + 1);
      if (one === undefined) return;
      this.#keep(one, epoch);
      this.#sequence = Math.max(this.#sequence, one.revision);
    }
    // Writers keep ahead of that loop, so read each entry once by its key instead.
    await mapConcurrently(await stream.keys(), AT_ONCE, (key) => this.#fetch(key));
    this.#sequence = Math.max(this.#sequence, last);
  }

  get all(): Note[] {
    const shards = [...this.#places.keys()].filter((key) => key !== RULES && key !== LATE);
    return shards.flatMap((shard) => this.#notesIn(shard));
  }

  get rules(): readonly QuestionRule[] {
    return (this.#items(RULES) ?? NO_RULES) as QuestionRule[];
  }

  of(id: string): Note | undefined {
    return this.#notesIn(placeOf(id)).find((one) => one.id === id);
  }

  /** The versions of the question whose key has the id `first`. The first may have been dropped. */
  versionsOf(first: string): Note[] {
    return versionsIn(this.#notesIn(placeOf(first)), first);
  }

  /** Updates a question's record by compare-and-set. `change` runs again after a conflict, and may return undefined to change nothing. */
  async update(id: string, change: (note: Note) => Partial<Note> | undefined): Promise<Note> {
    let note!: Note;
    await this.#write<Note>(placeOf(id), (all) => {
      note = all.find((one) => one.id === id) ?? { id, at: 0 };
      const changed = change(note);
      if (changed === undefined) return undefined;
      note = { ...note, ...changed, at: Date.now() };
      return withNotes(all, [note]);
    });
    return note;
  }

  /** Like {@link update}, for all versions of a question in one write. */
  async updateVersions<T extends { readonly changed: readonly Note[] }>(
    first: string,
    change: (versions: readonly Note[]) => T,
  ): Promise<T> {
    let result!: T;
    await this.#write<Note>(placeOf(first), (all) => {
      result = change(versionsIn(all, first));
      const changed = result.changed.map((note) => ({ ...note, at: Date.now() }));
      return changed.length === 0 ? undefined : withNotes(all, changed);
    });
    return result;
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
    const shard = placeOf(id);
    const open = () => new ShardWatch(this.#bucket, shard, () => this.#watches.delete(shard));
    return this.#watches.getOrInsertComputed(shard, open).add(id, listener);
  }

  async #write<T>(
    key: string,
    change: (all: readonly T[]) => readonly T[] | undefined,
  ): Promise<void> {
    const copy = this.#places.get(key);
    const isJustRead = nowMs() - (copy?.readAtMs ?? -Infinity) <= JUST_READ_MS;
    let entry = isJustRead ? copy : await this.#checkCopy(key);
    if (copy && entry === copy) {
      if (await this.#writeOverCopy(key, copy, change)) return;
      entry = undefined;
    }
    for (let attempt = 1; attempt <= MAX_CONFLICTS; attempt++, entry = undefined) {
      entry ??= await this.#readEntry(key);
      const changed = change(entry ? (decodeCopy(entry.bytes) as T[]) : []);
      if (!changed || (await this.#put(key, changed, entry?.revision ?? 0))) return;
      await sleep(backoffMs({ firstMs: 2, maxMs: 200 }, attempt, Math.random));
    }
    throw overloaded("The inbox is changing too fast. Try again.");
  }

  /**
   * Changes a shard without reading it again. Only a stored write proves that the copy was
   * current, so this also returns false if `change` throws or changes nothing.
   */
  async #writeOverCopy<T>(
    key: string,
    entry: CachedEntry,
    change: (all: readonly T[]) => readonly T[] | undefined,
  ): Promise<boolean> {
    entry.readAtMs = undefined;
    let changed: readonly T[] | undefined;
    try {
      changed = change(decodeCopy(entry.bytes) as T[]);
    } catch {
      return false;
    }
    return changed !== undefined && this.#put(key, changed, entry.revision);
  }

  /** Replaces a revision of an entry, and keeps a copy. Returns false after a conflict. */
  #put(key: string, items: readonly unknown[], over: number): Promise<boolean> {
    const epoch = this.#epoch;
    const bytes = new Uint8Array(encodePayload(items));
    const write = async (): Promise<void> => {
      const revision = await this.#bucket.putEncoded(key, bytes, { revision: over });
      this.#remember(key, { revision, bytes, epoch });
    };
    return unlessConflict(write());
  }

  #keep({ key, revision, removed, value }: StoredValue, epoch: string): CachedEntry {
    const copy = this.#places.get(key);
    if (copy?.revision === revision && copy.epoch === epoch) return copy;
    // Copy the value, because it is a view that would keep the socket's whole buffer in memory.
    const bytes = new Uint8Array(removed ? encodePayload([]) : value);
    const decoded = new WeakRef(decodePayload(bytes) as unknown[]);
    return this.#remember(key, { revision, bytes, epoch, decoded });
  }

  /** Caches an entry unless a later one is cached, and returns it. */
  #remember(key: string, entry: CachedEntry): CachedEntry {
    if (entry.revision >= (this.#places.get(key)?.revision ?? 0)) this.#places.set(key, entry);
    return entry;
  }

  #items(key: string): unknown[] | undefined {
    const entry = this.#places.get(key);
    if (entry === undefined) return undefined;
    const items = entry.decoded?.deref() ?? (decodePayload(entry.bytes) as unknown[]);
    if (entry.decoded?.deref() === undefined) entry.decoded = new WeakRef(items);
    return items;
  }

  #notesIn(shard: string): Note[] {
    return (this.#items(shard) ?? []) as Note[];
  }
}

/** The shard of a question. That of a shard's own name is the shard. */
export const placeOf = (id: string): string => id.slice(-2);

function versionsIn(all: readonly Note[], first: string): Note[] {
  return all.filter((note) => note.asked && (note.first ?? note.id) === first);
}

/** A shard with changed records. A full one accepts changes, but no further record. */
function withNotes(all: readonly Note[], changed: readonly Note[]): readonly Note[] {
  const now = Date.now();
  const others = all.filter(({ id }) => !changed.some((note) => note.id === id));
  const wanted = [...changed, ...pruned(others, now)];
  const kept = withRoom(wanted, now);
  const isAdded = others.length + changed.length > all.length;
  if (kept === wanted || !isAdded || encodePayload(kept).length <= MAX_BYTES) return kept;
  throw new MeshError(
    "LIMIT_EXCEEDED",
    "The inbox is full. Answer or withdraw old questions, or read their answers with questions.wait().",
    { details: STREAM_FULL }, // stored work waits for room, as in a full store
  );
}
