import { expect, test } from "vitest";
import { findOverlaps, type Run } from "./overlap-audit.ts";

function run(n: number, beganAt: number, at: number, own: Partial<Run> = {}): Run {
  return { customer: "c", n, host: 1, beganAt, end: { is: "aborted", at }, away: [], ...own };
}

test("events in turn, a repeat before the next event and other keys do not overlap", () => {
  const runs = [run(0, 0, 10), run(0, 5, 20), run(1, 20, 30), run(0, 0, 99, { customer: "d" })];
  expect(findOverlaps(runs)).toEqual({ excused: 0, broken: [] });
});

test("an event that runs on, and one that begins again, are told apart", () => {
  expect(findOverlaps([run(0, 0, 30), run(1, 10, 50), run(0, 40, 45, { host: 2 })]).broken).toEqual(
    [
      "c/0 ran on, and ended (aborted) 20 ms after c/1 had begun on the same host",
      "c/0 began again 30 ms after c/1 had begun on another host",
    ],
  );
});

test("only a host that was cut off during the earlier event excuses an overlap", () => {
  const away = [{ from: 5, to: 15 }];
  expect(findOverlaps([run(0, 0, 30, { away }), run(1, 10, 50)]).excused).toBe(1);
  const takenOver = [run(0, 0, 4, { away }), run(0, 12, 30, { host: 2 }), run(1, 16, 50)];
  expect(findOverlaps(takenOver)).toEqual({ excused: 1, broken: [] });
  const stale = [run(0, 8, 10, { host: 2 }), run(1, 11, 50), run(0, 14, 20, { away })];
  expect(findOverlaps(stale).broken).toHaveLength(1);
  expect(findOverlaps([run(0, 0, 30), run(1, 10, 50, { away })]).broken).toHaveLength(1);
  expect(findOverlaps([run(0, 20, 30, { away }), run(1, 25, 50)]).broken).toHaveLength(1);
});
