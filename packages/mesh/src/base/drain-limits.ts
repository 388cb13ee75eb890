import { toTimerMs, type Duration } from "@plexus/core";
import { nowMs } from "./clock.ts";

/** How long a drain waits for running work, in ms from the start of the drain. */
export interface DrainLimits {
  /** The limit for a running handler or workflow node. */
  readonly workMs: number;
  /** The limit for work inside a recorded effect, such as a model call. Applies only if a broker is reachable. At least `workMs`. */
  readonly effectsMs: number;
}

/** Tests lower them. */
export const DEFAULT_LIMITS: DrainLimits = { workMs: 30_000, effectsMs: 5 * 60_000 };

/** How long a drain or a flow key waits for a canceled handler to end. Tests lower it. */
export const keyHold = { ms: 10_000 };

/** Converts a host's `drainTimeout` option to limits. An explicit timeout applies to both limits. */
export function drainLimits(drainTimeout: Duration | undefined): DrainLimits {
  if (drainTimeout === undefined) return DEFAULT_LIMITS;
  const ms = toTimerMs(drainTimeout);
  return { workMs: ms, effectsMs: ms };
}

const ASK_AGAIN_MS = 1_000;

/**
 * Pings the broker during the first `ms` of a drain. Returns a function that says whether the broker has answered. A draining process that
 * reaches no broker should not wait minutes for results that it cannot record.
 */
export function watchForBroker(link: { settle(): Promise<boolean> }, ms: number): () => boolean {
  const untilMs = nowMs() + ms;
  let reached = false;
  const ask = async (): Promise<void> => {
    reached = await link.settle().catch(() => false);
    if (!reached && nowMs() < untilMs) setTimeout(() => void ask(), ASK_AGAIN_MS).unref();
  };
  void ask();
  return () => reached;
}
