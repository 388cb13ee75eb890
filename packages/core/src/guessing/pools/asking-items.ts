import type { Active } from "../execution/active-effect.ts";
import { followsAnswer, isAnswer, placeOf, predecessorOf, type Call } from "../execution/calls.ts";
import type { EffectOrigin, Entry } from "../execution/records.ts";
import { hasNewQuestion } from "./item-numbers.ts";

/** Whether the answer before a pool's first call is the handler's, and not that of an item. */
export const hasAskedBeforePool = ({ opensPool, call }: Active): boolean =>
  opensPool === true && call.answer?.inPool === false;

/** Whether a recorded call has followed an effect of its own item. For a finished call, an effect that the items share does not count. */
const followsOwnEffect = ({ after, shared, rank }: EffectOrigin): boolean =>
  after !== undefined && (after !== shared || rank === undefined);

/** The calls of one effect name, in a pool whose items may ask a question first. An item that waits for its answer gives up its slot. */
export class AskingItems {
  /** True once an answered item has made its call ahead of items that may have been recorded without it. */
  hasCutIn = false;
  /** True once an item has asked before its first call of the name. */
  asksFirst = false;
  /** The items that did not ask were all recorded at one place, with no I/O before their calls. */
  readonly #isOneQueue: boolean;
  /** Each recorded call after the first has followed an answer of its own. */
  readonly #hasOwnAnswers: boolean;
  /** The waits that calls have directly followed, if each has its own question or event. */
  readonly #answers = new Set<Call | undefined>();

  constructor(recorded: readonly Entry[]) {
    const ids = new Set<string | undefined>(recorded.map(({ id }) => id));
    const origins = recorded.map(({ origin }) => origin!);
    const starts = origins.filter((one) => !followsAnswer(one) && !ids.has(one.after));
    this.#isOneQueue =
      recorded.length > 1 && !starts.some((one) => followsOwnEffect(one) || one.woken || one.loose);
    const afters = origins.filter((one) => one.use || isAnswer(one.after)).map((one) => one.after);
    this.#hasOwnAnswers =
      afters.length > 1 && new Set(afters.filter(isAnswer)).size === afters.length;
  }

  /**
   * Registers a call that directly follows an answer.
   * @param counted the record with the call's count
   */
  arrive({ call, repeats }: Active, counted: Entry | undefined): void {
    this.asksFirst ||= !repeats;
    if (call.answer!.isUnique) this.#answers.add(call.answer);
    const origin = counted?.origin;
    this.hasCutIn ||= !origin || (!!origin.parallel && origin.after !== placeOf(call).after);
  }

  /** Whether each item asks its own question, so that the answer identifies the call as an input would. */
  identifies({ call }: Active, entry: Entry | undefined): boolean {
    const before = predecessorOf(call);
    if (entry && entry.origin?.after !== before?.id) return false;
    if (entry && this.#hasOwnAnswers && before?.isUnique) return true;
    return this.#answers.size > 1 && this.#answers.has(call.answer);
  }

  /** Whether a record is that of a later item, which the queue had started when the call's item asked its question. */
  hadSlotOf(entry: Entry, active: Active): boolean {
    const [{ origin }, { call }] = [entry, active];
    return (
      !hasNewQuestion(active, entry) &&
      (this.#isOneQueue || (!this.asksFirst && !origin!.after)) &&
      call.inPool &&
      !!call.answer?.inPool &&
      !!origin!.parallel &&
      !followsAnswer(origin!)
    );
  }

  /** Whether the call still has its recorded place, although an answered item has changed its count. */
  keepsPlace({ call }: Active): boolean {
    const isInOrder = this.#isOneQueue || (!this.asksFirst && !call.before);
    return this.hasCutIn && isInOrder && call.isStartedByLibrary && !call.loose;
  }
}
