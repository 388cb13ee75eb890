import type { Call, Calls } from "./calls.ts";
import type { Lead } from "./leads.ts";
import { afterMicrotasks } from "../../effects/microtasks.ts";
import type { EffectOrigin, Entry, Records } from "./records.ts";

/** How long a replay waits for a branch that is busy with something other than effects. After one such timeout, it never waits again. */
export const BRANCH_WAIT_MS = 2_000;
/** The wait is counted in timer ticks, so that it lasts longer when the process is too busy to run the awaited branch. */
const TICK_MS = 50;

/** Calls `then` after `ms`, counted in ticks. The count begins anew while `isEarly` holds. Returns the function that cancels the call. */
export function afterTicks(ms: number, then: () => void, isEarly = () => false): () => void {
  let leftMs = ms;
  const timer = setInterval(() => {
    leftMs = isEarly() ? ms : leftMs - TICK_MS;
    if (leftMs > 0) return;
    clearInterval(timer);
    then();
  }, TICK_MS);
  return () => clearInterval(timer);
}

/** A handle on one effect result in the queue of results that wait for delivery to the handler. */
export interface Turn {
  /** Call it once the result is stored. Resolves when the result is next to be delivered to the handler. */
  ready(): Promise<void>;
  /** Removes the result from the queue, because it could not be stored. */
  drop(): void;
}

interface Holds {
  /** Returns how long a result is expected to be held back while later ones pass it, or undefined if it is not. */
  ms(call: Call): number | undefined;
  /** Whether the replay itself delays a branch, which may be the one whose call is missing. */
  delaysBranch(): boolean;
  /** Whether the result of an effect with a key comes before this rank. */
  keyGoesBefore(rank: number): boolean;
}

interface Slot {
  readonly call: Call;
  readonly origin: EffectOrigin;
  deliver?: () => void;
}

/**
 * Delivers effect results to a handler one at a time, by rank (their recorded order). The handler runs as far as it can on each result
 * before it gets the next, so a replay makes its calls in the same order, and its races have the same winners.
 */
export class DeliveryOrder {
  readonly #calls: Calls;
  readonly #records: Records;
  /** The results that wait for delivery, lowest rank first. */
  readonly #slots: Slot[] = [];
  readonly #doubts: { readonly entry: Entry; readonly release: () => void }[] = [];
  readonly #behind: (() => void)[] = [];
  #scheduled = false;
  #patient = true;
  /** The order of rounds outlasts that of results, because the fallback of an effect that has succeeded this time never comes. */
  #keepsRounds = true;
  /** Describes the recorded call that the replaying handler must make again before it gets the next effect result. */
  #lead: Lead | undefined;
  #cancelTimer: (() => void) | undefined;
  readonly #holds: Holds;

  constructor(calls: Calls, records: Records, holds: Holds) {
    this.#holds = holds;
    this.#calls = calls;
    this.#records = records;
  }

  /** True once a recorded call has failed to come, so that later results no longer have their recorded order. */
  get hasGivenUp(): boolean {
    return !this.#patient;
  }

  /** Whether a result has just been delivered, or one below this rank is about to be. */
  goesBefore(rank: number): boolean {
    return this.#scheduled && (this.#calls.waker !== undefined || this.#dueRank < rank);
  }

  get #dueRank(): number {
    const [first] = this.#slots;
    return first?.deliver ? (first.origin.rank ?? -1) : Infinity;
  }

  /** Queues an effect's result in its recorded delivery order (`rank`). Results without a recorded order come first. */
  enter(call: Call, origin: EffectOrigin): Turn {
    const slots = this.#slots;
    const slot: Slot = { call, origin };
    const { rank = -1 } = origin;
    slots.splice(slots.findLastIndex((one) => (one.origin.rank ?? -1) <= rank) + 1, 0, slot);
    return {
      ready: () =>
        new Promise((resolve) => {
          slot.deliver = resolve;
          this.advance();
        }),
      drop: () => {
        slots.splice(slots.indexOf(slot), 1);
        this.advance();
      },
    };
  }

  /** Resolves when another call has claimed this effect record, or when the wait for such a call has timed out. */
  untilTaken(entry: Entry): Promise<void> {
    return new Promise((release) => {
      // The earliest record is given up first, because its branch may go on to claim a later one.
      const rank = entry.origin?.rank ?? Infinity;
      const at = this.#doubts.findLastIndex((one) => (one.entry.origin?.rank ?? Infinity) <= rank);
      this.#doubts.splice(at + 1, 0, { entry, release });
      this.advance();
    });
  }

  /** Resolves when all results that can be delivered now have been delivered. */
  untilIdle(): Promise<void> {
    return new Promise((release) => {
      this.#behind.push(release);
      this.advance();
    });
  }

  /** Schedules the next delivery for when the handler has run as far as it can. */
  advance(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    afterMicrotasks(() => this.#step());
  }

  #step(): void {
    this.#scheduled = false;
    this.#calls.waker = undefined;
    if (this.#dueRank < Infinity && this.#holds.keyGoesBefore(this.#dueRank)) return this.advance();
    const decided = this.#doubts.findIndex(({ entry }) => entry.taken);
    const holdMs = (one?: Slot) =>
      one && this.#keepsRounds ? this.#holds.ms(one.call) : undefined;
    const slot = this.#slots.find((one) => holdMs(one) === undefined);
    // Also hold results back while calls wait in `untilIdle` or `untilTaken`, because one of them may claim the missing result.
    const waits = this.#patient || this.#behind.length + this.#doubts.length > 0;
    const { within, rank = -1, ordered } = slot?.origin ?? {};
    this.#lead = this.#records.leads.before(within, rank);
    const early = waits && (this.#lead || (ordered && this.#records.awaitsBefore(slot!.origin)));
    if (decided >= 0) this.#doubts.splice(decided, 1)[0]!.release();
    else if (slot?.deliver && !early) {
      this.#slots.splice(this.#slots.indexOf(slot), 1);
      this.#calls.waker = slot.call.id;
      this.#calls.progress.delivered(slot.call.id!, slot.origin.rank);
      slot.deliver();
    } else if (this.#behind.length > 0) for (const release of this.#behind.splice(0)) release();
    else if (!this.#patient && this.#doubts.length > 0) this.#doubts.shift()!.release();
    else {
      const heldMs = holdMs(this.#slots[0]);
      if (early || heldMs !== undefined || this.#doubts.length > 0)
        this.#cancelTimer ??= this.#giveUpAfter(BRANCH_WAIT_MS + 2 * (heldMs ?? 0));
      else this.#stopTimer();
      return;
    }
    this.#stopTimer();
    this.advance();
  }

  #stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #giveUpAfter(ms: number): () => void {
    const giveUp = (): void => {
      // The missing call may be a question that follows a result which the order of rounds holds back.
      this.#keepsRounds =
        this.#patient && (this.#records.hasCaught || (!!this.#lead && !this.#lead.caught));
      this.#patient = false;
      this.#stopTimer();
      this.advance();
    };
    return afterTicks(
      ms,
      giveUp,
      () =>
        this.#holds.delaysBranch() ||
        (!!this.#lead && this.#calls.progress.mayBeOnItsWay(this.#lead)),
    );
  }
}
