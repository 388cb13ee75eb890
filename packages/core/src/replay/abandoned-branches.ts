const stops = new WeakSet<object>();

/**
 * Marks an error that stops the branches of an execution that has ended, so that it cannot crash the process. A handler can end before it
 * has awaited a branch, as in `Promise.all([ask(ctx), ctx.sleep("1h")])`, and nobody handles that branch's rejection.
 */
export function allowUnhandled(error: Error): void {
  stops.add(error);
  if (!process.listeners("unhandledRejection").includes(ignoreStop))
    process.on("unhandledRejection", ignoreStop);
}

/** Passes any other unhandled rejection back to Node.js. */
function ignoreStop(reason: unknown): void {
  if (isStop(reason) || process.listenerCount("unhandledRejection") > 1) return;
  process.off("unhandledRejection", ignoreStop);
  void Promise.reject(reason);
}

function isStop(reason: unknown): boolean {
  if (reason instanceof AggregateError) return reason.errors.some(isStop); // from Promise.any
  return reason instanceof Error && [reason, reason.cause].some((one) => stops.has(one as object));
}
