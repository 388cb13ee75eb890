/**
 * Recorded for a call that followed a timer, plain I/O or a failure while an effect was still open. That effect may have lost a race, so a
 * replay holds back later results until the handler reaches the call again.
 */
export interface Lead {
  /** The index, in delivery order, of the first effect result that the handler had not yet received when it made the call. */
  readonly rank: number;
  /** How long the execution had run at the call, in ms. Omitted if it was too short to matter. */
  readonly ms?: number;
  /** The number of the last attempt that had failed before the call. */
  readonly lastFailed?: number;
  /** The call followed the failure of an effect, which may succeed in a replay. */
  readonly caught?: true;
}

/** A recorded call that a replay must reach before the handler gets later effect results. */
export interface Leader {
  readonly lead: Lead;
  /** True once the current execution has reached the call. */
  isReached(): boolean;
}

/** The recorded calls that later results must wait for, grouped by their enclosing effect. */
export class Leads {
  /** The recorded calls by enclosing effect. Each list is sorted lazily, latest call first. */
  readonly #within = new Map<string | undefined, { leaders: Leader[]; sorted: boolean }>();

  add(within: string | undefined, leader: Leader): void {
    const { leaders = [] } = this.#within.get(within) ?? {};
    leaders.push(leader);
    this.#within.set(within, { leaders, sorted: false });
  }

  /**
   * Finds a recorded call that came before the effect result at index `rank`, and that this replay has not made yet. Returns its `lead`.
   */
  before(within: string | undefined, rank: number): Lead | undefined {
    const list = this.#within.get(within);
    if (list === undefined) return undefined;
    const { leaders } = list;
    if (!list.sorted) leaders.sort((a, b) => b.lead.rank - a.lead.rank);
    list.sorted = true;
    while (leaders.at(-1)?.isReached()) leaders.pop();
    const lead = leaders.at(-1)?.lead;
    return lead !== undefined && lead.rank <= rank ? lead : undefined;
  }
}

/** A call's elapsed time is recorded only from this many ms on, because a replay waits longer than that for any recorded call. */
const NOTED_MS = 1_000;

/** The progress of one execution: which results its handler has received, and how long it has run. */
export class Progress {
  /** The index, in delivery order, that follows the last effect result which the handler has received. */
  nextRank = 0;
  /** True while the running code handles the failure of an effect. */
  failing = false;
  readonly #ranks = new Map<string, number>();
  readonly #beganMs = performance.now();
  readonly #lastFailed: number;

  /** @param lastFailed the number of the last attempt that has ended with an error */
  constructor(lastFailed: number) {
    this.#lastFailed = lastFailed;
  }

  get isRetry(): boolean {
    return this.#lastFailed > 0;
  }

  delivered(id: string, rank = -1): void {
    this.#ranks.set(id, rank);
    this.nextRank = Math.max(this.nextRank, rank + 1);
  }

  /** Whether the handler received the result of effect `id` before index `rank` of the delivery order. The id "" means its start. */
  hadBefore(id: string, rank: number): boolean {
    return id === "" || (this.#ranks.get(id) ?? Infinity) < rank;
  }

  /** Captures the execution's current progress, to be recorded with a call so that a replay can repeat the call at the same point. */
  lead(): Lead {
    const ms = Math.ceil(performance.now() - this.#beganMs);
    return {
      rank: this.nextRank,
      ...(ms >= NOTED_MS && { ms }),
      ...(ms >= NOTED_MS && this.#lastFailed > 0 && { lastFailed: this.#lastFailed }),
      ...(this.failing && { caught: true }),
    };
  }

  /**
   * Whether the timer that led to a recorded call may still be running. False after a failed attempt: otherwise the retry of a handler that
   * failed by its own timeout would wait for that timer, and fail in the same way forever.
   */
  mayBeOnItsWay({ ms = 0, lastFailed = 0 }: Lead): boolean {
    return lastFailed === this.#lastFailed && performance.now() - this.#beganMs < ms;
  }
}
