import { isMeshError, onAbort } from "@plexus/core";
import { isBrokerTransient } from "../base/call-time.ts";
import type { Bucket, Entry } from "../base/fleet.ts";
import { PATIENCE_MS, book, intervalOf, toleranceMs } from "./timetable.ts";
import type { Booking, Claim, Limit, Timetable } from "./timetable.ts";

/** The fleet's record of a service's limit. */
interface SharedRecord extends Timetable {
  /** The writer's clock. Readers advance theirs to it, so the fleet's clock is the fastest one. */
  atMs: number;
  /** The processes that use the service, each with the limit that it states. */
  readonly members: Map<string, { readonly limit?: Limit | undefined; readonly untilMs: number }>;
}

interface Parts {
  readonly bucket: Bucket;
  readonly key: string;
  readonly member: string;
  /** The limit that this process states. */
  readonly limit: Limit | undefined;
  /** How much longer the service has asked to be left alone. */
  pausedMs(): number;
  /** Called after a write that has found another limit than this process's. */
  onOtherLimit(other: Limit): void;
}

/** A call that waits for its booking. */
interface Waiter extends Claim {
  readonly resolve: (booking: Booking) => void;
  readonly reject: (error: unknown) => void;
}

/** A process's limit holds for this long after its last write, so that a deploy can raise it. */
export const MEMBERSHIP_MS = 60_000;
/** After a write has failed, the process books without the broker for at least this long. */
const ALONE_MS = 2_000;
const MIN_ROUND_MS = 50; // calls that ask again share a write

/**
 * Keeps a service's {@link Timetable} at the broker, and changes it by compare-and-set. One write
 * books all calls that wait in this process. Without the broker, each process keeps to its equal
 * share of the limit.
 */
export class SharedLimit {
  readonly #parts: Parts;
  readonly #waiting = new Set<Waiter>();
  #record: SharedRecord = { atMs: 0, freeMs: 0, lanes: new Map(), members: new Map() };
  #revision = 0;
  /** The fleet's clock minus this process's monotonic clock. */
  #offsetMs = Date.now() - performance.now();
  /** How long the last write took, if that would have made a request miss its place. */
  #slowMs = 0;
  #aloneUntilMs = 0;
  /** The work that has passed a check will book until `untilMs`, unless it has not by `staleMs`. */
  #expected = { untilMs: 0, staleMs: 0 };
  #hasLeft = false;
  #round: "idle" | "running" | "running, and wanted again" = "idle";
  #timer: NodeJS.Timeout | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Follows the record. Resolves with a function that stops that. */
  watch(): Promise<() => void> {
    return this.#parts.bucket.watch((entry) => this.#see(entry), this.#parts.key);
  }

