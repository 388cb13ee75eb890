import { ByteCache, bytesInMemory, onAbort } from "@plexus/core";

const FRESH_MS = 1_000;
const MAX_KEPT = 64;

interface Read {
  readonly answer: Promise<unknown>;
  readonly abandoned: AbortController;
  /** The number of callers that have asked for the answer and have not left. */
  callers: number;
}

/** Caches pending and recent answers, so that many tabs cost as much as one. */
export class SharedReads {
  readonly #kept: ByteCache<string, Read>;
  readonly #freshMs: number;

  constructor({ freshMs, most } = { freshMs: FRESH_MS, most: MAX_KEPT }) {
    this.#kept = new ByteCache({ maxEntries: most });
    this.#freshMs = freshMs;
  }

  /** @param left fires when this caller stops waiting. The signal of `load` fires when all callers have. */
  get(
    key: string,
    load: (signal: AbortSignal) => Promise<unknown>,
    left?: AbortSignal,
  ): Promise<unknown> {
    left?.throwIfAborted();
    const read = this.#kept.get(key) ?? this.#start(key, load);
    read.callers++;
    if (left === undefined) return read.answer;
    const stop = onAbort(left, () => {
      if (--read.callers > 0) return;
      if (this.#kept.get(key) === read) this.#kept.delete(key);
      read.abandoned.abort(left.reason);
    });
    return read.answer.finally(stop);
  }

  #start(key: string, load: (signal: AbortSignal) => Promise<unknown>): Read {
    const abandoned = new AbortController();
    const answer = load(abandoned.signal);
    const read = { answer, abandoned, callers: 0 };
    const own = new WeakRef(read); // weak, so that the timer does not retain an evicted answer
    const drop = () => this.#kept.get(key) === own.deref() && this.#kept.delete(key);
    this.#kept.set(key, read, 0);
    answer.then((given) => {
      // Do not cache a partial result (marked `reading`), because the browser asks again at once for the rest.
      if ((given as { reading?: unknown } | undefined)?.reading === true) return drop();
      const kept = this.#kept.get(key);
      if (kept && kept === own.deref()) this.#kept.set(key, kept, bytesInMemory(given));
      return setTimeout(drop, this.#freshMs).unref();
    }, drop);
    return read;
  }

  /** Empties the cache after a change, which its author must see at once. */
  clear(): void {
    this.#kept.clear();
  }
}
