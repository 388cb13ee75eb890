import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Position, deletedUnread, type Change } from "./position.ts";

const origin = { stream: "s", subject: "s.*", filtered: false };
const BEGIN: Change = ["begin", { ...origin, epoch: "a", read: 9, readAt: 5, expired: 0 }];
const task = { id: "t", storedAt: 1 };

test("a key is ready while its oldest event has no task, and is forgotten with its last event", () => {
  const position = Position.of([BEGIN, ["add", 7, [1, 2]], ["add", 8, [3]], ["task", 7, task]])!;
  expect([...position.ready]).toEqual([8]);
  position.apply(["end", 7, 1]);
  expect([...position.ready]).toEqual([8, 7]);
  position.apply(["end", 7, 1]);
  expect([[...position.keys.keys()], position.open]).toEqual([[8], 1]);
});

test("a rewind keeps running and earlier events, never skips, and counts once if it is written twice", () => {
  const open: Change[] = [BEGIN, ["add", 7, [5, 6]], ["task", 7, task], ["add", 8, [2, 8]]];
  const position = Position.of([...open, ["rewind", 3, "b"]])!;
  expect([...position.keys.values()].map(({ events }) => events)).toEqual([[5], [2]]);
  expect(position.progress).toMatchObject({ read: 3, epoch: "b" });
  position.apply(["progress", { read: 4 }]);
  position.apply(["rewind", 3, "b"]);
  position.apply(["rewind", 50, "c"]);
  expect(position.progress.read).toBe(4);
});

test("a snapshot folds to the same position, whatever is left of the log before it", async () => {
  const key = fc.nat(4);
  const change: fc.Arbitrary<Change> = fc.oneof(
    fc.tuple(
      fc.constant("add"),
      key,
      fc.nat(2_500).map((length) => Array.from({ length }, (_, n) => n)),
    ),
    fc.tuple(fc.constant("task"), key, fc.constant(task)),
    fc.tuple(fc.constant("end"), key, fc.nat(3)),
    fc.tuple(fc.constant("rewind"), fc.nat(20), fc.string()),
  );
  const holds = fc.property(fc.array(change), (changes) => {
    const position = Position.of([BEGIN, ...changes])!;
    expect(Position.of([...changes, ...position.snapshot()])).toEqual(position);
  });
  await fc.assert(holds, { numRuns: 40 });
});

test("deleted messages count against a filtered subscription only if it is behind", () => {
  const stream = { config: {}, state: { first_seq: 101, last_seq: 200 } };
  const counts = (filtered: boolean) =>
    [105, 200, undefined].map((next) => deletedUnread({ read: 60, filtered }, stream, next));
  expect(counts(false)).toEqual([40, 40, 40]);
  expect(counts(true)).toEqual([40, 0, 0]);
});