  /** The lowest limit that a process states. */
  get limit(): Limit | undefined {
    return lowest([this.#parts.limit, ...limitsIn(this.#record)]);
  }

  /** The time on the fleet's clock. */
  get nowMs(): number {
    return performance.now() + this.#offsetMs;
  }

  get intervalMs(): number {
    return intervalOf(this.limit);
  }

  /** The time until the first place that no call has booked, however long the backlog is. */
  get soonestMs(): number {
    const kept = Array.from(this.#record.lanes.values(), ({ keptMs = Infinity }) => keptMs);
    return Math.max(Math.min(this.#record.freeMs, ...kept) - this.nowMs, this.#parts.pausedMs());
  }

  /** True if a request would be sent too long after its place, as when the process has stalled. */
  isMissed({ atMs }: Booking): boolean {
    return this.nowMs - atMs > toleranceMs(this.intervalMs);
  }

  /** Resolves with a place or a refusal. Rejects with the signal's reason, or a broker's refusal. */
  ask(claim: Claim, signal: AbortSignal): Promise<Booking> {
    const { promise, resolve, reject } = Promise.withResolvers<Booking>();
    const waiter = { ...claim, resolve, reject };
    this.#waiting.add(waiter);
    const stop = onAbort(signal, () => {
      this.#waiting.delete(waiter);
      reject(signal.reason as Error);
    });
    void this.update();
    return promise.finally(stop);
  }

  /** Tells waiting work whether its call would get a place. Only a new turn costs a write. */
  async check(lane: string, turnMs: number | undefined, signal: AbortSignal): Promise<Booking> {
    const patienceMs = PATIENCE_MS.postponed;
    const claim: Claim = {
      lane,
      kind: "returning",
      patienceMs,
      returns: true,
      turnMs,
      isCheck: true,
    };
    for (;;) {
      const tried = this.#bookIn(structuredClone(this.#record), [claim], this.intervalMs)[0]!;
      if (tried.kind === "place") {
        this.#expected = {
          untilMs: tried.atMs + this.intervalMs,
          staleMs: tried.atMs + patienceMs,
        };
        return tried;
      }
      const booking = tried.atMs === turnMs ? tried : await this.ask(claim, signal);
      if (booking.kind === "refused") return booking;
    }
  }

  /** Books the waiting calls, and states this process's limit. */
  async update(): Promise<void> {
    const wasIdle = this.#round === "idle";
    this.#round = "running, and wanted again";
    if (!wasIdle) return;
    clearTimeout(this.#timer);
    let againMs = Infinity;
    while (this.#round !== "running") {
      this.#round = "running";
      const waiters = [...this.#waiting];
      try {
        againMs = this.#settle(waiters, await this.#book(waiters));
      } catch (error) {
        for (const waiter of waiters) if (this.#waiting.delete(waiter)) waiter.reject(error);
      }
    }
    this.#round = "idle";
    if (this.#waiting.size > 0)
      this.#timer = setTimeout(() => void this.update(), Math.max(MIN_ROUND_MS, againMs));
  }

  /** States this process's limit again, unless a recent booking has. */
  renew(): void {
    const { untilMs = 0 } = this.#record.members.get(this.#parts.member) ?? {};
    if (untilMs - this.nowMs < MEMBERSHIP_MS * 0.75) void this.update();
  }

  /** Withdraws this process's limit. If that write fails, the membership expires. */
  leave(): void {
    this.#hasLeft = true;
    if (this.#record.members.has(this.#parts.member)) void this.update();
  }

  /** Returns the time until the first of the remaining calls is to ask again. */
  #settle(waiters: readonly Waiter[], bookings: readonly Booking[]): number {
    let againMs = Infinity;
    for (const [index, waiter] of waiters.entries()) {
      const booking = bookings[index]!;
      if (booking.kind === "ask-again") againMs = Math.min(againMs, booking.atMs - this.nowMs);
      else if (this.#waiting.delete(waiter)) waiter.resolve(booking);
    }
    return againMs;
  }

  async #book(claims: readonly Claim[]): Promise<Booking[]> {
    while (performance.now() >= this.#aloneUntilMs) {
      const beganMs = performance.now();
      try {
        const bookings = await this.#write(claims);
        if (bookings) return bookings;
      } catch (error) {
        if (!isBrokerTransient(error)) throw error;
        // A broker that hangs must not keep the calls waiting for most of the time.
        const nowMs = performance.now();
        this.#aloneUntilMs = nowMs + Math.max(ALONE_MS, 3 * (nowMs - beganMs));
      }
    }
    const intervalMs = this.intervalMs * Math.max(1, this.#record.members.size);
    return this.#bookIn(this.#record, claims, intervalMs);
  }

  /** Returns undefined if another process has written first. */
  async #write(claims: readonly Claim[]): Promise<Booking[] | undefined> {
    const { bucket, key, member, limit } = this.#parts;
    const [record, revision] = [structuredClone(this.#record), this.#revision];
    const nowMs = (record.atMs = this.nowMs);
    record.members.set(member, { limit, untilMs: this.#hasLeft ? 0 : nowMs + MEMBERSHIP_MS });
    for (const [one, { untilMs }] of record.members)
      if (untilMs < nowMs) record.members.delete(one);
    const limits = limitsIn(record);
    const intervalMs = intervalOf(lowest(limits));
    const bookings = this.#bookIn(record, claims, intervalMs);
    const beganMs = performance.now();
    try {
      this.#see({ key, value: record, revision: await bucket.put(key, record, { revision }) });
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
      if (this.#revision !== revision) return undefined; // the watch has delivered that write
      this.#revision = 0;
      this.#see(await bucket.get(key));
      return undefined;
    }
    const tookMs = performance.now() - beganMs;
    this.#slowMs = tookMs > toleranceMs(intervalMs) / 2 ? tookMs : 0;
    const other = lowest(limits.filter((one) => rateOf(one) !== rateOf(limit)));
    if (other && !this.#hasLeft) this.#parts.onOtherLimit(other);
    return bookings;
  }

  #bookIn(table: Timetable, claims: readonly Claim[], intervalMs: number): Booking[] {
    const { nowMs } = this;
    const pausedMs = this.#parts.pausedMs();
    const fromMs = nowMs + Math.max(pausedMs, this.#slowMs);
    const expectedMs = nowMs < this.#expected.staleMs ? this.#expected.untilMs : 0;
    return book(table, claims, { nowMs, fromMs, isPaused: pausedMs > 0, intervalMs, expectedMs });
  }

  #see(entry: Entry | undefined): void {
    // The broker has lost its in-memory bucket. The next write restores this process's copy.
    if (entry?.value === undefined) this.#revision = 0;
    else if (entry.revision > this.#revision) {
      this.#revision = entry.revision;
      this.#record = entry.value as SharedRecord;
      this.#offsetMs = Math.max(this.#offsetMs, this.#record.atMs - performance.now());
    }
  }
}

function rateOf(limit: Limit | undefined): number {
  return limit ? limit.requests / limit.perMs : Infinity;
}

function limitsIn({ members }: SharedRecord): (Limit | undefined)[] {
  return Array.from(members.values(), ({ limit }) => limit);
}

function lowest(limits: readonly (Limit | undefined)[]): Limit | undefined {
  return limits.reduce((low, one) => (intervalOf(one) > intervalOf(low) ? one : low), undefined);
}
