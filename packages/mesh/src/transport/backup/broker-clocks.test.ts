import { expect, test } from "vitest";
import { clockOffsets } from "./broker-clocks.ts";

const reading = (aheadMs: number, thereMs: number, backMs: number) => ({
  sentMs: 100,
  brokerMs: 100 + thereMs + aheadMs,
  receivedMs: 100 + thereMs + backMs,
});

test("equal clocks get one offset, however uneven the round trips are", () => {
  expect(clockOffsets([[reading(7_000, 40, 1)], [reading(7_000, 0, 90)]])).toEqual([7_000, 7_000]);
});

test("a clock that differs gets its own offset, from its quickest answers", () => {
  const ahead = [reading(250, 80, 1), reading(250, 0, 30)];
  expect(clockOffsets([[reading(0, 0, 1)], ahead])).toEqual([0, 250]);
});
