const MAX_SESSIONS = 100_000;
const MAX_MIXED = 16_384;
const MAX_STORED = 50_000;

/** Replay protection for one subscription. Keeps each sender's highest sequence numbers until their age alone would reject them. */
export class ReplayWindow {
  readonly #size: number;
  readonly #mixed: (() => boolean) | undefined;
  #recent = new Map<string, number[]>();
  #older = new Map<string, number[]>();
  #turnedMs = -Infinity;

  /**
   * @param size how many numbers to keep per sender. Default 1: NATS keeps a connection's order, so no message follows a later one.
   * @param mixed returns true while whole bursts may overtake each other; the window then grows instead of sliding
   */
  constructor(size = 1, mixed?: () => boolean) {
    this.#mixed = mixed;
    this.#size = size;
  }

  /** Returns false for a duplicate, or a number below the window. A full table refuses new senders rather than forget old ones. */
  admit(session: string, sequence: number, nowMs: number, skewMs: number): boolean {
    if (nowMs - this.#turnedMs > 2 * skewMs) {
      [this.#older, this.#recent, this.#turnedMs] = [this.#recent, new Map(), nowMs];
    }
    const seen = this.#recent.get(session) ?? this.#older.get(session) ?? [];
    if (seen.length === 0 && this.#recent.size >= MAX_SESSIONS) return false;
    const before = seen.findLastIndex((one) => one <= sequence);
    if (before < 0 ? seen.length >= this.#size : seen[before] === sequence) return false;
    seen.splice(before + 1, 0, sequence);
    const kept = this.#mixed?.() ? MAX_MIXED : this.#size;
    while (seen.length > kept) seen.shift();
    this.#recent.set(session, seen);
    return true;
  }
}

/** Replay protection for streams. Remembers the sequence of recently read messages: the same message at a later one is a copy. */
export class DuplicateCache {
  #recent = new Map<string, number>();
  #older = new Map<string, number>();

  admit(message: string, place: number): boolean {
    if (place > (this.#recent.get(message) ?? this.#older.get(message) ?? Infinity)) return false;
    if (this.#recent.size >= MAX_STORED) [this.#older, this.#recent] = [this.#recent, new Map()];
    this.#recent.set(message, place);
    return true;
  }
}
