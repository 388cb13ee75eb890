import { MAX_TIMER_MS } from "@plexus/core";

/** One timer for each key, such as a task or a thread. A timer never fires before its time on the given clock. */
export class Timers {
  readonly #timers = new Map<string, NodeJS.Timeout>();
  readonly #now: () => number;
  readonly #due: (key: string, until: number) => void;
  readonly #keepsAlive: boolean;

  /** @param keepsAlive false if the process may exit while timers are pending */
  constructor(now: () => number, due: (key: string, until: number) => void, keepsAlive = true) {
    this.#keepsAlive = keepsAlive;
    this.#now = now;
    this.#due = due;
  }

  /** Sets or replaces the key's timer. `until` is in ms since the epoch, and Infinity only removes the timer. */
  set(key: string, until: number): void {
    clearTimeout(this.#timers.get(key));
    if (until === Infinity) return void this.#timers.delete(key);
    const left = Math.max(0, until - this.#now());
    const timer = setTimeout(
      () => {
        this.#timers.delete(key);
        if (this.#now() < until) this.set(key, until);
        else this.#due(key, until);
      },
      Math.min(left, MAX_TIMER_MS),
    );
    this.#timers.set(key, this.#keepsAlive ? timer : timer.unref());
  }

  keepOnly(keys: ReadonlySet<string>): void {
    for (const [key, timer] of this.#timers) {
      if (keys.has(key)) continue;
      clearTimeout(timer);
      this.#timers.delete(key);
    }
  }

  clear(): void {
    for (const timer of this.#timers.values()) clearTimeout(timer);
    this.#timers.clear();
  }
}
