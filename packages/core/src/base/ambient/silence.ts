import type { Work } from "./work.ts";

/**
 * How long a call, a tool or a model may be silent if no timeout is set, in ms. The other defaults for slow answers are multiples of
 * it, so that tests can scale them down together.
 */
export const silence = { ms: 30_000 };

/** The interval at which running work reports that it is still alive, in ms. */
export function renewalMs(): number {
  return silence.ms / 30;
}

/**
 * Restarts the default timeouts of the work's handler, its tools and the callers of its run,
 * because what it awaits is still running. A timeout that the user has set is not extended.
 */
export function renewTimeouts(work: Work): void {
  const { request, step, timeouts } = work;
  if (request) work.run(() => request.renew()); // a task notes which of its effects has waited
  step?.renew();
  for (const one of timeouts) if (one.silentMs !== undefined) one.restart(one.silentMs);
}

/** True inside a tool that times out if it stays silent. */
export function inAwaitedTool({ timeouts }: Work): boolean {
  return timeouts.some((one) => one.silentMs !== undefined);
}

/**
 * Renews the default timeouts of the running handler and its tools until the returned function is called. It is for a wait that ends by
 * limits of its own, such as a call of a model.
 */
export function keepWaiting(work: Work, unless: () => boolean = () => false): () => void {
  if (!work.request && !work.step && !inAwaitedTool(work)) return () => undefined;
  const renew = (): void => {
    if (!unless()) renewTimeouts(work);
  };
  renew();
  const timer = setInterval(renew, renewalMs()).unref();
  return () => clearInterval(timer);
}
