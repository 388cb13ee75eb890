import { mapConcurrently, type ThreadIndexing, type ThreadTerms } from "@plexus/core";
import { unlessForgotten } from "../../runtime/personal-keys.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nextMessage, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { backwards, type Range } from "./backwards.ts";
import { storedRange, subjectAt, type ThreadJournal } from "./journal.ts";
import { mergePostings, personalChain, readPersonal } from "./personal-postings.ts";
import {
  INDEXED,
  INDEX_PARTITION,
  UNPRUNED,
  flagChains,
  groupChain,
  postingOf,
  readBlock,
  readChain,
  readIndexed,
  type Posting,
} from "./postings.ts";
import { positionOf, readThreadMessage, type ThreadMessage } from "./record.ts";
import type { ThreadSummary } from "./summary.ts";
import { unfinishedSubjects } from "./unfinished.ts";

/** A thread in a listing, as described by its last write. */
export interface ListedThread extends ThreadSummary {
  /** The sequence of the thread's last write up to the listing's `asOf`. Later writes do not change this sort key. */
  readonly order: number;
  /** Returns the thread's description for lists, from its last write: undefined if that has none, or null if the thread is forgotten. */
  overview(): Promise<string | undefined | null>;
}

/** Selects the threads of a listing: those of the group, if one is given, that have all the flags. */
export interface ThreadQuery extends ThreadTerms {
  /** How the hosts index the threads. */
  readonly indexing: Pick<ThreadIndexing, "classify" | "usualFlags">;
  /** True if no thread that has ended is wanted. `due` also leaves out those that wait only for outside input. */
  readonly unfinished?: boolean | "due";
  /** True leaves out the threads that a prune has removed from the index, which are found only by reading all unfinished ones. */
  readonly skipsPruned?: boolean;
  /** Bounds of the last write's time: at or after `since`, and before `until`. */
  readonly since?: number;
  readonly until?: number;
  /** The `asOf` of an earlier listing, whose order is kept. */
  readonly asOf?: number | undefined;
  /** Selects the threads with a lower `order`. */
  readonly before?: number | undefined;
}

/** The selected threads that existed at a stream sequence. */
export interface ThreadListing {
  /** Yields a few threads at a time, most recently written first, and reads only as far as the caller asks. */
  readonly batches: AsyncIterable<ListedThread[]>;
  readonly asOf: number;
}

/** A message that may be the last of a selected thread. Its subject is known if it was read from the journal, and not from the index. */
type Candidate = Posting & { readonly subject?: string };

const AT_ONCE = 8;
/** The broker counts nanoseconds in 64 bits. */
const LATEST_MS = 9e12;

/** Lists threads from the index, and from the journal where the index does not reach. */
export async function readListing(
  journal: ThreadJournal,
  query: ThreadQuery,
): Promise<ThreadListing> {
  const indexed = readIndexed(await lastOn(journal.source(INDEX_PARTITION, INDEXED)));
  const listing = new Listing(journal, query, indexed, await storedRange(journal.records));
  return { batches: listing.batches(), asOf: listing.asOf };
}

class Listing {
  readonly asOf: number;
  readonly #journal: ThreadJournal;
  readonly #query: ThreadQuery;
  /** The sequence up to which the index is complete. */
  readonly #indexed: number;
  readonly #stored: Range;
  /** The threads with this order or a higher one have been yielded. */
  #before: number;

  constructor(journal: ThreadJournal, query: ThreadQuery, indexed: number, stored: Range) {
    this.#journal = journal;
    this.#query = query;
    this.#indexed = indexed;
    this.#stored = stored;
    this.asOf = query.asOf ?? stored[1] - 1;
    this.#before = Math.min(query.before ?? Infinity, this.asOf + 1);
  }

