import { MeshError } from "@plexus/core";
import {
  NOTHING,
  fitsIn,
  minus,
  plus,
  share,
  smaller,
  total,
  type Amount,
} from "../base/amount.ts";
import type { AnswerLength } from "./answer-length.ts";
import type { Reservation } from "./reservation.ts";
import { WaitingCalls } from "./waiting-calls.ts";

/** An attempt that asks a {@link WaitingCap} for room. */
interface CappedAttempt extends AnswerLength {
  readonly model: string;
  /** True if the answer is streamed, and the model is not expected to think or search unseen. */
  readonly isVisible: boolean;
}

/** Reserves the cost of one attempt within the `limits` of its budgets. */
export type Reserve = (
  limits: readonly Amount[],
  attempt: CappedAttempt,
  signal: AbortSignal,
) => Promise<Reservation & { readonly tokens?: never }>;

const UNLIMITED: Amount = { nanoUsd: Infinity, tokens: Infinity };
const BYTES_PER_TOKEN = 3; // as in JSON and Chinese; English has about four, so it is overestimated
const FRAMING_TOKENS = 256; // billed output that a stream does not count, such as the names of tools

/**
 * Caps the spending of one process without changing its requests, where a budget would lower their output limits. A call waits until its
 * longest answer fits, or else until it is alone. A model that streams all its output needs less, because the cap can abandon its answers
 * in time. The cap can be exceeded by output that is billed before it arrives, but not by requests that state their own limit.
 */
export class WaitingCap {
  readonly #waiting = new WaitingCalls();
  readonly #calls = new Set<{ held: Amount; readonly mayGrow: boolean }>();
  /** The longest answer of each model so far, and whether one was billed for more than it had streamed. */
  readonly #seen = new Map<
    string,
    { readonly tokens: number; readonly hides: boolean | undefined }
  >();
  readonly #onAlone: (model: string) => void;
  #spent = NOTHING;

  /** @param onAlone called when a call runs alone because its model may hide output that the cap does not cover */
  constructor(onAlone: (model: string) => void) {
    this.#onAlone = onAlone;
  }

  /** Rejects with `BUDGET_EXCEEDED` if the rest does not cover the longest answer so far, or with the signal's reason. */
  readonly reserve: Reserve = async (limits, attempt, signal) => {
    const { model, least, most, needFor, isVisible } = attempt;
    const limit = limits.reduce(smaller, UNLIMITED);
    for (; ; await this.#waiting.wait(signal)) {
      signal.throwIfAborted();
      const [rest, seen] = [minus(limit, this.#spent), this.#seen.get(model)];
      const likely = Math.min(most, Math.max(least, seen?.tokens ?? 0));
      const isWatched = isVisible && seen?.hides === false;
      // Reserve the longest answer where that still lets four calls run at once, which is a replay's default.
      const tokens = isWatched && !fitsIn(needFor(most), share(rest, 1 / 4)) ? likely : most;
      // Half of the rest stays free for the answers that may outgrow their reservations.
      const needsSlack = tokens < most || this.#calls.values().some((one) => one.mayGrow);
      if (fitsIn(plus(this.#held(), needFor(tokens)), needsSlack ? share(rest, 1 / 2) : rest))
        return this.#admit(limit, attempt, tokens, tokens);
      if (this.#calls.size > 0) continue;
      if (!fitsIn(needFor(likely), rest))
        throw new MeshError("BUDGET_EXCEEDED", "The next answer could exceed the cap.");
      if (seen && !isWatched) this.#onAlone(model);
      return this.#admit(limit, attempt, tokens, likely);
    }
  };

  #held(): Amount {
    return total(this.#calls.values().map(({ held }) => held));
  }

  /** Holds `tokens` of output against other calls. The cap is known to cover `covered` of them. */
  #admit(limit: Amount, attempt: CappedAttempt, tokens: number, covered: number): Reservation {
    const { model, most, needFor, isVisible } = attempt;
    // A cap in tokens may apply only to the models without a price, so other calls do not use it up.
    const counted = (amount: Amount) =>
      limit.tokens < Infinity ? amount : { ...amount, tokens: 0 };
    const call = { held: counted(needFor(tokens)), mayGrow: covered < most };
    this.#calls.add(call);
    let streamedBytes = 0;
    let abandonedAt: Amount | undefined;
    return {
      covers: (bytes) => {
        streamedBytes = bytes;
        const arrived = Math.min(most, Math.ceil(bytes / BYTES_PER_TOKEN));
        if (arrived <= covered) return true;
        const need = counted(needFor(arrived));
        const others = minus(this.#held(), call.held);
        if (arrived > tokens) call.held = need;
        if (!fitsIn(total([this.#spent, others, need]), limit)) abandonedAt = need;
        return abandonedAt === undefined;
      },
      settle: (actual, usage) => {
        this.#calls.delete(call);
        this.#spent = plus(this.#spent, abandonedAt ?? counted(actual));
        if (usage?.outputTokens) {
          const seen = this.#seen.get(model) ?? { tokens: 0, hides: undefined };
          const hides = usage.outputTokens > streamedBytes + FRAMING_TOKENS;
          this.#seen.set(model, {
            tokens: Math.max(seen.tokens, usage.outputTokens),
            hides: isVisible ? hides || (seen.hides ?? false) : seen.hides,
          });
        }
        this.#waiting.wakeAll();
        return undefined;
      },
    };
  }
}
