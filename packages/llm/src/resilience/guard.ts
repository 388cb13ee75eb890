import {
  MeshError,
  declareOutage,
  didYouMean,
  isBadRequest,
  toTimerMs,
  type Duration,
} from "@plexus/core";
import { Breaker, MINIMUM_CALLS, type BreakerState } from "./breaker.ts";
import { FailureStreak } from "./failure-streak.ts";
import { checkNumber } from "../base/check-number.ts";
import { invalid } from "../base/invalid.ts";

/** When a {@link breaker} opens, and for how long. */
export interface GuardOptions<A extends unknown[]> {
  /** The name of the function in error messages. Default: the function's own name. */
  readonly name?: string;
  /** The percentage of failed calls above which the breaker opens. Default 50. */
  readonly errorPercent?: number;
  /** The number of calls that the window must hold before the breaker can open. Default 5. */
  readonly minimumCalls?: number;
  /** The rolling window in which calls are counted. Default 10 s. */
  readonly window?: Duration;
  /** How long the breaker refuses calls before it allows one trial call. Default 10 s. */
  readonly reset?: Duration;
  /**
   * Whether an error counts as a failure of the function. Return false for the caller's own mistakes.
   * Default: every error counts, except an HTTP 400, 413 or 422 that reports no rate limit.
   */
  readonly isFailure?: (error: unknown, ...args: A) => boolean;
}

/** A function behind a breaker. */
export interface Guarded<A extends unknown[], R> extends Disposable {
  /** Calls the function. An open breaker rejects at once with `BREAKER_OPEN`; `details.retryAfterMs` is the time to the next trial. */
  (...args: A): Promise<R>;
  readonly state: BreakerState;
}

const OPTIONS: readonly string[] = [
  "name",
  "errorPercent",
  "minimumCalls",
  "window",
  "reset",
  "isFailure",
] satisfies (keyof GuardOptions<[]>)[];
const MIN_WINDOW_MS = 100;

/**
 * Puts a function behind a circuit breaker: while most of its calls fail, it is not called. Its
 * failures count as an outage, so an event waits for the function and does not become a dead letter.
 *
 * @example
 * ```ts
 * import { breaker } from "plexus/llm";
 *
 * const lookUp = breaker((city: string) => fetch(`https://weather.example/${city}`));
 * const response = await lookUp("oslo");
 * ```
 */
export function breaker<A extends unknown[], R>(
  run: (...args: A) => R | Promise<R>,
  options: GuardOptions<A> = {},
): Guarded<A, R> {
  const unknown = Object.keys(options).find((option) => !OPTIONS.includes(option));
  if (unknown !== undefined) {
    const text = `breaker() has no option ${unknown}.${didYouMean(unknown, OPTIONS)}`;
    throw invalid(text);
  }
  const { name = run.name || "the function", errorPercent, minimumCalls, isFailure } = options;
  checkNumber("INVALID_CONTRACT", "minimumCalls", minimumCalls, "a whole number, 1 or more");
  checkNumber("INVALID_CONTRACT", "errorPercent", errorPercent, "0 or more");
  const windowMs = toTimerMs(options.window ?? "10s");
  const resetMs = toTimerMs(options.reset ?? "10s");
  if (errorPercent !== undefined && errorPercent >= 100) {
    throw invalid(
      "errorPercent must be less than 100, because the breaker opens only above that share.",
    );
  }
  if (windowMs < MIN_WINDOW_MS) {
    throw invalid(`window must be ${MIN_WINDOW_MS} ms or more.`);
  }
  const own = new Breaker(name, {
    windowMs,
    resetMs,
    ...(errorPercent === undefined ? {} : { errorPercent }),
    ...(minimumCalls === undefined ? {} : { minimumCalls }),
    isNeutral: (error) => error instanceof UncountedError,
  });
  let openedMs = 0;
  const streak = new FailureStreak(minimumCalls ?? MINIMUM_CALLS, windowMs);
  own.onChange((state) => {
    if (state === "open") openedMs = performance.now();
  });
  const guarded = async (...args: A): Promise<R> => {
    if (own.refuses) {
      const retryAfterMs = Math.max(0, Math.ceil(openedMs + resetMs - performance.now()));
      const text = `${name} is not called: its breaker is ${own.state}, as too many calls have failed.`;
      throw new MeshError("BREAKER_OPEN", text, { details: { retryAfterMs } });
    }
    const isTrial = own.state === "half-open";
    const startedMs = performance.now();
    try {
      const result = await own.run(async () => {
        try {
          return await run(...args);
        } catch (error) {
          // The service has answered, so opossum must see a success, which also ends a trial.
          if (isFailure === undefined && isBadRequest(error)) return new UncountedError(error);
          throw isFailure === undefined || isFailure(error, ...args)
            ? error
            : new UncountedError(error);
        }
      });
      if (result instanceof UncountedError) throw result;
      streak.answered(performance.now());
      return result;
    } catch (error) {
      if (error instanceof UncountedError) {
        streak.answered(performance.now());
        throw error.error;
      }
      const isLone = streak.isEmpty && own.state === "closed";
      if (streak.failed(startedMs, performance.now()) && own.state === "closed") own.open();
      const kind = isLone ? "lone-failure" : "down";
      declareOutage(error, { text: `${name} is failing`, kind: isTrial ? "trial" : kind });
      throw error;
    }
  };
  return Object.defineProperties(guarded, {
    state: { get: () => own.state },
    [Symbol.dispose]: { value: () => own.dispose() },
  }) as Guarded<A, R>;
}

/** Wraps an error that the breaker must not count as a failure. */
class UncountedError {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}
