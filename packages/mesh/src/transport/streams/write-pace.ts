import { backoffMs } from "@plexus/core";

/** The cost of an atomic batch, which the broker first stages in files of its own. */
const BATCH = { flushes: 4, fixedMs: 1, msPerWrite: 0.04 };
/** A write that takes `ms` has waited for a flush. A batch of `writes` then saves time and CPU. */
const FLUSHED = { ms: 0.07, writes: 16 };
/** Each batch waits for the one before, which hurts if a round trip takes this many writes. */
const DISTANT = 128;
/** The first probe has `fewest` writes. A later one may take `ms`, or `roundTrips` if longer. */
const PROBE = { fewest: 4, ms: 20, roundTrips: 3 };
const PROBE_PAUSE = { firstMs: 250, maxMs: 30_000 };
/** A run of writes refutes the proof by taking this many times as long as expected. */
const REFUTED = 8;
/** A local disk is quicker than this, and a network volume is not. */
const SLOW_MS = 1;

/**
 * Decides how many waiting writes are worth a batch. A broker does not say whether it flushes, so
 * it counts as slow until it has proven otherwise. Load can only make a write take longer, so the
 * quickest write so far is such a proof, and it does not expire.
 */
export class WritePace {
  #writeMs = Infinity;
  #roundTripMs = Infinity;
  #hasTimestamps = false;
  #probes = 0;
  #probeAtMs = -Infinity;

  /** The time of a write on a disk that has been slow so far. Otherwise 0. */
  get slowMs(): number {
    return this.#writeMs >= SLOW_MS && this.#writeMs < Infinity ? this.#writeMs : 0;
  }

  /** True if one batch is quicker than so many single writes. */
  pays(writes: number): boolean {
    if (this.surelyPays(writes)) return true;
    if (this.#roundTripMs === Infinity) return writes > BATCH.flushes + 1;
    const savedMs = (writes - BATCH.flushes) * this.#writeMs;
    return savedMs > BATCH.fixedMs + writes * BATCH.msPerWrite + this.#roundTripMs;
  }

  /** Like {@link pays}, but by the broker's timestamps, which a busy process cannot distort. */
  surelyPays(writes: number): boolean {
    if (!this.#hasTimestamps || writes < FLUSHED.writes) return false;
    return this.#writeMs >= Math.max(FLUSHED.ms, this.#roundTripMs / DISTANT);
  }

  /** Notes that the broker has confirmed so many single writes within a time. */
  confirmed(writes: number, ms: number): void {
    // A topic skips duplicates without a flush, so their speed was no proof.
    if (writes > 1 && ms > REFUTED * (this.#roundTripMs + writes * this.#writeMs))
      [this.#writeMs, this.#probes] = [Infinity, 0];
    this.#roundTripMs = Math.min(this.#roundTripMs, ms);
    this.#atMost(ms / writes);
  }

  /** Notes the time between the broker's timestamps of two single writes. */
  stored(ms: number): void {
    this.#hasTimestamps = true;
    this.#atMost(ms);
  }

  #atMost(ms: number): void {
    if (ms < this.#writeMs / 2) this.#probeAtMs = -Infinity; // a longer probe may prove still more
    this.#writeMs = Math.min(this.#writeMs, ms);
  }

  /** How many writes to send singly before a batch, so that the broker can prove its speed. */
  takeProbe(nowMs: number): number {
    if (nowMs < this.#probeAtMs) return 0;
    this.#probeAtMs = nowMs + backoffMs(PROBE_PAUSE, ++this.#probes);
    if (this.#roundTripMs === Infinity) return PROBE.fewest;
    const ms = Math.max(PROBE.ms, PROBE.roundTrips * this.#roundTripMs);
    return Math.max(PROBE.fewest, Math.floor(ms / this.#writeMs));
  }
}
