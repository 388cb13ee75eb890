import { failureFacts, withFacts } from "../outages/failure-facts.ts";

/**
 * Marks an error that stops the branches of an execution that has ended, so that it cannot crash the process. A handler can end before it
 * has awaited a branch, as in `Promise.all([ask(ctx), ctx.sleep("1h")])`, and nobody handles that branch's rejection.
 */
export function allowUnhandled(error: Error): void {
  withFacts(error, { stopsBranches: true });
  if (!process.listeners("unhandledRejection").includes(ignoreStop))
    process.on("unhandledRejection", ignoreStop);
}

const REFUSALS_AT_ONCE = 1_000;

/**
 * Throws the error with which an ended execution refuses its `count`th effect. Now and then it pauses first, each time for longer, because
 * a branch that retries every error would block the event loop.
 */
export function paced(error: unknown, count: number): Promise<never> {
  if (count % REFUSALS_AT_ONCE !== 0) throw error;
  return new Promise((_, reject) => void setTimeout(() => reject(error), count / 10).unref());
}

/** Passes any other unhandled rejection back to Node.js. */
function ignoreStop(reason: unknown): void {
  if (isStop(reason) || process.listenerCount("unhandledRejection") > 1) return;
  process.off("unhandledRejection", ignoreStop);
  void Promise.reject(reason);
}

function isStop(reason: unknown): boolean {
  if (reason instanceof AggregateError) return reason.errors.some(isStop); // from Promise.any
  return (
    reason instanceof Error && [reason, reason.cause].some((one) => failureFacts(one).stopsBranches)
  );
}
