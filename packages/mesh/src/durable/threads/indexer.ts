import {
  sleep,
  type Checkpointer,
  type ThreadClassifier,
  type ThreadIndexing,
  type ThreadTerms,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { singleFlight } from "../../base/single-flight.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import type { Written } from "../../transport/jetstream/stored-message.ts";
import { HiddenFlags, type PendingPosting } from "./hidden-flags.ts";
import {
  INDEXED,
  UNPRUNED,
  encodeBlock,
  encodeIndexed,
  flagChains,
  groupChain,
  postingOf,
  readBlock,
  readIndexed,
  type Posting,
} from "./postings.ts";
import { isFence, readThreadMessage } from "./record.ts";

const PAUSE_MS = 1_000;
/** After a host has died, the turns that continue here need the processor first. */
const TAKEOVER_MS = 2_000;
/** How often the indexer looks for other hosts' writes while this host stores little or nothing. */
const IDLE_MS = 30_000;
/** Lists read up to this many new messages, or bytes, from the journal, so that a single turn causes no write to the index. */
const [MIN_MESSAGES, MIN_BYTES] = [64, 64 * 1024];
const BATCH = 1_024;
const BLOCK = 128;

/** The store of the threads. `written` counts this host's writes to them. */
type IndexedThreads = Pick<Checkpointer, "read"> & { readonly written: number };

/**
 * Indexes the threads of all partitions in the background. It reads the journal, so it covers the writes of earlier releases too, and no
 * turn waits for it. Lists read the journal beyond the index, so an indexer that lags or is missing hides nothing.
 */
export class ThreadIndexer {
  readonly #owner: HostedPartition;
  readonly #classify: ThreadClassifier;
  readonly #hidden: HiddenFlags;
  readonly #threads: IndexedThreads;
  #writtenAtLastRound = 0;
  /** The sequence up to which the journal has been read. Undefined until it is loaded, and after a failure. */
  #upTo: number | undefined;
  #isStored = false;
  #pending: PendingPosting[] = [];
  #bytes = 0;
  /** True if the last round found much. The next one then indexes the rest of that burst, however little it is. */
  #inBurst = false;

  constructor(owner: HostedPartition, indexing: ThreadIndexing, threads: IndexedThreads) {
    this.#threads = threads;
    this.#owner = owner;
    this.#classify = indexing.classify;
    this.#hidden = new HiddenFlags(owner, indexing, threads);
  }

  /** Indexes the messages that are stored by now. It logs a failure, and the next call starts again from the stored index. */
  readonly catchUp = singleFlight(() =>
    this.#catchUp().catch((err: unknown) => {
      [this.#upTo, this.#pending, this.#bytes] = [undefined, [], 0];
      this.#hidden.clear();
      this.#failed(err);
    }),
  );

  #failed(err: unknown): void {
    const { log, entity } = this.#owner;
    logBackgroundFailure(log, { err, entity }, "the index for lists is not updated");
  }

  /** Whether enough has been stored to be worth indexing, if every host has written as much as this one. */
  get isBehind(): boolean {
    const { host, entity } = this.#owner;
    const hosts = host.services.runtime.directory.instancesOf(entity).length || 1;
    return (
      this.#inBurst || (this.#threads.written - this.#writtenAtLastRound) * hosts >= MIN_MESSAGES
    );
  }

  /** Keeps the index current until the signal fires. */
  async run(until: AbortSignal): Promise<void> {
    for (let dueMs = 0; !until.aborted; await sleep(PAUSE_MS, until).catch(() => undefined)) {
      if (nowMs() < this.#owner.host.formers.vanishedMs + TAKEOVER_MS) continue;
      if (nowMs() < dueMs && (this.#upTo === undefined || !this.isBehind)) continue;
      await this.catchUp();
      dueMs = nowMs() + IDLE_MS;
    }
    this.#owner.host.services.store.ownWrites.drop(this.#owner.entity);
  }

  async #catchUp(): Promise<void> {
    const { journal, host, entity } = this.#owner;
    const { js, stream, ask } = journal.source(INDEXED);
    const subject = host.services.runtime.subjects.logOf(entity);
    this.#writtenAtLastRound = this.#threads.written;
    if (this.#upTo === undefined) {
      this.#upTo = readIndexed(await journal.last(INDEXED));
      this.#isStored = this.#upTo > 0;
    }
    const end = (await ask(() => js.info(stream))).state.last_seq;
    const endsBurst = this.#inBurst;
    this.#inBurst = false;
    const own = host.services.store.ownWrites.take(entity, this.#upTo);
    const depth = subject.split(".").length;
    this.#add(own.messages.filter((one) => one.subject.split(".").length === depth));
    for (let upTo: number = own.upTo; ;) {
      this.#upTo = upTo;
      const isLarge = this.#pending.length >= MIN_MESSAGES || this.#bytes >= MIN_BYTES;
      this.#inBurst ||= isLarge;
      if (upTo >= end) break;
      if (this.#pending.length >= BATCH) await this.#store(upTo);
      journal.assertOwned();
      const batch = await ask(() => js.page(stream, subject, upTo + 1, BATCH));
      this.#add(batch);
      const last = batch.at(-1);
      // If the broker loses this message and reuses its sequence, the owner must stop before it stores that sequence as indexed.
      if (last) js.history(stream).saw({ subject: last.subject, sequence: last.sequence });
      upTo = last?.sequence ?? end;
    }
    if (((endsBurst || this.#inBurst) && this.#bytes > 0) || this.#hidden.hasDeletions)
      await this.#store(this.#upTo);
  }

  #add(messages: readonly Written[]): void {
    for (const stored of messages) {
      if (isFence(stored.subject)) continue;
      const message = ifReadable(() => readThreadMessage(stored));
      const posting = postingOf(stored, this.#classify, message);
      if (posting) this.#pending.push(posting);
      if (message) this.#hidden.add(stored.subject, message, posting);
      this.#bytes += stored.data.length;
    }
  }

  async #store(upTo: number): Promise<void> {
    const { journal } = this.#owner;
    if (!this.#isStored) await journal.write(UNPRUNED, encodeIndexed(0));
    await this.#hidden.resolve();
    const chains = [...chainsOf(this.#pending)];
    [this.#pending, this.#bytes] = [[], 0];
    for (let some; (some = chains.splice(0, BLOCK)).length > 0;) {
      const lasts = await journal.lastOf(some.map(([place]) => place));
      for (const [at, [place, all]] of some.entries()) {
        const stored = lasts[at];
        const last = stored && readBlock(stored);
        let { sequence: previous = 0, total = 0 } = last ?? {};
        // An earlier owner may have died after it stored some of these postings.
        const left = all.filter(
          ({ sequence }) => sequence > (last?.postings.at(-1)!.sequence ?? 0),
        );
        for (let postings; (postings = left.splice(0, BLOCK)).length > 0;) {
          total += postings.length;
          previous = await journal.write(place, encodeBlock({ previous, total, postings }));
        }
      }
    }
    await journal.write(INDEXED, encodeIndexed(upTo));
    this.#isStored = true;
  }
}

/** Sorts postings into chains. A flag's chain takes only the last posting of each thread, because filters see the current values. */
function chainsOf(postings: readonly (Posting & ThreadTerms)[]): Map<string, Posting[]> {
  const chains = new Map<string, Posting[]>([[groupChain(), [...postings]]]);
  for (const [group, some] of Map.groupBy(postings, (one) => one.group))
    if (group !== undefined) chains.set(groupChain(group), some);
  const lasts = new Map<number, Posting>();
  for (const { sequence, previous, flags } of postings) {
    lasts.set(sequence, { sequence, previous: lasts.get(previous)?.previous ?? previous, flags });
    lasts.delete(previous);
  }
  for (const last of lasts.values())
    for (const place of flagChains(last.flags))
      chains.getOrInsertComputed(place, () => []).push(last);
  return chains;
}
