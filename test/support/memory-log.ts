// The store of one conversation in memory. It numbers the writes, so that a test can interrupt the owner at each of them.
import { setImmediate } from "node:timers/promises";
import type {
  Checkpointer,
  ConversationEntry,
  OwnedThread,
  ReadRange,
  Repeat,
  RepeatCause,
  StoredThread,
  ThreadState,
} from "@plexus/core";
import { MemoryCheckpointer, decodeEvents, type Recorded } from "@plexus/workflow";

/** The moment just before or just after a write. Writes are numbered from 1, across all owners. */
export interface WritePoint {
  readonly write: number;
  readonly kind: "append" | "snapshot" | "erase";
  readonly when: "before" | "after";
}

/** A `MemoryCheckpointer` for one thread, with the hand-over and the erasure of the mesh's store. */
export class MemoryLog implements Checkpointer {
  readonly thread: string;
  /** Called before and after each write. It may call `revoke`. */
  onWrite: (point: WritePoint) => void = () => undefined;
  /** How many writes have begun. */
  writes = 0;
  /** The state of the thread that came with the last append. */
  standing: ThreadState = "over";
  /** Every entry that was ever stored, including the erased ones. */
  readonly recorded: Recorded<ConversationEntry>[] = [];
  /** The effects that owners have reported as executed again. */
  readonly repeats: Repeat[] = [];
  readonly #store = new MemoryCheckpointer();
  #erasedBefore = 0;
  #interrupted: RepeatCause | undefined;
  readonly #source: MemoryLog | undefined;

  /** @param source another conversation, which a fork may read */
  constructor(thread = "chat", source?: MemoryLog) {
    this.thread = thread;
    this.#source = source;
  }

  async own(thread: string): Promise<OwnedThread> {
    const owned = await this.#store.own(thread);
    const interrupted = this.standing === "busy" ? this.#interrupted : undefined;
    // An owner that gives the thread back without calling `left` has run out of time.
    this.#interrupted = "drain_timeout";
    const write = async (kind: WritePoint["kind"], store: () => Promise<void>): Promise<void> => {
      // A write takes a turn of the event loop, so code that does not wait for it runs first.
      await setImmediate();
      owned.signal.throwIfAborted();
      const point = { write: ++this.writes, kind };
      this.onWrite({ ...point, when: "before" });
      owned.signal.throwIfAborted();
      await store();
      this.onWrite({ ...point, when: "after" });
      owned.signal.throwIfAborted();
    };
    return {
      signal: owned.signal,
      get position() {
        return owned.position;
      },
      handover: {
        interrupted,
        doubtful: false,
        offering: undefined,
        confirm: async () => undefined,
        left: (inherited) => void (this.#interrupted = inherited),
        repeats: (repeat) => void this.repeats.push(repeat),
        offer: () => undefined,
        takeOffers: async () => undefined,
      },
      append: (records, standing = "busy") =>
        write("append", async () => {
          const numbered = records.map((bytes, i) => ({ bytes, position: owned.position + 1 + i }));
          await owned.append(records);
          this.recorded.push(...decodeEvents<ConversationEntry>(numbered));
          this.standing = standing;
        }),
      snapshot: (position, parts) => write("snapshot", () => owned.snapshot(position, parts)),
      eraseBefore: (position) => write("erase", async () => void (this.#erasedBefore = position)),
      [Symbol.asyncDispose]: async () => owned[Symbol.asyncDispose](),
    };
  }

  async read(thread: string, range?: ReadRange): Promise<StoredThread> {
    if (thread === this.#source?.thread) return this.#source.read(thread, range);
    const { snapshot, records } = await this.#store.read(thread, range);
    const isKept = ({ position }: { position: number }) => position >= this.#erasedBefore;
    return {
      snapshot: snapshot && isKept(snapshot) ? snapshot : undefined,
      records: records.filter(isKept),
    };
  }

  list(): AsyncIterable<string> {
    return this.#store.list();
  }

  /** Fences the owner out, as the mesh does when a process has died. */
  revoke(): void {
    this.#interrupted = "host_lost";
    this.#store.revoke(this.thread);
  }
}
