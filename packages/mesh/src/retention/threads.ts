import { MeshError, keyBucket, mapConcurrently, partitionOf, type Entity } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import { readPart } from "../data/partitions/parted-record.ts";
import { FENCE } from "../data/partitions/record.ts";
import { HOLD, HOLD_USE_MS, type HoldRequest } from "../durable/threads/holds.ts";
import { BLOCKS, INDEXED, INDEX_PARTITION } from "../durable/threads/postings.ts";
import {
  DELAYED,
  TABLE,
  hasEnded,
  readThreadMessage,
  recordsSuffix,
  threadOfSuffix,
} from "../durable/threads/record.ts";
import { newId } from "../runtime/runtime.ts";
import type { StoredMessage } from "../transport/jetstream/stored-message.ts";
import { KeyStore } from "../transport/stores/key-store.ts";
import { neededThreads } from "./letter-needs.ts";
import { CONCURRENCY, inPieces, isFull, type Aged, type Pass, type Tally } from "./pass.ts";

/** The metadata that a prune keeps of a subject's last message. `encrypted` and `ended` are set only for a thread's record. */
interface LastMessage extends Pick<StoredMessage, "subject" | "sequence" | "storedAt"> {
  readonly encrypted?: boolean | undefined;
  readonly ended?: boolean;
  /** True for a part of a write that was never completed. No table of unfinished threads counts such a write. */
  readonly isPartial?: boolean;
}

function withoutData(message: StoredMessage, isRecord: boolean): LastMessage {
  const { subject, sequence, storedAt } = message;
  if (!isRecord) return { subject, sequence, storedAt };
  const read = readThreadMessage(message);
  return {
    subject,
    sequence,
    storedAt,
    encrypted: read.encrypted,
    ended: hasEnded(read),
    isPartial: read.end === 0,
  };
}

/** The stored subjects and messages of one thread. */
interface Stored {
  readonly token: string;
  /** The sequence of the thread's last record, or 0 if it has no record. */
  readonly sequence: number;
  readonly encrypted: boolean;
  /** Each subject with its last sequence, in purge order. Records come last, so that a later prune finds a half-deleted thread. */
  readonly ends: readonly (readonly [subject: string, sequence: number])[];
  readonly messages: number;
}

type Hold = (request: HoldRequest, options: { timeout: number }) => Promise<string[]>;

/** The number of threads that are read, locked and deleted in one batch. */
const AT_ONCE = 64;
const OWNER_MS = 30_000;
const PROBE = "=o.p";
const PROBE_BYTES = 4_096;

/**
 * Deletes the threads of one graph or assistant. The broker has no conditional purge, so the partition's owner locks ("holds") the threads
 * meanwhile. Otherwise a run that started between the check and the purge would lose the records that it builds on.
 */
export class ThreadEraser {
  readonly #pass: Pass;
  readonly #contract: Entity;
  readonly #tally: Tally;
  readonly #stream: string;
  readonly #keys: KeyStore;
  #hasCapacity = false;
  /** True for a thread that stays for the retry of a dead letter, or for a queued task. */
  #isNeeded: (token: string) => boolean = () => false;
  /** The lowest sequence of a last record among the threads that stay, except for the old unfinished ones. */
  #oldestKept = Infinity;

  constructor(pass: Pass, contract: Entity, tally: Tally) {
    this.#pass = pass;
    this.#contract = contract;
    this.#tally = tally;
    this.#stream = pass.session.entities.servicesOf(contract.name).store.journal;
    this.#keys = new KeyStore(pass.runtime, pass.js, keyBucket("agent", contract.name));
  }

