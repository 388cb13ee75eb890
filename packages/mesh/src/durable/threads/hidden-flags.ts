import {
  isMeshError,
  mapConcurrently,
  oneAtATime,
  type Checkpointer,
  type ThreadIndexing,
  type ThreadState,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { labelOf } from "../../base/personal-key.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { unlessForgotten } from "../../runtime/personal-keys.ts";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { personalChain, personalOf, personalPlace } from "./personal-postings.ts";
import { encodeBlock, readBlock, type Posting } from "./postings.ts";
import { recordsSuffix, type ThreadMessage } from "./record.ts";

/** A posting that is not stored yet. */
export type PendingPosting = Omit<Posting, "flags"> & {
  readonly group?: string | undefined;
  flags: number;
};

/** A thread's latest write whose flags are not known yet. */
interface Hidden {
  readonly thread: string;
  readonly subject: string;
  readonly state: ThreadState;
  readonly posting: PendingPosting;
  /** Undefined if the write is not encrypted. */
  readonly keyId: string | undefined;
  readonly encryptedOverview: Uint8Array | undefined;
}

const AT_ONCE = 16;

/** Finds the flags of the writes whose overview is encrypted, or missing as in 0.3.0, and keeps the personal postings. */
export class HiddenFlags {
  readonly #owner: HostedPartition;
  readonly #indexing: ThreadIndexing;
  readonly #store: Pick<Checkpointer, "read">;
  /** Threads are read one at a time, because they can hold files. */
  readonly #inTurn = oneAtATime();
  readonly #hidden = new Map<string, Hidden>();
  /** The ids of the keys of deleted threads. */
  readonly #deleted = new Set<string>();

  constructor(owner: HostedPartition, indexing: ThreadIndexing, store: Pick<Checkpointer, "read">) {
    this.#owner = owner;
    this.#indexing = indexing;
    this.#store = store;
  }

  get hasDeletions(): boolean {
    return this.#deleted.size > 0;
  }

  /** Notes a thread's message, and its posting if lists show the thread. */
  add(subject: string, message: ThreadMessage, posting: PendingPosting | undefined): void {
    const { thread, state, overview, records } = message;
    const earlier = this.#hidden.get(thread);
    if (earlier) earlier.posting.flags = 0;
    this.#hidden.delete(thread);
    const keyId = keyIdIn(message);
    if (keyId && state === "canceled") this.#deleted.add(keyId);
    if (posting === undefined || overview !== undefined || (message.encrypted && !keyId)) return;
    // Copy the bytes, because a view would keep the whole message in memory.
    const encryptedOverview = keyId && records[1] ? Uint8Array.from(records[1]) : undefined;
    this.#hidden.set(thread, { thread, subject, state, posting, keyId, encryptedOverview });
  }

  clear(): void {
    this.#hidden.clear();
    this.#deleted.clear();
  }

  /** Sets the flags of the noted postings. An encrypted thread's posting gets the usual flags, and its own are stored apart. */
  async resolve(): Promise<void> {
    const [hidden, deleted] = [[...this.#hidden.values()], [...this.#deleted]];
    const { usualFlags } = this.#indexing;
    this.clear();
    for (const keyId of deleted) await this.#erase(keyId);
    const found = await mapConcurrently(hidden, AT_ONCE, (one) => this.#flagsOf(one));
    const ends = new Map<number, number>();
    for (const [at, one] of hidden.entries()) {
      const flags = found[at];
      if (flags === undefined) continue;
      one.posting.flags = one.keyId ? usualFlags : flags;
      if (one.keyId && flags & ~usualFlags) await this.#storePersonal(one, one.keyId, flags, ends);
    }
  }

  /** Returns undefined if the thread is unreadable. Its posting then matches every filter, so that lists report the fault. */
  async #flagsOf(hidden: Hidden): Promise<number | undefined> {
    const { thread, state, keyId } = hidden;
    try {
      const overview = await this.#overviewOf(hidden);
      return overview ? (this.#indexing.classify(thread, state, overview)?.flags ?? 0) : 0;
    } catch (error) {
      if (isMeshError(error) && error.retryable) throw error;
      if (!isMeshError(error, "FORGOTTEN")) return undefined;
      if (keyId) await this.#erase(keyId); // an earlier owner may have died before it checked the key again
      return 0;
    }
  }

  async #overviewOf(hidden: Hidden): Promise<string | undefined> {
    const { thread, subject, posting, encryptedOverview } = hidden;
    if (encryptedOverview) {
      const key = await this.#owner.journal.personalKey("getOrThrow", recordsSuffix(thread));
      return key.decryptValue(encryptedOverview) as string;
    }
    // Lists find a thread by its last write, so an earlier one needs no flags.
    if (((await this.#last(subject))?.sequence ?? 0) > posting.sequence) return undefined;
    return this.#inTurn(async () => this.#indexing.overview(await this.#store.read(thread)));
  }

  /** @param ends caches each flag's last stored posting, up to which an earlier owner may have come before it died */
  async #storePersonal(
    { thread, posting: { sequence, previous, group } }: Hidden,
    keyId: string,
    flags: number,
    ends: Map<number, number>,
  ): Promise<void> {
    const { journal } = this.#owner;
    const block = encodeBlock({ previous: 0, total: 1, postings: [{ sequence, previous, flags }] });
    for (let flag = 1; flag <= flags; flag *= 2) {
      if (!(flag & flags & ~this.#indexing.usualFlags)) continue;
      if (!ends.has(flag)) {
        const last = await this.#last(journal.subject(personalChain(flag)));
        ends.set(flag, last ? readBlock(last).postings[0]!.sequence : 0);
      }
      if (sequence > ends.get(flag)!) await journal.write(personalPlace(flag, group, keyId), block);
    }
    // `forget` destroys the key before it purges, so either it meets these postings or this check misses the key.
    const key = await unlessForgotten(journal.personalKey("reread", recordsSuffix(thread)));
    if (key === undefined) await this.#erase(keyId);
  }

  async #erase(keyId: string): Promise<void> {
    const { journal, log, entity } = this.#owner;
    const { js, stream, subject, ask } = journal.source(personalOf(keyId));
    if (!(await this.#last(subject))) return;
    await ask(() => js.purge(stream, subject)).catch((err: unknown) => {
      if (!isMeshError(err, "UNAUTHORIZED")) throw err;
      logBackgroundFailure(log, { err, entity }, "the index for lists keeps an erased thread");
    });
  }

  #last(subject: string) {
    const { js, store } = this.#owner.host.services;
    return this.#owner.journal.retryUntilDecided(() => js.last(store.journal, subject));
  }
}

function keyIdIn({ encrypted, records }: ThreadMessage): string | undefined {
  return encrypted ? ifReadable(() => labelOf(records[0]!).keyId) : undefined;
}
