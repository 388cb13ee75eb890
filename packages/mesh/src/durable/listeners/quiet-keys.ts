/** When the waiting events of a key are due. */
export interface QuietRule {
  readonly quietMs: number;
  readonly atMostMs: number;
  /** This many events are due at once. */
  readonly events: number;
}

/** Remembers the keys whose events wait for a quiet time. It is not stored, because the events' times give it again. It does no I/O. */
export class QuietKeys {
  readonly #rule: QuietRule;
  readonly #dueAt = new Map<number, number>();
  /** The earliest time at which a resting key is due. */
  nextAt = Infinity;

  constructor(rule: QuietRule) {
    this.#rule = rule;
  }

  /** The most events in a group. */
  get most(): number {
    return this.#rule.events;
  }

  /** The number of keys that rest. */
  get size(): number {
    return this.#dueAt.size;
  }

  needsQuiet(waiting: number): boolean {
    return this.#rule.quietMs > 0 && waiting < this.#rule.events;
  }

  /** Lets a key rest unless it is due, and returns true if it rests. The times are those at which its events were stored. */
  rests(key: number, oldestAt: number, newestAt: number, now: number): boolean {
    const dueAt = Math.min(newestAt + this.#rule.quietMs, oldestAt + this.#rule.atMostMs);
    if (dueAt <= now) return false;
    this.#dueAt.set(key, dueAt);
    this.nextAt = Math.min(this.nextAt, dueAt);
    return true;
  }

  /** A full group ends its key's rest. */
  isResting(key: number, waiting: number): boolean {
    if (!this.needsQuiet(waiting)) this.#dueAt.delete(key);
    return this.#dueAt.has(key);
  }

  /** Ends the rest of the keys that are due. A key that has had a newer event then rests again. */
  advance(now: number): void {
    if (now < this.nextAt) return;
    this.nextAt = Infinity;
    for (const [key, dueAt] of this.#dueAt) {
      if (dueAt <= now) this.#dueAt.delete(key);
      else this.nextAt = Math.min(this.nextAt, dueAt);
    }
  }
}
