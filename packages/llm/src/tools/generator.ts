import { setImmediate } from "node:timers/promises";
import { currentWork, renewTimeouts } from "@plexus/core";

/** A generator that never waits for I/O would otherwise block the timers that send its progress and end its call. */
const BREATHE_MS = 10;

/**
 * Runs a tool's generator to its end, and reports each value as progress. Each value also renews the tool's default timeout.
 * @returns the value that the generator returns, or else the last one that it yields
 */
export async function resultOfGenerator(
  values: Iterator<unknown> | AsyncIterator<unknown>,
  call: { readonly signal: AbortSignal; readonly progress?: (value: unknown) => void },
): Promise<unknown> {
  const work = currentWork();
  let [last, breathedMs]: [unknown, number] = [undefined, performance.now()];
  for (;;) {
    const next = await values.next();
    if (next.done) return next.value === undefined ? last : next.value;
    last = next.value;
    renewTimeouts(work);
    call.progress?.(last);
    if (performance.now() - breathedMs > BREATHE_MS) {
      await setImmediate();
      breathedMs = performance.now();
    }
    if (call.signal.aborted) {
      await values.return?.(); // runs the generator's `finally` blocks
      throw call.signal.reason;
    }
  }
}
