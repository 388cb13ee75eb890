import {
  BatchQueue,
  MeshError,
  Semaphore,
  backoffMs,
  canceledError,
  isMeshError,
  keyBucket,
  ofOperation,
  overloaded,
  toMeshError,
  type Journal,
} from "@plexus/core";
import type { Append, Appended } from "./append.ts";
import { JournalConflict } from "./conflict.ts";
import { KeyedQueue } from "./key-queue.ts";
import type { StreamHistory } from "../../transport/jetstream/history.ts";
import { LastSeen } from "./last-seen.ts";
import { encryptEvents, eventId, recordFields } from "./record.ts";
import type { JournalServices } from "./services.ts";
import { isRepeated } from "../../transport/jetstream/error.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import { nowMs } from "../../base/clock.ts";
import { BatchCapacity } from "../../transport/stores/batch-capacity.ts";
import { newId } from "../../runtime/runtime.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import {
  isTransientWriteError,
  untilConnected,
  closedError,
} from "../../runtime/retry-until-decided.ts";

/** An append, with the parent ids taken from the scope in which it was made. */
interface Part {
  readonly append: Append;
  readonly causes: readonly string[];
}

/** A caller that is waiting for its write to be stored. */
interface Caller<Result> {
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: MeshError) => void;
}

/** An append that waits to be stored. */
type Entry = Part & Caller<Appended>;

/** Appends that are stored atomically. The caller gets the sequence of the first append. */
type AppendSet = Caller<number> & { readonly parts: readonly Part[] };

export const MAX_BATCH = 1_000; // the broker's limit on messages in one atomic batch
const MAX_TOGETHER = 500;
const MAX_TOGETHER_BYTES = 1024 * 1024;
const MAX_QUEUED_BYTES = 64 * 1024 * 1024;
const FEW = 8; // fewer appends than this are faster one by one, because a batch costs the broker more than a message
const MAX_SETS = 2; // maximum number of `appendAll` batches in flight
const MAX_BATCHES = 32; // maximum number of batches in flight; the broker allows 50 across all writers of a stream
const BACKOFF = { firstMs: 20, maxMs: 1_000 };

/**
 * Appends to one journal. The appends of a key are stored in call order, even across retries, because each key has at most one write in
 * flight. Unconditional appends that queue up behind that write are sent as one batch.
 */
