import { expect, it } from "vitest";
import { PartQueue } from "./part-queue.ts";

/** Queues so many transient parts of 16 kB with one id, and returns the numbers of those that come out. */
function passed(count: number): number[] {
  const progress = { call: "c", slot: "transient data-delta doc", value: "x".repeat(16_000) };
  const queue = new PartQueue<{ number: number; progress: typeof progress }>();
  for (let number = 0; number < count; number++) queue.add({ number, progress });
  return Array.from(queue.take(), ({ number }) => number);
}

it("keeps each transient part of one id while it has room", () => {
  expect(passed(250)).toEqual(Array.from({ length: 250 }, (_, at) => at));
});

it("keeps the last value of a part whose updates would overflow it", () => {
  expect(passed(1_000).at(-1)).toBe(999);
});
