import { MeshError } from "@plexus/core";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Backlog, type NextMessage } from "./backlog.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** A reader that has got to 3 of 10, and whose replica has nothing more. */
function stuck(answer: NextMessage, replicated = true) {
  const [taken, next] = [vi.fn<() => void>(), vi.fn<NextMessage>(answer)];
  const backlog = new Backlog(taken, next);
  backlog.begin({ last: 10, replicated });
  backlog.passed(3, 0);
  return { backlog, taken, next };
}

test("the leader is not asked about a stream without replicas", () => {
  const { taken, next } = stuck(async () => 4, false);
  expect([taken.mock.calls.length, next.mock.calls.length]).toEqual([1, 0]);
});

test.each([
  ["deleted", undefined],
  ["deleted, and a new one is stored", 11],
])("the wait ends when the awaited message is %s", async (_, instead) => {
  const { taken, next } = stuck(async () => 4);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(taken).not.toHaveBeenCalled();
  next.mockResolvedValue(instead);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(taken).toHaveBeenCalledTimes(1);
});

test("a failed question is repeated, and a refused one is not", async () => {
  const { taken, next } = stuck(() => Promise.reject(new MeshError("TIMEOUT", "No leader.")));
  await vi.advanceTimersByTimeAsync(5_000);
  expect(taken).not.toHaveBeenCalled();
  next.mockRejectedValue(new MeshError("UNAUTHORIZED", "Not allowed."));
  await vi.advanceTimersByTimeAsync(5_000);
  expect(taken).toHaveBeenCalledTimes(1);
});

test("a reader that moves during a question causes one more, at once", async () => {
  const { backlog, taken, next } = stuck(async () => 4);
  next.mockResolvedValue(undefined);
  for (const sequence of [4, 5, 6]) backlog.passed(sequence, 0);
  await vi.advanceTimersByTimeAsync(1);
  expect([taken.mock.calls.length, next.mock.calls.length]).toEqual([1, 2]);
});

test("a closed reader asks and tells nothing more", async () => {
  const { backlog, taken, next } = stuck(async () => undefined);
  backlog.close();
  await vi.advanceTimersByTimeAsync(5_000);
  expect([taken.mock.calls.length, next.mock.calls.length]).toEqual([0, 1]);
});
