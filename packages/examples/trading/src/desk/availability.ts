import { StrategyName } from "../strategies/decision.ts";

/** A signal is served if every strategy's decision reaches the desk this soon after it was due. */
const SERVED_WITHIN_US = 1_000_000;

/** A signal's state has one bit for each strategy that has decided, and one for being served. */
const SERVED = 1 << StrategyName.options.length;
const ALL_DECIDED = SERVED - 1;

/**
 * Counts signals by the feeds' schedule, and not by what arrives. A signal that was sent late or
 * never therefore counts as due and not served. Of a strategy's containers, the first one counts.
 */
export class Availability {
  /** `due` and `served` count the signals whose second has passed. */
  readonly totals = { due: 0, served: 0, decided: 0, decisions: 0, decisionSeconds: 0 };
  readonly #states: Uint8Array;
  readonly #startAtUs: number;
  readonly #perUs: number;
  #settled: number;

  /** Signals that were due before `nowUs` are left out, because nobody has watched them. */
  constructor(plan: { rate: number; bars: number }, startAtUs: number, nowUs: number) {
    this.#states = new Uint8Array(plan.bars);
    this.#startAtUs = startAtUs;
    this.#perUs = plan.rate / 1e6;
    this.#settled = Math.max(0, this.#positionAt(nowUs));
  }

  decide(strategy: StrategyName, dueAtUs: number, nowUs: number): void {
    const position = this.#positionAt(dueAtUs);
    const before = this.#states[position];
    if (before === undefined) return;
    const state = before | (1 << StrategyName.options.indexOf(strategy));
    if (state === before) return;
    this.totals.decisions += 1;
    this.totals.decisionSeconds += (nowUs - dueAtUs) / 1e6;
    if (state === ALL_DECIDED) this.totals.decided += 1;
    const isServed = state === ALL_DECIDED && nowUs - dueAtUs <= SERVED_WITHIN_US;
    this.#states[position] = isServed ? state | SERVED : state;
  }

  /** Adds the signals whose second has passed to the totals. */
  settle(nowUs: number): void {
    const end = Math.max(this.#settled, this.#positionAt(nowUs - SERVED_WITHIN_US));
    for (const state of this.#states.subarray(this.#settled, end)) {
      this.totals.due += 1;
      if (state >= SERVED) this.totals.served += 1;
    }
    this.#settled = end;
  }

  #positionAt(us: number): number {
    return Math.round((us - this.#startAtUs) * this.#perUs);
  }
}
