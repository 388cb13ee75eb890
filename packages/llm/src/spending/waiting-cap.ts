import { MeshError } from "@plexus/core";
import { NOTHING, fitsIn, minus, plus, smaller, type Amount } from "../base/amount.ts";
import type { AnswerLength } from "./answer-length.ts";
import type { Reservation } from "./reservation.ts";
import { WaitingCalls } from "./waiting-calls.ts";

/** An attempt that asks a {@link WaitingCap} for room. */
interface CappedAttempt extends AnswerLength {
  readonly model: string;
}

/** Reserves the cost of one attempt within the `limits` of its budgets. */
export type Reserve = (
  limits: readonly Amount[],
  attempt: CappedAttempt,
  signal: AbortSignal,
) => Promise<Reservation & { readonly tokens?: never }>;

const UNLIMITED: Amount = { nanoUsd: Infinity, tokens: Infinity };
const BYTES_PER_TOKEN = 3; // as in JSON and Chinese; English has about four, so it is overestimated

/**
 * Caps the spending of one process without changing its requests, where a budget would lower their output limits. A call waits until its
 * longest answer fits, or else until it is alone. Any provider may bill output before it sends it, so a call that runs alone can exceed
 * the cap, unless its request states its own limit.
 */
export class WaitingCap {
  readonly #waiting = new WaitingCalls();
  /** The tokens of each model's longest answer so far. */
  readonly #longest = new Map<string, number>();
  readonly #onAlone: (model: string) => void;
  #spent = NOTHING;
  #reserved = NOTHING;
  #calls = 0;

  /** @param onAlone called before each call that may exceed the cap */
  constructor(onAlone: (model: string) => void) {
    this.#onAlone = onAlone;
  }

  /** Rejects with `BUDGET_EXCEEDED` if the rest does not cover the longest answer so far, or with the signal's reason. */
  readonly reserve: Reserve = async (limits, { model, least, most, needFor }, signal) => {
    const limit = limits.reduce(smaller, UNLIMITED);
    const room = () => minus(limit, plus(this.#spent, this.#reserved));
    const longest = () => this.#longest.get(model) ?? 0;
    while (this.#calls > 0 && !signal.aborted && !fitsIn(needFor(most), room()))
      await this.#waiting.wait(signal);
    signal.throwIfAborted();
    const rest = room();
    const fits = (tokens: number) => fitsIn(needFor(Math.min(most, tokens)), rest);
    if (!fits(Math.max(least, longest())))
      throw new MeshError("BUDGET_EXCEEDED", "The next answer could exceed the cap.");
    if (!fits(most)) this.#onAlone(model);
    // A cap in tokens may apply only to the models without a price, so other calls do not use it up.
    const counted = (amount: Amount) =>
      limit.tokens < Infinity ? amount : { ...amount, tokens: 0 };
    const need = counted(needFor(most));
    this.#reserved = plus(this.#reserved, need);
    this.#calls++;
    let isCovered = true;
    const covers = (bytes: number) => (isCovered = fits(Math.ceil(bytes / BYTES_PER_TOKEN)));
    return {
      ...(!fits(most) && { covers }),
      settle: (actual, usage) => {
        this.#calls--;
        this.#reserved = minus(this.#reserved, need);
        // The cost of an abandoned answer is unknown, so it uses up the cap.
        this.#spent = plus(this.#spent, !isCovered && usage?.estimated ? need : counted(actual));
        this.#longest.set(model, Math.max(longest(), usage?.outputTokens ?? 0));
        this.#waiting.wakeAll();
        return undefined;
      },
    };
  };
}
