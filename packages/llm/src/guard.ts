import {
  didYouMean,
  isBadRequest,
  isMeshError,
  isUnclear,
  toTimerMs,
  withFacts,
  currentWork,
  type Duration,
  type Work,
} from "@plexus/core";
import { checkNumber } from "./base/check-number.ts";
import type { Fleet } from "./base/fleet.ts";
import { invalid } from "./base/invalid.ts";
import { interception } from "./call-interceptor.ts";
import { Breaker, MINIMUM_CALLS, type BreakerState } from "./resilience/breaker.ts";
import { FailureStreak } from "./resilience/failure-streak.ts";
import { checkingLane } from "./services/caller.ts";
import { SharedService } from "./services/shared-service.ts";
import { sharingOf } from "./services/sharing-options.ts";

/** When a {@link breaker} opens, and for how long. */
export interface GuardOptions<A extends unknown[]> {
  /** The name of the service in error messages, and in a `fleet`. Default: the function's own name. */
  readonly name?: string;
  /**
   * A mesh. All its processes that use this `name` share one breaker, one limit, and the pause
   * that a 429 asks for. Default: the breaker belongs to this process.
   */
  readonly fleet?: Fleet;
  /**
   * The most calls in a period, which are spaced evenly. A call waits for a few seconds, and
   * otherwise rejects with `RATE_LIMITED`, which postpones its work. Default: no limit.
   */
  readonly limit?: { readonly requests: number; readonly per: Duration };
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
   * With `fleet` or `limit`, a cancellation and all of HTTP 4xx but 401, 407 and 408 do not count.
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
  "fleet",
  "limit",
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
 * const lookUp = breaker(async (city: string) => {
 *   const response = await fetch(`https://weather.example/${city}`);
 *   if (!response.ok) throw new Error("The weather service has refused.", { cause: response });
 *   return response.json();
 * });
 * const weather = await lookUp("oslo");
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
  const sharing = sharingOf(options);
  const own = new Breaker(name, {
    windowMs,
    resetMs,
    ...(errorPercent === undefined ? {} : { errorPercent }),
    ...(minimumCalls === undefined ? {} : { minimumCalls }),
    isNeutral: (error) => error instanceof UncountedError,
  });
  // A program that `plexus replay` tries must not change the limit of the running ones.
  const apart = interception.current && { fleet: interception.current.fleet };
  const service = sharing && new SharedService(name, own, { ...sharing, ...apart });
  const streak = new FailureStreak(minimumCalls ?? MINIMUM_CALLS, windowMs);
  own.onChange((state) => {
    if (state === "closed") streak.answered(performance.now());
  });
  /** Returns the error with which the service has answered, and throws the others. */
  const sorted = (error: unknown, args: A, work: Work): UncountedError => {
    const isLimited = service?.heed(error, work);
    if (isFailure) throw isFailure(error, ...args) ? error : new UncountedError(error);
    // opossum must see a success, which also ends a trial.
    if (isLimited || isBadRequest(error, service ? "any 4xx" : "content"))
      return new UncountedError(error);
    throw service && (isCancellation(error) || args.some(hasLeft))
      ? new UncountedError(error)
      : error;
  };
  const reopen = (): void => {
    if (own.state === "half-open") own.open();
  };
  const close = (): void => {
    if (own.state !== "closed") own.close();
  };
  const guarded = async (...args: A): Promise<R> => {
    const work = currentWork();
    const isAdmitted = service ? await service.admit() : true;
    if (!isAdmitted || own.refuses)
      throw service?.postpone(own.refusal(), checkingLane(work)) ?? own.refusal();
    const isTrial = own.state === "half-open";
    const startedMs = performance.now();
    // Nothing can end a call that hangs, so the breaker opens again and allows another trial.
    const overdue = isTrial ? setTimeout(reopen, resetMs).unref() : undefined;
    try {
      const result = await own.run(async () => {
        try {
          return await run(...args);
        } catch (error) {
          return sorted(error, args, work);
        }
      });
      if (isTrial) close(); // a slow trial may end after the breaker has opened again
      if (result instanceof UncountedError) throw result;
      service?.answered(result, work);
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
      const text = `${name} is failing`;
      withFacts(error, { outage: { text, kind: isTrial ? "trial" : kind, service: service?.id } });
      throw error;
    } finally {
      clearTimeout(overdue);
    }
  };
  const dispose = (): void => {
    service?.dispose();
    own.dispose();
  };
  return Object.defineProperties(guarded, {
    state: { get: () => own.state },
    [Symbol.dispose]: { value: dispose },
  }) as Guarded<A, R>;
}

/** True if the work was canceled. Any other abort may be a timeout, which counts. */
function isCancellation(error: unknown): boolean {
  return [error, (error as Error | undefined)?.cause].some((one) => isMeshError(one, "CANCELED"));
}

/** True for an argument that is or has the signal of a caller who has left before any timeout. */
function hasLeft(argument: unknown): boolean {
  const signal = argument instanceof AbortSignal ? argument : (argument as Request | null)?.signal;
  if (!(signal instanceof AbortSignal && signal.aborted)) return false;
  const reason: unknown = signal.reason;
  return isMeshError(reason) ? reason.code === "CANCELED" : !isUnclear(reason);
}

/** Wraps an error that the breaker must not count as a failure. */
class UncountedError {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}
