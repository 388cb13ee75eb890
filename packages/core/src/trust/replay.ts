const MAX_SESSIONS = 100_000;
const MAX_MIXED = 16_384;
const MAX_STORED = 50_000;

/** The highest numbers that one subscription has had of each sender, for as long as their time would not refuse them. */
export class ReplayWindow {
  readonly #size: number;
  readonly #mixed: (() => boolean) | undefined;
  #recent = new Map<string, number[]>();
  #older = new Map<string, number[]>();
  #turnedMs = -Infinity;

  /**
   * @param size 1, as NATS keeps the order of a connection: nothing may come behind a later message
   * @param mixed true while whole bursts may overtake each other: the window grows instead of moving on
   */
  constructor(size = 1, mixed?: () => boolean) {
    this.#mixed = mixed;
    this.#size = size;
  }

  /** False: it was here, or lies before the window. A window that is full refuses new senders rather than forget. */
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

/** Where the stored messages that were read last lie in their streams: the same one further on is a copy. */
export class StoredPlaces {
  #recent = new Map<string, number>();
  #older = new Map<string, number>();

  admit(message: string, place: number): boolean {
    if (place > (this.#recent.get(message) ?? this.#older.get(message) ?? Infinity)) return false;
    if (this.#recent.size >= MAX_STORED) [this.#older, this.#recent] = [this.#recent, new Map()];
    this.#recent.set(message, place);
    return true;
  }
}
