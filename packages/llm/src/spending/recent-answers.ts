import { BoundedMap } from "@plexus/core";

const REMEMBERED = 100;
const MAX_AGENTS = 1_000;
/** A few one-word answers must not admit a burst of any size. */
const LEAST_TOKENS = 256;

/** The lengths of each agent's latest answers, for calls that state no `maxTokens`. */
export class RecentAnswers {
  readonly #byAgent = new BoundedMap<string, { lengths: number[]; longest: number }>(MAX_AGENTS);

  add(agent: string, tokens: number): void {
    const lengths = [...(this.#byAgent.get(agent)?.lengths ?? []), tokens].slice(-REMEMBERED);
    this.#byAgent.set(agent, { lengths, longest: Math.max(...lengths) });
  }

  /** The tokens to reserve for the next answer: twice the longest, or `most` if none is known. */
  expected(agent: string, most: number): number {
    const longest = this.#byAgent.get(agent)?.longest ?? Infinity;
    return Math.min(most, Math.max(LEAST_TOKENS, 2 * longest));
  }
}
