import { expect, test } from "vitest";
import { outlookOf, withAdvice, type StoredStream } from "./outlook.ts";
import { HOUR_MS } from "./units.ts";

const DAY = 24 * HOUR_MS;
const GIB = 2 ** 30;

/** A stream that has gained 1 GiB on each of two days, and keeps a week. */
const stream = (more: Partial<StoredStream> = {}): StoredStream => ({
  name: "orders",
  bytes: 2 * GIB,
  bytesPerMs: GIB / DAY,
  oldestMs: 2 * DAY,
  keepMs: 7 * DAY,
  maxBytes: Infinity,
  ...more,
});

function outlook(limitGib: number, streams: StoredStream[], ageMs = 30 * DAY) {
  const share = streams.reduce((sum, { bytes }) => sum + bytes, 0) / (limitGib * GIB);
  return outlookOf({ title: "The store", setting: "max_file_store", streams, share }, ageMs);
}

test.each([
  [20, {}, "fine", "levels off at about 7 GiB"],
  [6, {}, "filling", "full in about 4d"],
  [6, { maxBytes: 4 * GIB }, "fine", "levels off at about 4 GiB"],
  [20, { keepMs: Infinity }, "fine", "full in about 18d"],
  [3, { keepMs: 2 * DAY }, "fine", "levels off at about 2048 MiB"],
  [2.5, { bytesPerMs: 0 }, "filling", "80 % of its room"],
  [2, {}, "full", "full or nearly so"],
  [Infinity, { keepMs: Infinity }, "fine", "to about 367 GiB in a year"],
  [Infinity, {}, "fine", "its limit is unknown"],
])("%d GiB for a stream with %o is %s: %s", (limit, more, state, words) => {
  expect(outlook(limit, [stream(more)])).toMatchObject({
    state,
    detail: expect.stringContaining(words),
  });
});

test("a store fills before an old import expires, although it would level off below its limit", () => {
  const imported = stream({ name: "import", bytes: 6 * GIB, bytesPerMs: 0, keepMs: 30 * DAY });
  expect(outlook(12, [stream(), imported]).detail).toMatch(
    /full in about 4d.*: import 6 GiB, orders/,
  );
});

test("a young mesh gets a forecast, and no warning for it", () => {
  expect(outlook(6, [stream()], 20_000)).toEqual({
    state: "fine",
    detail: expect.stringMatching(/its first 20s .* full in/),
  });
});

test("a full cluster is told to raise its limit before it prunes", () => {
  const store = { title: "The store", setting: "max_file_store", streams: [stream()], share: 1 };
  const prune = { command: "plexus prune --topics 1d", effect: "It frees half." };
  const advice = (losesLeaders: boolean) =>
    withAdvice(outlookOf(store, DAY), { ...store, losesLeaders }, { prune, kept: [] }).advice;
  expect(advice(true)).toMatch(/^A cluster cannot.* It frees half\.$/);
  expect(advice(false)).not.toContain("cluster");
});
