import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { localFleet } from "../base/local-fleet.ts";
import { RateLimit } from "./rate-limit.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Lets calls of the same size wait together, and counts those that start within a time. */
async function started(
  limits: { rpm?: number; tpm: number },
  [estimated, actual]: [number, number],
  withinMs: number,
): Promise<number> {
  const limit = new RateLimit(localFleet().bucket("rates"), "model", limits);
  await limit.open();
  let count = 0;
  for (let call = 0; call < 200; call++) {
    void limit.take(estimated, Infinity, new AbortController().signal).then(() => {
      count++;
      return setTimeout(() => limit.correct(estimated, actual), 500);
    });
  }
  await vi.advanceTimersByTimeAsync(withinMs);
  limit.close();
  return count;
}

test.each([{ tpm: 60_000 }, { tpm: 60_000, rpm: 30_000 }])(
  "calls that wait together use a minute's tokens, and at most 2 %% more, with %j",
  async (limits) => {
    const tokens = 1_000 * (await started(limits, [1_000, 1_000], 60_000));
    expect(tokens).toBeGreaterThanOrEqual(59_000);
    expect(tokens).toBeLessThanOrEqual(61_200);
  },
);

test("the next call does not wait for tokens that the last one has not used", async () => {
  expect(await started({ tpm: 30_000 }, [4_000, 100], 8_000)).toBeGreaterThanOrEqual(10);
});