export class JournalWriter {
  readonly seen = new LastSeen();
  readonly #services: JournalServices;
  readonly #journal: Journal;
  readonly #history: StreamHistory;
  readonly #conflicts: JournalConflict;
  readonly #lanes: KeyedQueue<Entry>;
  readonly #sets = new BatchQueue<AppendSet>((waiting) => this.#storeSets(waiting), {
    concurrency: MAX_SETS,
    defer: true,
  });
  readonly #capacity = new BatchCapacity();
  readonly #batches = new Semaphore(MAX_BATCHES);
  #queuedBytes = 0;

  constructor(services: JournalServices, journal: Journal) {
    this.#services = services;
    this.#journal = journal;
    this.#history = services.js.history(services.store.stream(journal.name));
    this.#history.watch(() => this.seen.clear()); // a lost event must not become the parent of a new one
    this.#conflicts = new JournalConflict(services, journal.name);
    this.#lanes = new KeyedQueue<Entry>(
      (entries) => this.#store(entries),
      (waiting) => together(waiting, this.#most),
    );
  }

  /** @param causes parent ids taken from the caller's scope */
  append(
    append: Append,
    causes: readonly string[],
    deadlineMs: number,
    signal?: AbortSignal,
  ): Promise<Appended> {
    const leave = this.#enter(append.bytes);
    const { promise, resolve, reject } = Promise.withResolvers<Appended>();
    this.#lanes.add(append.token, { append, deadlineMs, causes, signal, resolve, reject });
    return promise.finally(leave);
  }

  /**
   * Atomically stores appends to different keys. Concurrent calls share one batch, because a batch costs the broker about the same for
   * three messages as for three hundred. If the broker refuses the batch, each call is retried separately.
   */
  async appendAll(
    appends: readonly Append[],
    causes: readonly string[],
    deadlineMs: number,
    signal?: AbortSignal,
  ): Promise<Appended[]> {
    const tokens = appends.map(({ token }) => token);
    const leave = this.#enter(appends.reduce((sum, { bytes }) => sum + bytes, 0));
    const stored = this.#lanes.alone(tokens, async () => {
      const { promise, resolve, reject } = Promise.withResolvers<number>();
      const parts = appends.map((append) => ({ append, causes }));
      this.#sets.add({ parts, deadlineMs, signal, resolve, reject });
      const first = await promise;
      return appends.map((append, i) => this.#stored(append, first + i));
    });
    return stored.finally(leave);
  }

  /** Resolves when no append is pending. */
  settled(): Promise<void> {
    return this.#lanes.settled();
  }

  /** The maximum number of messages in one batch. */
  get #most(): number {
    return Math.min(MAX_TOGETHER, this.#services.js.mostInBatch);
  }

  /** Reserves queue capacity and returns a function that frees it. Throws `OVERLOADED` if the queue is full. */
  #enter(bytes: number): () => void {
    if (this.#queuedBytes + bytes > MAX_QUEUED_BYTES) {
      throw overloaded(
        `Journal ${this.#journal.name}: ${this.#queuedBytes} bytes wait to be stored. Await each append, so that it can slow you down.`,
      );
    }
    this.#queuedBytes += bytes;
    return () => {
      this.#queuedBytes -= bytes;
    };
  }

  #storeSets(waiting: AppendSet[]): Promise<void> {
    const sets = waiting.splice(0, fitting(waiting, this.#most));
    return sets.length === 1 ? this.#storeSet(sets[0]!) : this.#storeTogether(sets);
  }

  async #storeTogether(sets: readonly AppendSet[]): Promise<void> {
    try {
      const deadlineMs = Math.min(...sets.map((set) => set.deadlineMs));
      const all = sets.flatMap(({ parts }) => parts);
      let sequence = await this.#persist(all, deadlineMs);
      for (const { parts, resolve } of sets) {
        resolve(sequence);
        sequence += parts.length;
      }
    } catch (error) {
      // One `appendAll` call made the broker refuse the whole batch, or the outcome is unknown. Retry each call separately.
      const doubtful = isMeshError(error, "TIMEOUT");
      await Promise.all(sets.map((set) => this.#storeSet(set, doubtful)));
    }
  }

  async #storeSet(set: AppendSet, doubtful = false): Promise<void> {
    try {
      set.resolve(await this.#persist(set.parts, set.deadlineMs, set.signal, doubtful));
    } catch (error) {
      set.reject(toMeshError(error));
    }
  }

  /** Stores appends of one key in order, and settles each caller's promise. */
  async #store(entries: readonly Entry[]): Promise<void> {
    const [first] = entries as readonly [Entry];
    if (entries.length > 1) {
      try {
        const sequence = await this.#persist(entries, first.deadlineMs);
        for (const [i, { append, resolve }] of entries.entries()) {
          resolve(this.#stored(append, sequence + i));
        }
        return;
      } catch (error) {
        // The broker refuses a batch as a whole, usually because part of it is already stored. Then store the appends one by one.
        if (isTransientWriteError(error)) {
          for (const { reject } of entries) reject(error);
          return;
        }
        const most = this.#most;
        if (entries.length > most) {
          // The broker has reported a lower batch limit, so split the batch.
          for (let i = 0; i < entries.length; i += most)
            await this.#store(entries.slice(i, i + most));
          return;
        }
      }
    }
    for (const entry of entries) {
      const { append, deadlineMs, signal, resolve, reject } = entry;
      try {
        const sequence = await this.#persist([entry], deadlineMs, signal);
        resolve(this.#stored(append, sequence));
      } catch (error) {
        reject(toMeshError(error));
      }
    }
  }

  /** Writes the appends with retries, and resolves with the first append's sequence. The others follow without a gap. */
  async #persist(
    parts: readonly Part[],
    deadlineMs: number,
    signal?: AbortSignal,
    unknownBefore = false,
  ): Promise<number> {
    const { store, runtime } = this.#services;
    /** True if an earlier attempt has an unknown outcome, so that the appends may already be stored. */
    let doubtful = unknownBefore;
    if (nowMs() >= deadlineMs && !doubtful) {
      const text = `Journal ${this.#journal.name}: the append was not stored, because it timed out while it waited for earlier ones.`;
      throw new MeshError("NOT_CONNECTED", text);
    }
    for (let attempt = 1; ; attempt++) {
      try {
        if (signal?.aborted && !doubtful) {
          const text = `Journal ${this.#journal.name}: the append was canceled, and not stored.`;
          throw canceledError(text, { cause: signal.reason });
        }
        if (this.#services.closed) throw closedError();
        if (!runtime.link.connected) throw new MeshError("NOT_CONNECTED", "there is no broker.");
        await store.open(this.#journal.name);
        return await this.#write(parts);
      } catch (error) {
        if (isMeshError(error, "CONFLICT") || isRepeated(error)) {
          const appends = parts.map(({ append }) => append);
          const found = await this.#conflicts.judge(appends, error, deadlineMs);
          if (found !== undefined) return found;
          continue; // the broker had not decided, so retry
        }
        if (!isTransientWriteError(error)) throw error;
        doubtful ||= error.code === "TIMEOUT";
        const pause = backoffMs(BACKOFF, attempt);
        if (nowMs() + pause >= deadlineMs || this.#services.closed) {
          throw outOfTime(this.#journal.name, error, doubtful);
        }
        // The connection is up but no stream accepted the write. The broker may have lost the stream, so open it again.
        if (runtime.link.connected && error.code === "NOT_CONNECTED") store.forget();
        await untilConnected(runtime, pause);
        if (runtime.link.refusal && !doubtful) throw runtime.link.refusal;
      }
    }
  }

  async #write(parts: readonly Part[]): Promise<number> {
    const { js, runtime } = this.#services;
    const before = new Map<string, string>();
    const messages: Outgoing[] = [];
    for (const part of parts) {
      // This contacts the broker only if the parent id or the encryption key is not cached.
      messages.push(await this.#message(part, before));
    }
    if (messages.length === 1) {
      const [{ subject, data, headers }] = messages as [Outgoing];
      return js.publish(subject, data, { headers });
    }
    await this.#batches.acquire();
    try {
      return (
        (await this.#capacity.admit(runtime.link, messages, () =>
          js.publishBatch(newId(), messages),
        )) -
        messages.length +
        1
      );
    } finally {
      this.#batches.release();
    }
  }

  /** @param before the id of each key's last event among the messages already built for this batch */
  async #message({ append, causes }: Part, before: Map<string, string>): Promise<Outgoing> {
    const { token, id, count, expected } = append;
    const { name } = this.#journal;
    const { subjects, client, personalKeys } = this.#services.runtime;
    let { parents, payload } = append;
    if (parents === undefined) {
      const previous = before.get(token) ?? (await this.#previous(append));
      parents = previous === undefined ? causes : [previous, ...causes];
    }
    if (append.forgettable) {
      const once = { untilMs: 0 }; // no retries here, because the caller retries the whole write
      const personal = await personalKeys.ensure(keyBucket("journal", name), token, once);
      payload = encryptEvents(personal, payload);
    }
    before.set(token, eventId(id, count - 1));
    const fields = recordFields(name, client, append, parents, payload);
    const data = envelopeBytes(fields);
    const headers: Record<string, string> = { "Nats-Msg-Id": `${token} ${id}` };
    if (expected !== undefined) headers["Nats-Expected-Last-Subject-Sequence"] = String(expected);
    return { subject: subjects.journal(name, token), data, headers };
  }

  /** The id of the key's previous event: the one at the expected sequence, or else the last one that this writer has seen. */
  async #previous({ token, expected }: Append): Promise<string | undefined> {
    const seen = this.seen.of(token);
    if (expected === undefined) return seen?.id;
    if (expected === 0) return undefined;
    if (seen?.sequence === expected) return seen.id;
    return this.#conflicts.lastEventOf(token, expected);
  }

  #stored({ key, token, id, count }: Append, sequence: number): Appended {
    const ids = Array.from({ length: count }, (_, i) => eventId(id, i));
    this.seen.note(token, sequence, ids.at(-1)!);
    this.#history.saw({ sequence });
    return { key, sequence, ids };
  }
}

/** How many of a key's waiting appends form the next batch. Only a run of at least `FEW` unconditional appends is batched. */
function together(waiting: readonly Entry[], most: number): number {
  let bytes = 0;
  let count = 0;
  for (const { append, signal } of waiting) {
    bytes += append.bytes;
    const alone = append.expected !== undefined || signal !== undefined;
    if (alone || count >= most || bytes > MAX_TOGETHER_BYTES) break;
    count++;
  }
  return count < FEW ? 1 : count;
}

/** Returns how many of the waiting `appendAll` calls fit into the next batch. */
function fitting(sets: readonly AppendSet[], most: number): number {
  let bytes = 0;
  let messages = 0;
  let count = 0;
  for (const { parts, signal } of sets) {
    messages += parts.length;
    for (const { append } of parts) bytes += append.bytes;
    const alone = signal !== undefined || messages > most || bytes > MAX_TOGETHER_BYTES;
    if (alone) break;
    count++;
  }
  return Math.max(1, count);
}

function outOfTime(journal: string, cause: MeshError, doubtful: boolean): MeshError {
  const what = `Journal ${journal}: not confirmed in time`;
  if (!doubtful)
    return ofOperation(new MeshError(cause.code, `${what}: ${cause.message}`, { cause }));
  const text = `${what}, it may or may not be stored. Append it again with the same id.`;
  return new MeshError("TIMEOUT", text, { cause, details: { broker: true } });
}
