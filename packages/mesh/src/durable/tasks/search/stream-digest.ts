import { noneWithoutStream } from "../../../transport/jetstream/error.ts";
import type { JetStream } from "../../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";

/** The summary of one message. Among messages with the same id, the latest wins. */
interface Entry {
  readonly id: string;
  readonly sequence: number;
}

type Extent = Readonly<Record<"first_seq" | "last_seq" | "messages", number>>;

/** Reads a range of sequences without the large payloads. Returns undefined if it cannot. */
export type Shortcut = (
  first: number,
  last: number,
  averageBytes: number,
) => Promise<StoredMessage[] | undefined>;

/** The approximate limit of entries that are cached per stream. */
export const MOST_ENTRIES = 250_000;
/** A cache is dropped after this long without a search. */
export const KEEP_MS = 120_000;
const BATCH = 500;
/** If more messages than this are new, rebuilding the cache shows the newest ones sooner than catching up would. */
const MAX_BEHIND = 50_000;
const WIDER = 4;

/** Caches a summary of each message in a stream. Reads on demand, newest first, and without a consumer. */
export class StreamDigest<T extends Entry> {
  readonly entries = new Map<string, T>();
  /** A counter that increases whenever the entries change. */
  version = 0;
  extent: Extent = { first_seq: 1, last_seq: 0, messages: 0 };
  readonly #js: JetStream;
  readonly #stream: string;
  readonly #digest: (message: StoredMessage) => T | undefined;
  /** The stream's creation time and rollback count. If either changes, the cache is stale. */
  #created: string | undefined;
  /** The lowest stream sequence that has been read into the cache, which fills from the newest message backwards. */
  #low = 0;
  #span = BATCH;
  #full = false;
  #averageBytes = 0;
  readonly #shortcut: Shortcut | undefined;

  constructor(
    js: JetStream,
    stream: string,
    digest: (message: StoredMessage) => T | undefined,
    shortcut?: Shortcut,
  ) {
    this.#shortcut = shortcut;
    this.#js = js;
    this.#stream = stream;
    this.#digest = digest;
  }

  /** True if the stream has older messages that are still to be read into the cache. */
  get reading(): boolean {
    return !this.#full && this.#hasOlder;
  }

  /** True if older messages are omitted because the cache is full. */
  get truncated(): boolean {
    return this.#full && this.#hasOlder;
  }

  get #hasOlder(): boolean {
    return this.extent.messages > 0 && this.#low > this.extent.first_seq;
  }

  /** Reads the new messages, and drops the entries of expired messages. */
  async catchUp(): Promise<void> {
    const info = await noneWithoutStream(this.#js.info(this.#stream));
    const before = this.extent;
    const now = info?.state ?? { first_seq: 1, last_seq: 0, messages: 0 };
    this.#averageBytes = (info?.state.bytes ?? 0) / Math.max(1, now.messages);
    const news = now.last_seq - before.last_seq;
    const history = this.#js.history(this.#stream);
    await history.checking;
    history.sawEnd(now);
    const created = `${info?.created} ${history.era}`;
    if (created !== this.#created || news < 0 || news > MAX_BEHIND) {
      this.#created = created;
      this.drop(() => true);
      [this.#low, this.#span, this.#full] = [now.last_seq + 1, BATCH, false];
    } else await this.#read(before.last_seq + 1, now.last_seq + 1);
    this.extent = now;
    if (now.first_seq > before.first_seq) this.drop(({ sequence }) => sequence < now.first_seq);
  }

  /** Reads the next range of older messages. Widens the range where most messages have been deleted. */
  async readOlder(): Promise<void> {
    if (!this.reading) return;
    const start = Math.max(this.extent.first_seq, this.#low - this.#span);
    const count = await this.#read(start, this.#low);
    if (!this.#full) this.#low = start;
    this.#span = count < BATCH / 2 ? this.#span * WIDER : WIDER * BATCH;
  }

  /** Drops the entries of messages that were deleted from the middle of the stream, by listing the stream's subjects. */
  async reconcile(idOf: (subject: string) => string): Promise<void> {
    if (this.entries.size === 0) return;
    const there = new Set((await this.#js.subjects(this.#stream, ">")).map(idOf));
    this.drop(({ id }) => !there.has(id));
  }

  drop(gone: (entry: T) => boolean): void {
    for (const entry of this.entries.values()) {
      if (gone(entry) && this.entries.delete(entry.id)) this.version++;
    }
  }

  /** Returns how many of the messages could be read. */
  add(messages: readonly StoredMessage[]): number {
    const entries = messages.flatMap((message) => this.#digest(message) ?? []);
    for (const entry of entries) {
      if ((this.entries.get(entry.id)?.sequence ?? 0) > entry.sequence) continue;
      this.entries.set(entry.id, entry);
      this.version++;
    }
    return entries.length;
  }

  async #read(start: number, end: number): Promise<number> {
    let count = 0;
    for (let from = start; from < end;) {
      const most = Math.min(BATCH, end - from);
      const last = Math.min(end, from + WIDER * BATCH) - 1;
      const short = await this.#shortcut?.(from, last, this.#averageBytes);
      if (short?.length === 0) {
        from = (await this.#js.next(this.#stream, ">", last + 1))?.sequence ?? end; // skip the gap
        continue;
      }
      // With a subject filter, the broker would scan all subjects for each batch.
      const batch = short ?? (await this.#js.page(this.#stream, ">", from, most));
      count += this.add(batch.filter(({ sequence }) => sequence < end));
      if (this.entries.size > MOST_ENTRIES * 1.1) this.#makeRoom();
      from = (short ? last : (batch.at(-1)?.sequence ?? end)) + 1;
    }
    return count;
  }

  #makeRoom(): void {
    const sequences = Float64Array.from(this.entries.values(), ({ sequence }) => sequence);
    this.#low = sequences.toSorted().at(-MOST_ENTRIES)!;
    this.#full = true;
    this.drop(({ sequence }) => sequence < this.#low);
  }
}