  async *batches(): AsyncGenerator<ListedThread[], void> {
    const { unfinished, flags, since = 0, until = Infinity } = this.#query;
    if (unfinished) return yield* this.#inOrder(await this.#unfinished());
    const [start, end] = await Promise.all([this.#sequenceAt(since), this.#sequenceAt(until)]);
    // A write after `asOf` can make a thread match, and the thread then belongs at its earlier place.
    const changed = flags > 0 || since > 0 ? await this.#changed() : undefined;
    for await (const some of this.#candidates([start, Math.min(end, this.#before)])) {
      const reached = some.at(-1)!.sequence;
      const found = [...(await this.#read(some)), ...(changed ?? [])];
      yield* this.#inOrder(found.filter(({ order }) => order >= reached));
    }
    // A prune removes the oldest part of the index, of whose threads it has left only the unfinished ones.
    const isPruned =
      this.#indexed > 0 && !(await lastOn(this.#journal.source(INDEX_PARTITION, UNPRUNED)));
    if (!isPruned || this.#query.skipsPruned) return yield* this.#inOrder(changed ?? []);
    return yield* this.#inOrder([
      ...(await this.#unfinished()),
      ...(changed ?? (await this.#changed())),
    ]);
  }

  *#inOrder(threads: readonly ListedThread[]): Generator<ListedThread[], void> {
    const left: ListedThread[] = [];
    for (const one of threads.toSorted((a, b) => b.order - a.order)) {
      if (one.order >= this.#before) continue;
      this.#before = one.order;
      left.push(one);
    }
    while (left.length > 0) yield left.splice(0, AT_ONCE);
  }

  async #changed(): Promise<ListedThread[]> {
    const found: ListedThread[] = [];
    for await (const some of this.#candidates([this.asOf + 1, this.#stored[1]]))
      found.push(...(await this.#read(some)));
    return found;
  }

  async #unfinished(): Promise<ListedThread[]> {
    const subjects = await unfinishedSubjects(this.#journal, this.#query.unfinished === "due");
    return (await mapConcurrently(subjects, AT_ONCE, (one) => this.#describe(one))).flat();
  }

  /** Yields the matching messages in a range, newest first, without those that a later message of their thread is known to follow. */
  async *#candidates(range: Range): AsyncGenerator<Candidate[], void> {
    const { flags } = this.#query;
    const followed = new Set<number>();
    const some: Candidate[] = [];
    for await (const one of this.#postings(range)) {
      if (one === undefined) continue;
      followed.add(one.previous);
      if (followed.delete(one.sequence) || (one.flags & flags) !== flags) continue;
      if (some.push(one) === AT_ONCE) yield some.splice(0);
    }
    if (some.length > 0) yield some;
  }

  async *#postings([start, end]: Range): AsyncGenerator<Candidate | undefined, void> {
    const { indexing, group, flags } = this.#query;
    const border = Math.min(Math.max(start, this.#indexed + 1), end);
    yield* backwards(this.#journal.records, [border, end], (stored) => {
      const posting = postingOf(stored, indexing.classify);
      return posting && this.#isInGroup(posting)
        ? { ...posting, subject: stored.subject }
        : undefined;
    });
    if (start >= border) return;
    const reads = [groupChain(group), ...flagChains(flags)].map(async (place) => {
      const chain = this.#journal.source(INDEX_PARTITION, place);
      const stored = await lastOn(chain);
      const last = stored && readBlock(stored);
      return { chain, last, total: last?.total ?? 0 };
    });
    // Each of these chains has all selected threads, so the shortest is enough.
    const { chain, last } = (await Promise.all(reads)).toSorted((a, b) => a.total - b.total)[0]!;
    const shared = last ? readChain(chain, last, [start, border]) : [];
    const unusual = flags & ~indexing.usualFlags;
    const personal =
      unusual && this.#journal.source(INDEX_PARTITION, personalChain(unusual, group));
    yield* personal ? mergePostings(shared, readPersonal(personal, [start, border])) : shared;
  }

  async #read(candidates: readonly Candidate[]): Promise<ListedThread[]> {
    const reads = candidates.map(async (one) => {
      const subject = one.subject ?? (await subjectAt(this.#journal, one.sequence));
      return subject === undefined ? [] : this.#describe(subject);
    });
    return (await Promise.all(reads)).flat();
  }

  /** Reads a thread's last message. Returns nothing if the query does not select the thread. */
  async #describe(subject: string): Promise<ListedThread[]> {
    const { indexing, flags, since = 0, until = Infinity } = this.#query;
    const { records } = this.#journal;
    const stored = await lastOn({ ...records, subject });
    if (stored === undefined || stored.storedAt < since || stored.storedAt >= until) return [];
    const message = readThreadMessage(stored);
    const terms = indexing.classify(message.thread, message.state, message.overview);
    if (!terms || !this.#isInGroup(terms) || (terms.flags & flags) !== flags) return [];
    const order = await lastUpTo(records, stored, message, this.asOf);
    return order > 0 ? [listed(message, stored.storedAt, order, this.#journal)] : [];
  }

  #isInGroup({ group }: ThreadTerms): boolean {
    return this.#query.group === undefined || group === this.#query.group;
  }

  /** Returns the sequence at which the messages from a time on begin. */
  async #sequenceAt(ms: number): Promise<number> {
    const { js, stream, subject, ask } = this.#journal.records;
    const [start, end] = this.#stored;
    if (ms <= 0 || ms > LATEST_MS) return ms <= 0 ? start : end;
    return (await ask(() => js.since(stream, subject, new Date(Math.ceil(ms)))))?.sequence ?? end;
  }
}

function lastOn({ js, stream, subject, ask }: SubjectSource): Promise<StoredMessage | undefined> {
  return ask(() => js.last(stream, subject));
}

function listed(
  message: ThreadMessage,
  at: number,
  order: number,
  journal: ThreadJournal,
): ListedThread {
  const { thread, state, overview: clear, encrypted } = message;
  // Copy the bytes, because a view would keep the whole message in memory.
  const secret = encrypted && message.records[1] && Uint8Array.from(message.records[1]);
  async function overview(): Promise<string | undefined | null> {
    if (!encrypted) return clear;
    const key = await unlessForgotten(journal.key(thread));
    if (key === undefined) return null;
    return secret ? (key.decryptValue(secret) as string) : undefined;
  }
  return { thread, state, position: positionOf(message), at, order, overview };
}

/** Returns the sequence of a thread's last message up to `asOf`, or 0 if the thread was created or erased since then. */
async function lastUpTo(
  records: SubjectSource,
  { subject, sequence }: StoredMessage,
  last: ThreadMessage,
  asOf: number,
): Promise<number> {
  if (sequence <= asOf) return sequence;
  let { previous = 0 } = last;
  while (previous > asOf) {
    const earlier = await nextMessage({ ...records, subject }, previous);
    if (earlier?.sequence !== previous) return 0;
    previous = readThreadMessage(earlier).previous ?? 0;
  }
  return previous;
}
