import { hash } from "node:crypto";
import { mapConcurrently, oneAtATime } from "@plexus/core";
import { newestThreads, subjectAt, subjectsNamed, type ThreadJournal } from "../threads/journal.ts";
import { isFinal } from "../threads/record.ts";
import type { ThreadSummary } from "../threads/summary.ts";
import type { ThreadStore } from "../threads/threads.ts";
import type { Asker } from "./askers.ts";
import type { Note } from "./notes.ts";

/** The cached summary of a thread. The object is replaced when the thread gets a new record. */
export interface Thread extends ThreadSummary {
  readonly asker: Asker;
  /** The prefix of the ids of this thread's questions. */
  readonly mark: string;
  /** `open`: the thread has no open question. `any`: the thread has never had a question. */
  lacks?: "open" | "any";
}

/** Says which threads are wanted. Default: at least all unfinished ones. */
export interface ThreadScope {
  /** Only the thread of this name. */
  readonly only?: string | undefined;
  /** Only the threads that may hold this question. Without a `record`, a thread that is newer than the last default read may be missing. */
  readonly holding?: Pick<Note, "id" | "record">;
  /** Also the {@link RECENT} newest threads, and those that hold these questions. */
  readonly closed?: readonly Note[] | undefined;
  /** Allows the first call to return only the newest threads, and is called if it does. */
  readonly onPreview?: (() => void) | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** How many of the newest threads are searched for answers that were not given through the inbox. */
export const RECENT = 200;
const MARK = 6;
const AT_ONCE = 32;

export const markOf = (id: string): string => id.slice(0, MARK);
export const digest = (...parts: unknown[]): string =>
  hash("sha256", JSON.stringify(parts)).slice(0, 16);

/** Returns the id of a thread's question. Ids must stay the same across releases. */
export function questionId(asker: Asker, thread: string, key: string): string {
  return threadMark(asker, thread) + digest(nameOf(asker), thread, key).slice(MARK);
}

const threadMark = (asker: Asker, thread: string): string => markOf(digest(nameOf(asker), thread));
const nameOf = ({ kind, name }: Asker): unknown => (kind === "graph" ? name : [kind, name]);

/** A set with one bit for each possible mark. It takes at most 2 MiB, however many threads there are. */
class MarkSet {
  /** True once the marks of all stored threads have been added. */
  isComplete = false;
  readonly #bits = new Uint8Array(16 ** MARK / 8);

  add(mark: string): void {
    const bit = Number.parseInt(mark, 16);
    this.#bits[bit >> 3] = this.#bits[bit >> 3]! | (1 << (bit & 7));
  }

  has(mark: string): boolean {
    const bit = Number.parseInt(mark, 16);
    return (this.#bits[bit >> 3]! & (1 << (bit & 7))) !== 0;
  }
}

/** The threads of one graph or assistant that the inbox follows: all unfinished ones, and a bounded number of those that have ended. */
export class KnownThreads {
  readonly store: ThreadStore;
  readonly #asker: Asker;
  readonly #inTurn = oneAtATime();
  readonly #searchInTurn = oneAtATime();
  /** The marks that a search of all names has met, and those of the changes since. They spare an unknown id the next search. */
  #marks: MarkSet | undefined;
  #threads = new Map<string, Thread>();
  #sequence: number | undefined;
  #previewed = false;
  /** The ids of the questions whose threads have been searched. Undefined until the newest ended threads are loaded. */
  #searched: Set<string> | undefined;

  constructor(asker: Asker, store: ThreadStore) {
    this.#asker = asker;
    this.store = store;
  }

