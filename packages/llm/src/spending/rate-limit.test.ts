import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { localFleet } from "../base/local-fleet.ts";
import { RateLimit } from "./rate-limit.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const LATENCY_MS = 5_000;

/** One process's limiter. Its function queues calls, and returns the growing list of their starts. */
async function caller(limits: { rpm?: number; tpm: number }, fleet = localFleet()) {
  const limit = new RateLimit(fleet.bucket("rates"), "model", limits);
  await limit.open();
  return (count: number, estimated: number, actual = estimated, patienceMs = Infinity) => {
    const starts: number[] = [];
    const run = async (call: object) => {
      if (!(await limit.take(call, estimated, patienceMs, new AbortController().signal))) return;
      starts.push(performance.now());
      setTimeout(() => limit.correct(call, estimated, actual), LATENCY_MS);
    };
    for (let n = 0; n < count; n++) void run({});
    return starts;
  };
}

test.each([
  [{ tpm: 60_000 }, 1_000],
  [{ tpm: 60_000 }, 3_000],
  [{ tpm: 60_000, rpm: 30_000 }, 1_000],
])("two processes keep %j in every minute, with estimates of %i", async (limits, estimated) => {
  const fleet = localFleet();
  const callers = [await caller(limits, fleet), await caller(limits, fleet)];
  const lists = callers.map((ask) => ask(500, estimated, 1_000));
  await vi.advanceTimersByTimeAsync(300_000);
  const starts = lists.flat();
  const minutes = starts.map((from) => starts.filter((at) => at >= from && at < from + 60_000));
  expect(1_000 * Math.max(...minutes.map(({ length }) => length))).toBeLessThanOrEqual(61_200);
  // A call holds its tokens for a minute, and the rest of its estimate while it runs.
  const tokenMs = 1_000 * 60_000 + (estimated - 1_000) * LATENCY_MS;
  expect(starts.length).toBeGreaterThanOrEqual((0.95 * limits.tpm * 300_000) / tokenMs);
});

test("calls with high estimates run side by side, and reuse the tokens that others have left", async () => {
  const starts = (await caller({ tpm: 30_000 }))(20, 4_200, 300, 30_000);
  await vi.advanceTimersByTimeAsync(4 * LATENCY_MS);
  expect(starts).toHaveLength(20);
});

test("a call that is larger than the limit starts, and an impatient one behind it is refused", async () => {
  const ask = await caller({ tpm: 1_000 });
  const [large, impatient, patient] = [ask(1, 2_000), ask(1, 10, 10, 30_000), ask(1, 10)];
  await vi.advanceTimersByTimeAsync(130_000);
  expect([large.length, impatient.length, patient.length]).toEqual([1, 0, 1]);
});
