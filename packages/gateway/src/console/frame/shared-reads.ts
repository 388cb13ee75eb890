import { BoundedMap } from "@plexus/core";

const FRESH_MS = 1_000;
const MAX_KEPT = 64;

/** Caches pending and recent answers, so that many tabs cost as much as one. */
export class SharedReads {
  readonly #kept: BoundedMap<string, Promise<unknown>>;
  readonly #freshMs: number;

  constructor({ freshMs, most } = { freshMs: FRESH_MS, most: MAX_KEPT }) {
    this.#kept = new BoundedMap(most);
    this.#freshMs = freshMs;
  }

  get(key: string, load: () => Promise<unknown>): Promise<unknown> {
    const known = this.#kept.get(key);
    if (known) return known;
    const answer = load();
    const own = new WeakRef(answer); // weak, so that the timer does not retain an evicted answer
    const drop = () => this.#kept.get(key) === own.deref() && this.#kept.delete(key);
    this.#kept.set(key, answer);
    answer.then((given) => {
      // Do not cache a partial result (marked `reading`), because the browser asks again at once for the rest.
      if ((given as { reading?: unknown } | undefined)?.reading === true) return drop();
      return setTimeout(drop, this.#freshMs).unref();
    }, drop);
    return answer;
  }

  /** Empties the cache after a change, which its author must see at once. */
  clear(): void {
    this.#kept.clear();
  }
}