  /** The first call reads the unfinished threads, and later calls read the changes. */
  async read({ only, holding, closed, onPreview, signal }: ThreadScope): Promise<Thread[]> {
    if (holding) return this.#search([holding], signal);
    if (only !== undefined) {
      const one = await this.store.summary(only);
      return one ? [this.#current(one)] : [];
    }
    if (onPreview && this.#sequence === undefined && !this.#previewed) {
      const newest = await this.store.preview();
      this.#previewed = true;
      if (newest) {
        onPreview();
        return newest.map((one) => this.#current(one));
      }
    }
    return this.#inTurn(async () => {
      signal?.throwIfAborted();
      const changes = await this.store.changes(this.#sequence, { unfinished: true, signal });
      const changed = changes.threads.map((one) => this.#current(one));
      if (changes.all) {
        this.#threads = new Map();
        this.#searched = undefined;
        this.#marks = undefined;
      }
      for (const { mark } of changed) this.#marks?.add(mark);
      this.#add(changed);
      this.#sequence = changes.sequence;
      if (closed) await this.#addEnded(closed, signal);
      if (closed || changed.length > 0) this.#dropOld();
      return [...this.#threads.values()];
    });
  }

  async #addEnded(notes: readonly Note[], signal: AbortSignal | undefined): Promise<void> {
    if (this.#searched === undefined) {
      const journal = await this.store.journal(signal);
      const newest =
        (await newestThreads(journal, RECENT)) ??
        (await this.store.summariesOf(await subjectsNamed(journal, () => true), signal));
      this.#add(newest.filter(({ state }) => isFinal(state)).map((one) => this.#current(one)));
    }
    const unknown = notes.filter(({ id }) => !this.#searched?.has(id));
    this.#add(await this.#search(unknown, signal));
    this.#searched = new Set(notes.map(({ id }) => id));
  }

  /** Finds the threads of questions. An id holds only a hash of its thread's name, so without a `record` all names are searched. */
  async #search(
    questions: readonly Pick<Note, "id" | "record">[],
    signal: AbortSignal | undefined,
  ): Promise<Thread[]> {
    const journal = await this.store.journal(signal);
    const own = questions.filter(({ record }) => record?.[0] === this.#asker.contract.name);
    const found = await mapConcurrently(own, AT_ONCE, ({ record }) =>
      subjectAt(journal, record![1]),
    );
    // The deletion of a conversation purges the record, and keeps the approval.
    const purged = own.filter(
      (_, at) => found[at] === undefined && this.#asker.kind === "assistant",
    );
    const unplaced = [...questions.filter(({ record }) => !record), ...purged];
    const marks = new Set(unplaced.map(({ id }) => markOf(id)));
    const named =
      marks.size > 0 ? await this.#searchInTurn(() => this.#marked(journal, marks, signal)) : [];
    const subjects = [...new Set(found)].filter((one) => one !== undefined);
    return [...named, ...(await this.store.summariesOf(subjects, signal))].map((one) =>
      this.#current(one),
    );
  }

  async #marked(
    journal: ThreadJournal,
    wanted: ReadonlySet<string>,
    signal: AbortSignal | undefined,
  ): Promise<ThreadSummary[]> {
    const met = (this.#marks ??= new MarkSet());
    if (met.isComplete && ![...wanted].some((mark) => met.has(mark))) return [];
    const meet = (thread: string): boolean => {
      const mark = threadMark(this.#asker, thread);
      met.add(mark);
      return wanted.has(mark);
    };
    const summaries = await this.store.summariesOf(await subjectsNamed(journal, meet), signal);
    const found = summaries.filter(({ thread }) => meet(thread)); // only its record tells a long name
    met.isComplete = true;
    return found;
  }

  #add(threads: readonly Thread[]): void {
    for (const one of threads) this.#threads.set(one.thread, one);
  }

  #dropOld(): void {
    const marks = new Set(Array.from(this.#searched ?? [], markOf));
    const ended = [...this.#threads.values()].filter(({ state }) => isFinal(state));
    for (const { thread, mark } of ended.toSorted((a, b) => b.at - a.at).slice(RECENT))
      if (!marks.has(mark)) this.#threads.delete(thread);
  }

  #current({ thread, state, position, at }: ThreadSummary): Thread {
    const known = this.#threads.get(thread);
    if (known?.position === position && known.at === at) return known;
    const asker = this.#asker;
    return { thread, state, position, at, asker, mark: threadMark(asker, thread) };
  }
}
