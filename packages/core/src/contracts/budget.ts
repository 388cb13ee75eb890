import { toMs, type Duration } from "../base/duration.ts";
import { MeshError, quote } from "../base/errors.ts";

/** Limits on everything that one request causes: the messages that its handler sends, those that their handlers send, and so on. */
export interface Budget {
  /** The longest chain of messages, each sent by the previous message's handler. With 0, the request's handler may send nothing. */
  readonly hops?: number;
  /** The maximum total number of messages: calls, events, tasks and commands. */
  readonly calls?: number;
  /** The maximum spending, in US dollars, on model calls made through `@plexus/llm`. */
  readonly usd?: number;
  /** The maximum number of input and output tokens in model calls made through `@plexus/llm`. */
  readonly tokens?: number;
  /** How long after the request further messages may be sent. */
  readonly time?: Duration;
}

const KNOWN = new Set(["hops", "calls", "usd", "tokens", "time"]);

/** Throws `INVALID_INPUT` unless the budget is valid. */
export function checkBudget(budget: Budget): void {
  if (typeof budget !== "object" || budget === null) {
    throw new MeshError(
      "INVALID_INPUT",
      `budget is an object, as { calls: 100 }, not ${quote(budget)}.`,
    );
  }
  const { hops, calls, usd, tokens, time } = budget;
  const unknown = Object.keys(budget).find((name) => !KNOWN.has(name));
  if (unknown !== undefined) {
    throw new MeshError(
      "INVALID_INPUT",
      `A budget limits ${[...KNOWN].join(", ")}, not ${quote(unknown)}.`,
    );
  }
  for (const [name, value] of Object.entries({ hops, calls, tokens })) {
    if (value !== undefined && !(Number.isSafeInteger(value) && value >= 0)) {
      throw new MeshError(
        "INVALID_INPUT",
        `budget.${name} is a whole number, not ${quote(value)}.`,
      );
    }
  }
  if (usd !== undefined && !(Number.isFinite(usd) && usd >= 0)) {
    throw new MeshError("INVALID_INPUT", `budget.usd is a number of dollars, not ${quote(usd)}.`);
  }
  if (time !== undefined) toMs(time);
}
