import { beforeEach, afterEach, expect, test, vi } from "vitest";
import { retrying } from "./retrying.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Retries work that fails four times. Returns the outcome, and the time of each attempt. */
async function run(rules: Parameters<typeof retrying>[1]) {
  const start = Date.now();
  const times: number[] = [];
  const work = async () => {
    if (times.push(Date.now() - start) < 5) throw new Error(`failure ${times.length}`);
    return "done";
  };
  const outcome = retrying(work, rules).catch((error: Error) => error.message);
  await vi.runAllTimersAsync();
  return [await outcome, times];
}

test("work is retried after each pause until it succeeds", async () => {
  expect(await run({ pause: { firstMs: 10, maxMs: 30 } })).toEqual(["done", [0, 10, 30, 60, 90]]);
});

test("each limit ends the retries with the last error", async () => {
  expect(await run({ pause: 10, when: () => false })).toEqual(["failure 1", [0]]);
  expect(await run({ pause: 10, attempts: 2 })).toEqual(["failure 2", [0, 10]]);
  expect(await run({ pause: 10, forMs: 15 })).toEqual(["failure 3", [0, 10, 20]]);
});

test("a signal ends the pause with its reason", async () => {
  const stop = new AbortController();
  const onRetry = () => stop.abort(new Error("stopped"));
  expect(await run({ pause: 10, signal: stop.signal, onRetry })).toEqual(["stopped", [0]]);
});
