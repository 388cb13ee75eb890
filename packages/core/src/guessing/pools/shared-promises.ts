import type { Active } from "../execution/active-effect.ts";
import { isAnswer, isInItem, type Call } from "../execution/calls.ts";
import type { EffectOrigin, Entry, Records } from "../execution/records.ts";
import { isStrict } from "../execution/strictness.ts";

/**
 * The calls of one effect name, in a pool whose items first await the promise of one effect, such as a login. No library is on the stack of
 * such a call, and a loop around it does not inherit its async context.
 */
export class SharedPromises {
  readonly #recorded: readonly Entry[];
  readonly #wasShared: boolean;
  /** All items share one effect. With several, each resumes its own items together, and so out of their order. */
  readonly #isOnly: boolean;
  /** Results alone have triggered the recorded calls, and no item has made a second one. */
  readonly #isSteady: boolean;
  /** The id of the shared effect. */
  #id: Call["cause"] | undefined;
  /** How many more of the other items its result has resumed than it did before. */
  #growth = 0;
  /** The branch that called the shared effect has used the name more than once. */
  #hasLoop = false;
  /** That branch has gone on to another round with an answer, and so keeps a slot that it had given up. */
  #hasAnsweredLoop = false;

  constructor(recorded: readonly Entry[], records: Records) {
    const [first, second] = records.inPools;
    this.#isOnly = first !== undefined && second === undefined && !records.isShared(first, {});
    this.#recorded = recorded;
    this.#isSteady = recorded.every(
      ({ origin }) => !origin!.loose && !origin!.round && !origin!.caught,
    );
    this.#wasShared = recorded.some(({ origin }) => origin!.shared);
  }

  arrive({ call, sharesPromise: shares }: Active): void {
    const { cause } = call;
    if (shares && this.#id === undefined) {
      const origins = this.#recorded.map(({ origin }) => origin!);
      this.#id = cause;
      this.#growth = -origins.filter((one) => (one.cause ?? one.woken) === cause).length;
      this.#hasLoop = origins.some((one) => one.after === cause && (one.woken || one.loose));
    }
    if (cause === this.#id && call.before?.id !== cause) this.#growth++;
    this.#hasLoop ||= this.isLoopOfCaller(call);
    this.#hasAnsweredLoop ||= isAnswer(call.before?.id) && this.isLoopOfCaller(call.before!);
  }

  /** Whether a call is a later round of the queued item that has called the shared effect. */
  isLoopOfCaller({ before, cause, inQueue }: Call): boolean {
    return this.#id !== undefined && inQueue && before?.id === this.#id && cause !== this.#id;
  }

  /**
   * Whether a record may be that of a later item, which had got a worker that is gone, or the slot of a loop that now goes on.
   * @param hasFreedSlot an item may have failed or asked in an earlier execution
   */
  mayBeOfQueuedItem({ call, use }: Active, { origin }: Entry, hasFreedSlot: boolean): boolean {
    if (call.before || !call.inQueue) return false;
    if (this.#id === undefined) return this.#wasShared && call.loose && (origin?.use ?? 0) !== use;
    const hasOtherTrigger = this.#hasAnsweredLoop && call.cause !== origin?.cause;
    return (
      call.cause !== this.#id && hasFreedSlot && (this.#hasLoop || hasOtherTrigger || isStrict())
    );
  }

  /** Whether an item that does not ask still has its place, although an answered item has changed its count. */
  keepsPlace({ call }: Active, origin: EffectOrigin | undefined): boolean {
    if (!this.#isOnly || !this.#isSteady || call.loose || !isInItem(call) || isStrict())
      return false;
    if (call.inQueue) return !call.before && !this.#hasLoop; // after an effect, the trigger is part of the place
    return origin !== undefined && call.cause === (origin.cause ?? origin.woken);
  }

  /** Whether a call has its recorded count, or in a worker that the handler awaits, its recorded trigger. */
  keepsOrder({ call, use }: Active, origin: EffectOrigin): boolean {
    if (this.#id === undefined || !this.#isOnly || call.loose || isStrict()) return false;
    if (call.inQueue) return origin.use === use;
    return (
      !origin.caught &&
      (this.#growth === 0 || origin.use === use) &&
      call.cause === (origin.cause ?? origin.woken)
    );
  }
}
