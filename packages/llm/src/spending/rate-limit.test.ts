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
  const ask = (
    count: number,
    output: number,
    actual = output,
    patienceMs = Infinity,
    agent?: string,
  ) => {
    const estimate = { input: 0, output, ...(agent && { agent }) };
    const usage = { inputTokens: 0, outputTokens: actual, cachedTokens: 0 };
    const starts: number[] = [];
    const run = async (call: object) => {
      if (!(await limit.take(call, estimate, patienceMs, new AbortController().signal))) return;
      starts.push(performance.now());
      setTimeout(() => limit.settle(call, usage, true), LATENCY_MS);
    };
    for (let n = 0; n < count; n++) void run({});
    return starts;
  };
  return Object.assign(ask, { limit });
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

test("a burst of calls without maxTokens reserves what the first answers have needed", async () => {
  const starts = (await caller({ tpm: 20_000 }))(200, 4_096, 40, 30_000, "labels");
  await vi.advanceTimersByTimeAsync(LATENCY_MS - 1);
  expect(starts.length).toBeLessThanOrEqual(5);
  await vi.advanceTimersByTimeAsync(30_000);
  expect(starts).toHaveLength(200);
});

test("short answers of one agent do not let the long answers of another exceed the limit", async () => {
  const ask = await caller({ tpm: 20_000 });
  ask(5, 4_096, 10, Infinity, "labels");
  await vi.advanceTimersByTimeAsync(70_000);
  const starts = ask(50, 4_096, 2_000, Infinity, "essays");
  await vi.advanceTimersByTimeAsync(59_000);
  expect(starts.length * 2_000).toBeLessThanOrEqual(22_000);
});

test.each(["is idle", "closes"])("a process that %s gives its unused tokens back", async (end) => {
  const fleet = localFleet();
  const [first, second] = [
    await caller({ tpm: 6_000 }, fleet),
    await caller({ tpm: 6_000 }, fleet),
  ];
  first(1, 12_000, 50);
  await vi.advanceTimersByTimeAsync(100);
  const starts = second(1, 500, 500, 10_000);
  await vi.advanceTimersByTimeAsync(LATENCY_MS - 100);
  expect(starts).toHaveLength(0);
  if (end === "closes") await first.limit.close();
  await vi.advanceTimersByTimeAsync(end === "closes" ? 110 : 500);
  expect(starts).toHaveLength(1);
});

test("a call is refused at once if no running call can give tokens back in time", async () => {
  const ask = await caller({ tpm: 1_000 });
  ask(1, 3_000);
  await vi.advanceTimersByTimeAsync(2 * LATENCY_MS);
  const estimate = { input: 5, output: 5 };
  expect(await ask.limit.take({}, estimate, 30_000, new AbortController().signal)).toBe(false);
});
