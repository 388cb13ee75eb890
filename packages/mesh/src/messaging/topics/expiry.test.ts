import { expect, test } from "vitest";
import { expiredBetween, mayHaveExpired, type Tally } from "./expiry.ts";

const DAY = 86_400_000;
const before: Tally = {
  at: 0,
  first: 1,
  last: 10,
  floor: 3,
  pending: 7,
  deliveries: 5,
  positions: 3,
  held: [3],
};
const now: Tally = {
  ...before,
  at: 30_000,
  first: 11,
  floor: 11,
  pending: 0,
  deliveries: 9,
  held: [],
};

test("a failing event and those behind it count, however often it was delivered", () => {
  expect(expiredBetween(before, now, 0, DAY)).toBe(8);
});

test("an event that failed long ago may have succeeded since", () => {
  expect(expiredBetween(before, { ...now, at: DAY }, 0, DAY)).toBe(7);
});

test("nothing counts while the open events are stored, or after the broker has lost state", () => {
  expect(mayHaveExpired(before, now)).toBe(true);
  for (const other of [{ first: 3 }, { last: 9 }, { deliveries: 4 }])
    expect(mayHaveExpired(before, { ...now, ...other })).toBe(false);
});
