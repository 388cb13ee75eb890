import { expect, test } from "vitest";
import { FailureStreak } from "./failure-streak.ts";

/** Fails three calls, and returns whether each has opened the breaker. */
const fail = (streak: FailureStreak, everyMs: number, takesMs: number) =>
  [0, 1, 2].map((n) => streak.failed(n * everyMs, n * everyMs + takesMs));

test("slow failures add up, although they outlast the window", () => {
  expect(fail(new FailureStreak(3, 10_000), 31_000, 30_000)).toEqual([false, false, true]);
});

test("rare failures do not add up", () => {
  expect(fail(new FailureStreak(3, 10_000), 6_000, 10)).not.toContain(true);
});

test("an answer within the window leaves the decision to the share of failures", () => {
  const streak = new FailureStreak(3, 10_000);
  streak.answered(0);
  expect(fail(streak, 10, 10)).not.toContain(true);
});
