import { currentWork, sleep as wait } from "@plexus/core";

/**
 * Waits for a number of milliseconds. If the signal fires first, it rejects with the signal's reason, so a handler that is
 * canceled ends with the error that says why. Stored work that sleeps for 100 ms or more,
 * and then sends itself its next tick, does not count as a loop.
 *
 * @example
 * ```ts
 * import { sleep, type Context } from "plexus";
 *
 * async function poll(ready: () => boolean, { signal }: Context): Promise<void> {
 *   while (!ready()) await sleep(500, signal);
 * }
 * ```
 */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await wait(ms, signal);
  // Plexus's own backoffs use the plain timer, because a retry must not make a loop a tick.
  // Only stored work ticks. The sleep of a handler that it calls does not make a tick either.
  const { handler } = currentWork();
  if (handler?.execution) handler.slept(ms);
}
