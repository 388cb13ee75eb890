import { backoffMs, raceSignal, type Random } from "@plexus/core";
import { awakeMs } from "../base/countdown.ts";

/** Backoff for a provider that refuses a call without naming a delay. The pause grows with each consecutive refusal. */
const UNTOLD = { firstMs: 500, maxMs: 5_000, factor: 2 };
/** After a pause one call may pass, and the allowance doubles at this interval until all calls may pass. */
const DOUBLING_MS = 100;
const DOUBLINGS = 10;
const ROOM_MS = 10; // polling interval while calls wait for a free slot

/** A model call that is queued while the provider's requested pause, or the ramp-up after it, lasts. */
interface Waiter {
  readonly untilMs: number;
  readonly done: (passed: boolean) => void;
}

/** Holds calls back while a provider asks for a pause, then ramps the traffic up gradually. */
export class PushbackGate {
  /** True if a model's latest pause is for an outage, and not for a rate limit. */
  isOutage = false;
  readonly #random: Random;
  readonly #doublingMs: number;
  /** Returns the number of free concurrency slots. The gate releases no more calls than that. */
  readonly #freeSlots: () => number;
  readonly #waiting = new Set<Waiter>();
  #resumesMs = -Infinity;
  #passed = 0;
  #refusals = 0;
  #answeredMs = -Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(room: () => number, random: Random = Math.random, doublingMs = DOUBLING_MS) {
    this.#doublingMs = doublingMs;
    this.#freeSlots = room;
    this.#random = random;
  }

  /** How much longer the pause lasts. */
  get pausedMs(): number {
    return Math.max(0, this.#resumesMs - performance.now());
  }

  /** When the provider last answered a call, on the clock of `awakeMs`. */
  get answeredMs(): number {
    return this.#answeredMs;
  }

  /** Whether a call may pass without waiting. */
  get open(): boolean {
    return this.#waiting.size === 0 && this.#allowed === Infinity;
  }

  /**
   * The pause after a refusal: the provider's own delay, growing with repeated refusals. A refusal that arrives during a pause belongs to a
   * request sent earlier, so it counts only if it names a delay.
   */
  pauseAfter(toldMs: number | undefined): number {
    if (this.pausedMs > 0) return toldMs ?? 0;
    if (toldMs !== undefined && toldMs > 0 && this.#refusals === 0) return toldMs;
    const half = this.#random() / 2;
    const grownMs = backoffMs(UNTOLD, this.#refusals + 1, () => 0.5 + half);
    return Math.max(toldMs ?? 0, grownMs);
  }

  /** Blocks all calls for `ms`. Returns false, and changes nothing, if a longer pause is already running. */
  pause(ms: number, isOutage = false): boolean {
    const now = performance.now();
    if (now + ms <= this.#resumesMs) return false;
    if (now >= this.#resumesMs) this.#refusals++;
    this.#resumesMs = now + ms;
    this.isOutage = isOutage;
    this.#passed = 0;
    for (const waiter of this.#waiting) {
      if (waiter.untilMs <= this.#resumesMs) waiter.done(false);
    }
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#arm();
    return true;
  }

  /** Ends a pause now. The traffic ramps up as after any other. */
  lift(): void {
    this.#resumesMs = Math.min(this.#resumesMs, performance.now());
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#arm();
  }

  /** Records that the provider answered a call, which resets the backoff. */
  answered(): void {
    this.#answeredMs = awakeMs();
    if (this.#refusals > 0 && this.pausedMs === 0) this.#refusals = 0;
  }

  /** Waits until the call may pass. False if that is after `untilMs` (`performance.now()` clock). Rejects with the signal's reason. */
  async pass(untilMs: number, signal: AbortSignal): Promise<boolean> {
    if (this.open) return true;
    signal.throwIfAborted();
    if (this.#waiting.size === 0 && this.#passed < this.#allowed) {
      this.#passed++;
      return true;
    }
    if (Math.max(this.#resumesMs, performance.now()) >= untilMs) return false;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const waiter = { untilMs, done: resolve };
    this.#waiting.add(waiter);
    this.#arm();
    try {
      return await raceSignal(promise, signal);
    } finally {
      this.#waiting.delete(waiter);
    }
  }

  dispose(): void {
    clearTimeout(this.#timer);
  }

  /** Sets a timer for when the next call may pass. */
  #arm(): void {
    if (this.#timer !== undefined || this.#waiting.size === 0) return;
    const { pausedMs } = this;
    // Add jitter, so that processes with the same pause do not resume together.
    const waitMs = pausedMs > 0 ? pausedMs + this.#random() * DOUBLING_MS : ROOM_MS;
    this.#timer = setTimeout(() => this.#release(), Math.ceil(waitMs));
  }

  /** The total number of calls that may have been sent since the provider's pause ended. The number doubles at a fixed interval. */
  get #allowed(): number {
    const sinceMs = performance.now() - this.#resumesMs;
    if (sinceMs < 0) return 0;
    const doublings = Math.floor(sinceMs / this.#doublingMs);
    return doublings >= DOUBLINGS ? Infinity : 2 ** doublings;
  }

  #release(): void {
    this.#timer = undefined;
    const now = performance.now();
    const allowed = this.#allowed;
    let room = this.#freeSlots();
    for (const waiter of this.#waiting) {
      const passes = room > 0 && this.#passed < allowed;
      if (!passes && waiter.untilMs > now) continue;
      this.#waiting.delete(waiter);
      waiter.done(passes);
      if (!passes) continue;
      this.#passed++;
      room--;
    }
    this.#arm();
  }
}