  /** Deletes the threads that ended at least `ageMs` ago. */
  async prune(ageMs: number): Promise<void> {
    const aged = await this.#pass.aged(this.#stream, ageMs);
    if (aged === undefined) return;
    this.#isNeeded = await neededThreads(this.#pass, this.#contract.name);
    const index = this.#subject(INDEX_PARTITION, INDEXED);
    const indexed = await this.#pass.ask(() => this.#pass.js.last(this.#stream, index));
    for (let partition = 0; partition < this.#contract.partitions; partition++) {
      const counts = await this.#pass.subjects(this.#stream, this.#subject(partition, ">"));
      for (const some of inPieces([...this.#byThread(partition, counts)], AT_ONCE)) {
        this.#pass.throwIfCanceled();
        await this.#erase(partition, await this.#ended(partition, some, counts, aged), aged);
      }
      if (!this.#pass.dryRun) await this.#tidy(partition, counts);
    }
    if (indexed === undefined || this.#pass.dryRun || this.#tally.deleted === 0) return;
    // A block of the index names only records before it. Lists find the unfinished threads among those without the index.
    const upTo = Math.min(indexed.sequence, this.#oldestKept);
    await this.#pass.purge(this.#stream, this.#subject(INDEX_PARTITION, BLOCKS), upTo);
  }

  /** Deletes one thread. Returns false if the thread does not exist. Throws `CONFLICT` if its run has not ended. */
  async delete(thread: string): Promise<boolean> {
    const aged = await this.#pass.aged(this.#stream, -Infinity);
    if (aged === undefined) return false;
    const [partition, token] = [
      partitionOf(thread, this.#contract.partitions),
      recordsSuffix(thread),
    ];
    const counts = new Map<string, number>();
    for (const place of [token, `${token}.s`, `=o.*.${token}`]) {
      const found = await this.#pass.subjects(this.#stream, this.#subject(partition, place));
      for (const [subject, count] of found) counts.set(subject, count);
    }
    if (counts.size === 0) return false;
    const subjects = [...this.#byThread(partition, counts)];
    await this.#erase(partition, await this.#ended(partition, subjects, counts, aged), aged);
    if (this.#tally.deleted > 0) return true;
    const text = `The run on thread ${thread} has not ended. Cancel it, then delete the thread.`;
    throw new MeshError("CONFLICT", text, { retryable: false });
  }

  #byThread(partition: number, counts: ReadonlyMap<string, number>): Map<string, string[]> {
    const { length } = this.#subject(partition, "");
    const groups = Map.groupBy(counts.keys(), (subject) => threadOfSuffix(subject.slice(length)));
    groups.delete(undefined);
    return groups as Map<string, string[]>;
  }

  async #ended(
    partition: number,
    threads: readonly (readonly [token: string, subjects: string[]])[],
    counts: ReadonlyMap<string, number>,
    { cutoff }: Aged,
  ): Promise<Stored[]> {
    const pass = this.#pass;
    const asked = threads.flatMap(([, subjects]) => subjects);
    const records = new Set(threads.map(([token]) => this.#subject(partition, token)));
    const last = new Map<string, LastMessage>();
    await pass.ask(async () => {
      for await (const page of pass.js.lastPages(this.#stream, asked, asked)) {
        for (const one of page) last.set(one.subject, withoutData(one, records.has(one.subject)));
      }
    });
    const ended: Stored[] = [];
    for (const [token, subjects] of threads) {
      const messages = subjects.flatMap((subject) => last.get(subject) ?? []);
      const record = last.get(this.#subject(partition, token));
      const isYoung = messages.some(({ storedAt }) => storedAt > cutoff);
      if (messages.length === 0 || isYoung || this.#isNeeded(token)) {
        this.#keep(record?.sequence);
        continue;
      }
      if (record?.isPartial) this.#keep(record.sequence);
      const encrypted = record?.encrypted ?? true;
      // Keep an unfinished thread, unless its key was forgotten: the run of a forgotten thread can never end.
      const stays = record?.ended === false;
      if (stays && !(encrypted && (await pass.ask(() => this.#keys.mark(token))))) continue;
      const isRecord = (one: LastMessage): number => Number(one === record);
      ended.push({
        token,
        sequence: record?.sequence ?? 0,
        encrypted,
        ends: messages
          .toSorted((a, b) => isRecord(a) - isRecord(b))
          .map(({ subject, sequence }) => [subject, sequence]),
        messages: subjects.reduce((sum, subject) => sum + counts.get(subject)!, 0),
      });
    }
    return ended;
  }

  #keep(sequence: number | undefined): void {
    if (sequence) this.#oldestKept = Math.min(this.#oldestKept, sequence);
  }

  async #erase(partition: number, threads: readonly Stored[], { bytes }: Aged): Promise<void> {
    const pass = this.#pass;
    const count = ({ messages }: Stored): void => {
      this.#tally.deleted++;
      this.#tally.bytes += messages * bytes;
    };
    if (pass.dryRun) return threads.forEach(count);
    for (let left = threads; left.length > 0;) {
      pass.throwIfCanceled();
      await using hold = await this.#hold(partition, left);
      for (const one of left) if (!hold.threads.includes(one)) this.#keep(one.sequence);
      const untilMs = nowMs() + HOLD_USE_MS;
      const late: Stored[] = [];
      await mapConcurrently(hold.threads, CONCURRENCY, async (thread) => {
        if (nowMs() > untilMs) {
          late.push(thread);
          return;
        }
        for (const [subject, end] of thread.ends) await pass.purge(this.#stream, subject, end);
        if (thread.encrypted) await pass.ask(() => this.#keys.erase(thread.token));
        count(thread);
      });
      left = late;
    }
  }

  /** Locks the threads against new runs until the result is disposed. Returns only the threads that have not changed. */
  async #hold(
    partition: number,
    threads: readonly Stored[],
  ): Promise<AsyncDisposable & { readonly threads: readonly Stored[] }> {
    const { session } = this.#pass;
    const hosts = session.directory.instancesOf(this.#contract.name);
    // No lock is needed without a host, or in a full store, where nothing can be recorded and owners lose their leases.
    if (hosts.length === 0 || (await this.#isFull(partition))) {
      const unchanged = await this.#unchanged(partition, threads);
      return { threads: unchanged, [Symbol.asyncDispose]: () => Promise.resolve() };
    }
    if (hosts.some(({ info }) => !info.capabilities.includes(HOLD))) {
      const text = "One of its hosts is of a release that cannot delete threads. Upgrade it first.";
      throw new MeshError("NO_CAPABILITY", text);
    }
    const hold = session.entities.client(this.#contract, this.#keyIn(partition))[HOLD] as Hold;
    const id = newId();
    const asked = threads.map(({ token, sequence }) => [token, sequence] as const);
    const held = new Set(await hold({ id, threads: asked }, { timeout: OWNER_MS }));
    return {
      threads: threads.filter(({ token }) => held.has(token)),
      // Ignore a failed release, because the lock expires by itself.
      [Symbol.asyncDispose]: async () =>
        void (await hold({ id, threads: [] }, { timeout: HOLD_USE_MS }).catch(() => undefined)),
    };
  }

  /** Returns the threads that have no new record. Asks the stream's leader, because the first read may have hit a stale replica. */
  async #unchanged(partition: number, threads: readonly Stored[]): Promise<Stored[]> {
    const pass = this.#pass;
    const same: Stored[] = [];
    await mapConcurrently(threads, CONCURRENCY, async (thread) => {
      const subject = this.#subject(partition, thread.token);
      const last = await pass.ask(() => pass.js.last(this.#stream, subject));
      if ((last?.sequence ?? 0) === thread.sequence) same.push(thread);
    });
    return same;
  }

  /** Tests whether the store is full by writing a probe, because a client cannot query the server's storage limit. */
  async #isFull(partition: number): Promise<boolean> {
    if (this.#hasCapacity) return false;
    const pass = this.#pass;
    const subject = this.#subject(partition, PROBE);
    const probe = new Uint8Array(Math.min(PROBE_BYTES, pass.runtime.link.maxPayload / 2));
    try {
      await pass.purge(
        this.#stream,
        subject,
        await pass.ask(() => pass.js.publish(subject, probe)),
      );
      this.#hasCapacity = true;
      return false;
    } catch (error) {
      if (isFull(error)) return true;
      throw error;
    }
  }

  /** Purges a partition's older fencing records, indexes and lists of delayed commands. Only the latest of each is ever read. */
  async #tidy(partition: number, counts: ReadonlyMap<string, number>): Promise<void> {
    const pass = this.#pass;
    for (const place of [FENCE, TABLE, DELAYED, INDEXED]) {
      const subject = this.#subject(partition, place);
      if ((counts.get(subject) ?? 0) < 2) continue;
      const last = await pass.ask(() => pass.js.last(this.#stream, subject));
      const from = last && beginningOf(place, last);
      if (from) await pass.purge(this.#stream, subject, from - 1);
    }
  }

  /** Finds a key that hashes to the partition, because commands are routed by key. */
  #keyIn(partition: number): string {
    for (let n = 0; ; n++) {
      if (partitionOf(`${HOLD} ${n}`, this.#contract.partitions) === partition)
        return `${HOLD} ${n}`;
    }
  }

  #subject(partition: number, place: string): string {
    const { name } = this.#contract;
    const { subjects } = this.#pass.session.entities.servicesOf(name).runtime;
    return subjects.log(name, partition, place);
  }
}

/** Returns the first sequence that an owner still reads on one of a partition's subjects, or undefined if the last write is incomplete. */
function beginningOf(place: string, last: StoredMessage): number | undefined {
  if (place !== TABLE && place !== DELAYED) return last.sequence;
  const { index, count, first, sequence, meta } = readPart(last);
  if (index < count - 1) return undefined;
  return place === TABLE ? first || sequence : (meta as number) && (meta as number) + 1;
}
