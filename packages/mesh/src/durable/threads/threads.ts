import {
  keyBucket,
  partitionOf,
  type Checkpointer,
  type Entity,
  type OwnedThread,
  type ReadRange,
  type Restore,
  type StoredRecord,
  type StoredThread,
  sharedForm,
} from "@plexus/core";
import { restoresOf } from "../../transport/stores/stream-restores.ts";
import { nowMs } from "../../base/clock.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import { moved } from "../../data/partitions/partition-log.ts";
import type { ThreadPartition } from "./thread-partition.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { uncopiedWrites } from "./uncopied-writes.ts";
import {
  groupSize,
  groupSubjects,
  newestMessages,
  readRecent,
  type RecentThreads,
  type ThreadJournal,
} from "./journal.ts";
import { readListing, type ThreadListing, type ThreadQuery } from "./listing.ts";
import { readOnwards, readStored, readTail, type ThreadSource } from "./reader.ts";
import {
  handoverSuffix,
  handoverOf,
  isHandover,
  maxPartBytes,
  readThreadMessage,
  recordsSuffix,
  snapshotsSuffix,
  wasExecuted,
} from "./record.ts";
import { readUnfinished, unfinishedSubjects } from "./unfinished.ts";
import type { SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { assertSameIsolation } from "../../runtime/isolation.ts";
import { unlessForgotten } from "../../runtime/personal-keys.ts";
import { summarize, summarizePages, type ThreadSummary } from "./summary.ts";

/** The summaries of all threads, each at least as recent as `sequence`. */
interface Reading {
  readonly threads: ThreadSummary[];
  readonly sequence: number;
}

/** A thread's last record, its last snapshot and, if a former owner may have written more, that owner's last message. */
type Ends = readonly [
  record: StoredMessage | undefined,
  snapshot: StoredMessage | undefined,
  handover?: StoredMessage | undefined,
];

const readings = new WeakMap<EntityServices, Map<string, Promise<unknown>>>();

const PATIENCE_MS = 30_000;
const MAX_BEHIND = 50_000; // beyond this many new messages, reread all threads instead
const PREVIEW = 384; // how many of the latest records a preview reads
const SUBJECTS = 256; // how many subjects' last messages are fetched at once

/** Stores a graph's threads. This process can read any thread, and execute those in the partitions that it owns. */
export class ThreadStore implements Checkpointer {
  readonly wakes = true;
  /** @internal */
  written = 0;
  readonly #services: EntityServices;
  readonly #contract: Entity;
  readonly #partitions = new Map<number, ThreadPartition>();
  /** The journal's rollback count at the last call of `changes`. */
  #era = 0;

  constructor(services: EntityServices, contract: Entity) {
    this.#services = services;
    this.#contract = contract;
  }

  get client(): string {
    return this.#services.runtime.client;
  }

  get maxPartBytes(): number {
    return maxPartBytes(this.#services.runtime.link.maxPayload);
  }

  /** @internal */
  get ownedPartitions(): number[] {
    return [...this.#partitions.keys()];
  }

  /** @internal */
  add(partition: ThreadPartition): void {
    this.#partitions.set(partition.partition, partition);
  }

  /** @internal */
  remove(partition: ThreadPartition): void {
    if (this.#partitions.get(partition.partition) === partition) {
      this.#partitions.delete(partition.partition);
    }
  }

  /** Acquires a thread for execution. Rejects with `FENCED` if this process does not own the thread's partition. */
  async own(
    thread: string,
    { signal, revision }: Parameters<Checkpointer["own"]>[1] = {},
  ): Promise<OwnedThread> {
    const { name: entity, partitions } = this.#contract;
    const partition = partitionOf(thread, partitions);
    const here = this.#partitions.get(partition);
    if (here === undefined) throw moved({ entity, partition });
    return here.own(thread, signal, revision);
  }

  async read(thread: string, range: ReadRange = {}): Promise<StoredThread> {
    return readStored(await this.source(thread), range);
  }

  /** @internal Yields the records after `position` page by page, so that a long thread is never in memory as a whole. */
  async *readOnwards(thread: string, position: number): AsyncGenerator<StoredRecord[], void> {
    yield* readOnwards(await this.source(thread), position);
  }

  /** @internal Fixes the end of a thread, up to which its readers then read. */
  async source(thread: string, withSnapshot = true): Promise<ThreadSource> {
    const [lastRecord, lastSnapshot, lastHandover] = await this.#last(thread, withSnapshot);
    const records = this.#at(this.#subject(thread, recordsSuffix(thread)));
    const snapshots = this.#at(this.#subject(thread, snapshotsSuffix(thread)));
    const writes = await uncopiedWrites(lastRecord, lastHandover, (subject) => this.#at(subject));
    const uncopied = writes.map(readThreadMessage);
    const key = () =>
      this.#services.runtime.personalKeys.getOrThrow(this.#bucket, recordsSuffix(thread));
    return { records, snapshots, lastRecord, lastSnapshot, uncopied, key };
  }

  /** @internal Reads only the writes that end after `position`. Undefined if they cannot be found without a snapshot. */
  async tail(thread: string, position: number): Promise<StoredRecord[] | undefined> {
    return readTail(await this.source(thread, false), position);
  }

  async *list(): AsyncIterable<string> {
    for await (const { thread } of this.summaries()) yield thread;
  }

  async *underWay(until: AbortSignal): AsyncIterable<string> {
    const journal = await this.journal();
    for (let partition = 0; partition < journal.partitions && !until.aborted; partition++)
      yield* await readUnfinished(journal, partition);
  }

  /** Yields the summaries of all threads that are not forgotten, in no particular order. */
  async *summaries(): AsyncGenerator<ThreadSummary> {
    for await (const batch of this.#batches()) yield* batch;
  }

  async *#batches(): AsyncGenerator<ThreadSummary[]> {
    const { js, store, runtime } = this.#services;
    await this.#open();
    const subjects = await this.#ask(() =>
      js.subjects(store.journal, `${runtime.subjects.logOf(this.#contract.name).slice(0, -1)}>`),
    );
    const tokens = new Map<string, string>(); // one subject per thread, preferably that of its records
    for (const subject of subjects) {
      const [, , , , token = "", kind] = sharedForm(subject).split(".");
      if (token === "=e" || token === "=o") continue;
      if (kind === undefined || !tokens.has(token)) tokens.set(token, subject);
    }
    const handovers = new Set(subjects.filter(isHandover));
    yield* this.#summariesAt([...tokens.values()], (subject) => handovers.has(subject));
  }

  /** @internal Returns the summaries of the threads that are filed under a group, in no particular order. */
  async ofGroup(group: string, signal?: AbortSignal): Promise<ThreadSummary[]> {
    return this.summariesOf(await groupSubjects(await this.journal(signal), group), signal);
  }

  /** @internal */
  async groupSize(group: string, signal?: AbortSignal): Promise<number> {
    return groupSize(await this.journal(signal), group);
  }

  /** @internal Lists threads with their overviews, the most recently written first. */
  async listing(query: ThreadQuery, signal?: AbortSignal): Promise<ThreadListing> {
    return readListing(await this.journal(signal), query);
  }

  /** @internal The threads of the newest `records` writes. Forgotten threads are among them. */
  async recent(records: number, signal?: AbortSignal): Promise<RecentThreads> {
    return readRecent(await this.journal(signal), records);
  }

  /** @internal */
  async journal(signal?: AbortSignal): Promise<ThreadJournal> {
    const { subjects, personalKeys } = this.#services.runtime;
    const { name, partitions } = this.#contract;
    await this.#open();
    return {
      partitions,
      records: this.#at(subjects.logOf(name), signal),
      source: (partition, place) => this.#at(subjects.log(name, partition, place), signal),
      key: (thread) => personalKeys.getOrThrow(this.#bucket, recordsSuffix(thread)),
    };
  }

  /** @internal Returns the summaries of the threads whose records have these subjects. */
  async summariesOf(subjects: readonly string[], signal?: AbortSignal): Promise<ThreadSummary[]> {
    const found: ThreadSummary[] = [];
    for await (const batch of this.#summariesAt(subjects)) {
      signal?.throwIfAborted();
      found.push(...batch);
    }
    return found;
  }

  /** Yields the summaries of threads in batches. @param mayExist returns false for a former owners' subject that is known to be empty */
  async *#summariesAt(
    all: readonly string[],
    mayExist: (subject: string) => boolean = () => true,
  ): AsyncGenerator<ThreadSummary[]> {
    const lastFrom = async (from: number): Promise<ThreadSummary[]> => {
      const own = all.slice(from, from + SUBJECTS);
      const asked = [...own, ...own.map(handoverOf).filter(mayExist)];
      return own.length > 0 ? this.#ask(() => this.#summarizeLast(asked, own)) : [];
    };
    for (let from = 0, next = lastFrom(0); from < all.length; from += SUBJECTS) {
      const last = next;
      next = lastFrom(from + SUBJECTS); // prefetch the next batch
      next.catch(() => undefined);
      yield await last;
    }
  }

  #summarizeLast(subjects: readonly string[], listed: readonly string[]): Promise<ThreadSummary[]> {
    const { js, store } = this.#services;
    const pages = js.lastPages(store.journal, subjects, listed);
    return summarizePages(pages, this.#summarize.bind(this), (thread) => this.summary(thread));
  }

  /** Returns a thread's summary, or undefined if the thread does not exist or is forgotten. */
  async summary(thread: string): Promise<ThreadSummary | undefined> {
    const [record, snapshot, handover] = await this.#last(thread, false);
    const messages = [record ?? snapshot, handover].filter((one) => one !== undefined);
    return (await this.#summarize(messages))[0];
  }

  /** @internal Lists the times that the threads' stream was restored from a backup. */
  async restores(): Promise<readonly Restore[]> {
    await this.#open();
    return this.#ask(() => restoresOf(this.#services, this.#services.store.journal));
  }

  /** Returns the threads of the last `records` records. This is fast, however many threads there are. */
  async latest(records: number): Promise<ThreadSummary[]> {
    return this.#summarize(await newestMessages(await this.journal(), records));
  }

  /** Returns the newest threads, to show while all are being read. Undefined if there are so few that reading all is as fast. */
  async preview(): Promise<ThreadSummary[] | undefined> {
    const { js, store } = this.#services;
    await this.#open();
    const { state } = await this.#ask(() => js.info(store.journal));
    const subjects = state.num_subjects ?? 0;
    return subjects > PREVIEW ? this.#shared("newest", () => this.latest(PREVIEW)) : undefined;
  }

  /**
   * Returns the threads that have changed since an earlier call returned the `sequence` in `after`. If `all` is true, the result has all
   * threads instead. That happens on the first call, after a rollback, and when reading all is cheaper.
   * @param options with `unfinished`, "all" leaves out the threads that have ended, and does not read them
   */
  async changes(
    after?: number,
    { unfinished = false, signal }: { unfinished?: boolean; signal?: AbortSignal | undefined } = {},
  ): Promise<{ threads: ThreadSummary[]; sequence: number; all: boolean }> {
    const { js, store, runtime } = this.#services;
    await this.#open();
    const { state } = await this.#ask(() => js.info(store.journal));
    const { last_seq: sequence } = state;
    const history = js.history(store.journal);
    await history.checking;
    history.sawEnd(state);
    const rewound = history.era !== this.#era;
    const most = unfinished ? MAX_BEHIND / 10 : MAX_BEHIND;
    const all = after === undefined || rewound || sequence < after || sequence - after > most;
    const { era } = history;
    if (all && unfinished) {
      const subjects = await unfinishedSubjects(await this.journal(signal));
      const threads = await this.summariesOf(subjects, signal);
      this.#era = era;
      return { threads, sequence, all };
    }
    // A replica may lack the latest records, so read those again below.
    const sure = runtime.link.clustered ? Math.max(0, sequence - SUBJECTS) : sequence;
    const known = all ? await this.#readAll(sure) : { threads: [], sequence: after };
    const subject = `${runtime.subjects.logOf(this.#contract.name).slice(0, -1)}>`;
    const changed = new Map(known.threads.map((one) => [one.thread, one]));
    const inHandover = new Set<string>();
    for (let from = known.sequence + 1; from <= sequence;) {
      const batch = await this.#ask(() => js.page(store.journal, subject, from, SUBJECTS), signal);
      const records = batch.filter((message) => !isHandover(message.subject));
      for (const one of await this.#summarize(records)) changed.set(one.thread, one);
      for (const message of batch) {
        if (isHandover(message.subject)) inHandover.add(readThreadMessage(message).thread);
      }
      from = (batch.at(-1)?.sequence ?? sequence) + 1;
    }
    // A former owner's write counts only if it follows the thread's last record, which may be older, so read these threads again.
    for (const one of await Promise.all([...inHandover].map((thread) => this.summary(thread)))) {
      if (one) changed.set(one.thread, one);
    }
    this.#era = era;
    return { threads: [...changed.values()], sequence, all };
  }

  #readAll(sequence: number): Promise<Reading> {
    return this.#shared("all", async () => ({
      threads: (await Array.fromAsync(this.#batches())).flat(),
      sequence,
    }));
  }

  /** Lets concurrent callers on one connection, such as the inbox and the list of runs, share one read. */
  #shared<T>(what: string, read: () => Promise<T>): Promise<T> {
    const key = `${what} ${this.#contract.name}`;
    const underWay = readings.get(this.#services) ?? new Map<string, Promise<unknown>>();
    const reading = underWay.get(key) ?? read().finally(() => underWay.delete(key));
    readings.set(this.#services, underWay.set(key, reading));
    return reading as Promise<T>;
  }

  #summarize(messages: readonly StoredMessage[]): Promise<ThreadSummary[]> {
    return summarize(
      messages,
      (subject) => this.#at(subject),
      (token) => this.#isForgotten(token),
    );
  }

  /**
   * Returns a thread's last messages: from memory if this process is executing the thread, and otherwise from the stream's leader.
   * @param withSnapshot if false, the snapshot is read only if the thread has no record
   */
  async #last(thread: string, withSnapshot = true): Promise<Ends> {
    const here = this.#partitions.get(partitionOf(thread, this.#contract.partitions));
    if (here && !here.awaitsFormerOwner(thread)) return here.last(thread, withSnapshot);
    const { js, store } = this.#services;
    await this.#open();
    const last = (place: string) =>
      this.#ask(() => js.last(store.journal, this.#subject(thread, place)));
    const record = await last(recordsSuffix(thread));
    const [snapshot, handover] = await Promise.all([
      withSnapshot || !record ? last(snapshotsSuffix(thread)) : undefined,
      wasExecuted(record) ? last(handoverSuffix(thread)) : undefined,
    ]);
    return [record, snapshot, handover];
  }

  #at(subject: string, signal?: AbortSignal): SubjectSource {
    const { js, store } = this.#services;
    return { js, stream: store.journal, subject, ask: (request) => this.#ask(request, signal) };
  }

  #open(): Promise<void> {
    const { runtime, store } = this.#services;
    assertSameIsolation(runtime, this.#contract.name);
    return this.#ask(() => store.open());
  }

  get #bucket(): string {
    return keyBucket("agent", this.#contract.name);
  }

  async #isForgotten(token: string): Promise<boolean> {
    const found = this.#services.runtime.personalKeys.find(this.#bucket, token);
    return (await unlessForgotten(found.then(() => false))) ?? true;
  }

  #subject(thread: string, place: string): string {
    const { name, partitions } = this.#contract;
    const { subjects } = this.#services.runtime;
    return subjects.log(name, partitionOf(thread, partitions), place);
  }

  async #ask<T>(request: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    return this.#services.retryUntilDecided(request, { untilMs: nowMs() + PATIENCE_MS });
  }
}
