import { AsyncLocalStorage } from "node:async_hooks";
import { currentWork } from "./work.ts";

/**
 * How long a call, a tool or a model may be silent if no timeout is set, in ms. The other defaults for slow answers are multiples of
 * it, so that tests can scale them down together.
 */
export const silence = { ms: 30_000 };

/** The interval at which running work reports that it is still alive, in ms. */
export function renewalMs(): number {
  return silence.ms / 30;
}

/** A caller that waits under a default timeout. */
export interface Waiter {
  /** Restarts the default timeout, because the awaited work is still running. A timeout that the user has set is not extended. */
  renew(): void;
}

/** Holds the callers that wait for the running code, in the async context. Created when first needed. */
let waiters: AsyncLocalStorage<Waiter> | undefined;

/** Returns the waiters of the running code other than its handler: the enclosing tools, and the callers that wait for its run. */
export function enclosingWaiter(): Waiter | undefined {
  return waiters?.getStore() ?? currentWork().step;
}

/** True inside a tool that times out if it stays silent. */
export function inAwaitedTool(): boolean {
  return waiters?.getStore() !== undefined;
}

/** Returns a waiter that renews the default timeouts of the running handler and its tools. */
export function runningWaiters(): Waiter {
  const [handler, tools] = [currentWork().request, enclosingWaiter()];
  return {
    renew() {
      handler?.renew();
      tools?.renew();
    },
  };
}

/** Runs `work` so that its progress restarts the default timeouts of `waiter` and of the callers that wait further out. */
export function awaitedBy<T>(waiter: Waiter, work: () => T): T {
  const outer = enclosingWaiter();
  const renew = (): void => {
    waiter.renew();
    outer?.renew();
  };
  return (waiters ??= new AsyncLocalStorage()).run({ renew }, work);
}

/**
 * Renews the default timeouts of the running handler and its tools until the returned function is called. It is for a wait that ends by
 * limits of its own, such as a call of a model.
 */
export function keepWaiting(unless: () => boolean = () => false): () => void {
  if ((currentWork().request ?? enclosingWaiter()) === undefined) return () => undefined;
  const waiting = runningWaiters();
  const renew = (): void => {
    if (!unless()) waiting.renew();
  };
  renew();
  const timer = setInterval(renew, renewalMs()).unref();
  return () => clearInterval(timer);
}
