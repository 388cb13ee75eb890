import { hash } from "node:crypto";
import { expect, test } from "vitest";
import { HandledRanges } from "./handled-ranges.ts";

const upTo = (last: number) => Array.from({ length: last }, (_, at) => at + 1);
/** About one in `every` sequences, without a pattern. */
const scattered = (last: number, every: number) =>
  upTo(last).filter((one) => hash("md5", String(one), "buffer")[0]! % every === 0);

test.each([
  { open: [], last: 5, handled: [] },
  { open: [2, 3, 6], last: 8, handled: [4, 5, 7, 8] },
  { open: [2, 2, 4], last: 4, handled: [3] },
  { open: [1, 7, 9], last: 3, handled: [2, 3] },
])("with $open open and $last read, $handled are handled", ({ open, last, handled }) => {
  const ranges = HandledRanges.decode(HandledRanges.around(open, last).encode()!);
  expect(upTo(12).filter((one) => ranges.has(one))).toEqual(handled);
});

test("10,000 scattered open events fit, and far more are not cut short", () => {
  expect(HandledRanges.around(scattered(320_000, 32), 320_000).encode()).toBeDefined();
  expect(HandledRanges.around(scattered(320_000, 2), 320_000).encode()).toBeUndefined();
});
