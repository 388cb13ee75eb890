const MAX_SESSIONS = 100_000;
const MAX_STORED = 50_000;

/**
 * What one subscription has had of each sender. NATS keeps the order of a connection, so the highest number is all there is to
 * remember, and only until a message's time refuses it.
 */
export class ReplayWindow {
  #recent = new Map<string, number>();
  #older = new Map<string, number>();
  #turnedMs = -Infinity;

  /** False: it, or a later one, was here. A window that is full refuses new senders rather than forget. */
  admit(session: string, sequence: number, nowMs: number, skewMs: number): boolean {
    if (nowMs - this.#turnedMs > 2 * skewMs) {
      [this.#older, this.#recent, this.#turnedMs] = [this.#recent, new Map(), nowMs];
    }
    const last = this.#recent.get(session) ?? this.#older.get(session);
    if (last === undefined ? this.#recent.size >= MAX_SESSIONS : sequence <= last) return false;
    this.#recent.set(session, sequence);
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
