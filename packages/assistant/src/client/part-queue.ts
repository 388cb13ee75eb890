import { MeshError } from "@plexus/core";
import { progressKey, type Progress } from "../log/protocol/frames.ts";

const MIB = 1024 * 1024;
/** The size of the queue in the process that runs a tool. */
export const MAX_UNSENT_BYTES = 8 * MIB;
/** In a longer queue, an update replaces the waiting value of its part. A tool that rewrites one large part thus never fills the queue. */
const REPLACING_BYTES = MIB;
/** The approximate size of the message around a part. */
const FRAME_BYTES = 128;

/** Whether a later value of the same key makes this one needless. That is not so for transient parts without ids, which share keys. */
export function isReplaceable({ slot = "" }: Progress): boolean {
  return !/^transient \d+$/.test(slot);
}

/** The error that a tool gets from `write` if the queue is full. */
export function queueIsFull(): MeshError {
  const text = `${MAX_UNSENT_BYTES / MIB} MiB of parts wait to be sent. Pause between writes, or link to a large file.`;
  return new MeshError("OVERLOADED", text);
}

interface Queued<Item> {
  item: Item;
  bytes: number;
}

/** Holds the data parts of running tools in the order of writing, up to a number of bytes. */
export class PartQueue<Item extends { readonly progress: Progress }> {
  readonly #maxBytes: number;
  readonly #all = new Set<Queued<Item>>();
  readonly #newest = new Map<string, Queued<Item>>();
  #bytes = 0;

  constructor(maxBytes = MAX_UNSENT_BYTES) {
    this.#maxBytes = maxBytes;
  }

  get size(): number {
    return this.#all.size;
  }

  /** Returns false if the queue has no room for the item. */
  add(item: Item): boolean {
    const key = progressKey(item.progress);
    const bytes = Buffer.byteLength(JSON.stringify(item.progress)) + FRAME_BYTES;
    // A page may add up the transient parts of one id, so they replace each other only in a queue that is nearly full.
    const isTransient = item.progress.slot?.startsWith("transient ");
    const replacingBytes = isTransient ? this.#maxBytes - MIB : REPLACING_BYTES;
    const replaced = this.#bytes > replacingBytes ? this.#newest.get(key) : undefined;
    const total = this.#bytes + bytes - (replaced?.bytes ?? 0);
    if (total > this.#maxBytes) return false;
    this.#bytes = total;
    const queued = Object.assign(replaced ?? {}, { item, bytes });
    this.#all.add(queued);
    if (isReplaceable(item.progress)) this.#newest.set(key, queued);
    return true;
  }

  /** Removes and yields the items, oldest first, as long as they are due. */
  *take(isDue: (item: Item) => boolean = () => true): Generator<Item, void> {
    for (const queued of this.#all) {
      if (!isDue(queued.item)) return;
      const key = progressKey(queued.item.progress);
      if (this.#newest.get(key) === queued) this.#newest.delete(key);
      this.#all.delete(queued);
      this.#bytes -= queued.bytes;
      yield queued.item;
    }
  }
}
