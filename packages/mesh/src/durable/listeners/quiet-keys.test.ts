import { expect, test } from "vitest";
import { QuietKeys } from "./quiet-keys.ts";

const keys = () => new QuietKeys({ quietMs: 10, atMostMs: 25, events: 3 });

test("a key rests until it has been quiet, and at most for the limit since its oldest event", () => {
  const quiet = keys();
  expect(quiet.rests(1, 0, 0, 5)).toBe(true);
  quiet.advance(9);
  expect([quiet.isResting(1, 1), quiet.nextAt]).toEqual([true, 10]);
  quiet.advance(10);
  expect([quiet.isResting(1, 1), quiet.nextAt]).toEqual([false, Infinity]);
  expect([quiet.rests(1, 0, 20, 24), quiet.nextAt]).toEqual([true, 25]);
  expect(quiet.rests(1, 0, 24, 25)).toBe(false);
});

test("a full group ends its key's rest", () => {
  const quiet = keys();
  quiet.rests(1, 0, 0, 0);
  expect([quiet.isResting(1, 2), quiet.isResting(1, 3)]).toEqual([true, false]);
});
