import { MAX_TIMER_MS } from "./duration.ts";

/** Calls `act` once when a signal fires, or at once if it has fired already. Returns a function that stops listening. */
export function onAbort(signal: AbortSignal | undefined, act: () => void): () => void {
  if (signal === undefined) return () => undefined;
  if (signal.aborted) act();
  else signal.addEventListener("abort", act, { once: true });
  return () => signal.removeEventListener("abort", act);
}

/**
 * Waits for work that takes no signal itself. If the signal fires first, or makes the work fail, it rejects with the signal's
 * reason. The work continues, and its result is dropped.
 */
export async function raceSignal<T>(
  work: T | Promise<T>,
  signal: AbortSignal | undefined,
): Promise<T> {
  if (signal === undefined) return work;
  const { promise: fired, reject } = Promise.withResolvers<never>();
  const stop = onAbort(signal, () => reject(signal.reason as Error));
  try {
    return await Promise.race([fired, work]);
  } catch (error) {
    throw signal.aborted ? signal.reason : error;
  } finally {
    stop();
  }
}

/** Waits at most `ms` for the work to succeed or fail. Resolves to false if the work is still running then. */
export function settledWithin(work: Promise<unknown>, ms: number): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, Math.min(ms, MAX_TIMER_MS), false);
    const end = (): void => {
      clearTimeout(timer);
      resolve(true);
    };
    work.then(end, end);
  });
}

/** Waits for a number of milliseconds. If the signal fires first, it rejects with its reason. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(
      () => {
        stop();
        resolve();
      },
      Math.min(ms, MAX_TIMER_MS),
    );
    const stop = onAbort(signal, () => {
      clearTimeout(timer);
      reject(signal!.reason as Error);
    });
  });
}
