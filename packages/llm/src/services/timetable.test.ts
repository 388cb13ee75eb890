import { seededRandom } from "@plexus/testing";
import { expect, test } from "vitest";
import { book, toleranceMs, type Claim, type Timetable } from "./timetable.ts";

interface Work {
  readonly lane: string;
  readonly atMs: number;
  readonly kind?: Claim["kind"];
}

/** Runs work on a manual clock. Refused work returns when it was told to, and up to `lateMs` later. */
function run(works: readonly Work[], intervalMs: number, { lateMs = 300, pausedUntilMs = 0 } = {}) {
  const table: Timetable = { freeMs: 0, lanes: new Map() };
  const random = seededRandom(1);
  const open = works.map((work, id) => ({ kind: "new" as Claim["kind"], ...work, id }));
  const sent: { id: number; lane: string; atMs: number; waitedMs: number }[] = [];
  let refusals = 0;
  while (open.length > 0) {
    open.sort((a, b) => a.atMs - b.atMs);
    const work = open.shift()!;
    const { id, lane, kind, atMs: nowMs } = work;
    const claim = { lane, kind, patienceMs: 5_000, returns: kind !== "stays" };
    const moment = { nowMs, fromMs: Math.max(nowMs, pausedUntilMs), intervalMs };
    const { kind: verdict, atMs } = book(table, [claim], moment)[0]!;
    if (verdict === "place") {
      sent.push({ id, lane, atMs, waitedMs: atMs - nowMs });
    } else if (verdict === "ask-again") open.push({ ...work, atMs: Math.max(atMs, nowMs + 50) });
    else {
      refusals++;
      const returnMs = Math.max(atMs, nowMs) + random() * lateMs;
      open.push({ ...work, kind: kind === "stays" ? kind : "returning", atMs: returnMs });
    }
  }
  sent.sort((a, b) => a.atMs - b.atMs);
  for (const { waitedMs } of sent) expect(-waitedMs).toBeLessThanOrEqual(toleranceMs(intervalMs));
  const gaps = sent.slice(1).map(({ atMs }, at) => atMs - sent[at]!.atMs);
  expect(Math.min(...gaps)).toBeGreaterThanOrEqual(intervalMs);
  const endOf = (lane: string) => sent.findLast((one) => one.lane === lane)!.atMs;
  return { sent, refusals, endOf, used: (gaps.length * intervalMs) / gaps.reduce((a, b) => a + b) };
}

const many = <const T>(count: number, one: T): T[] => Array.from({ length: count }, () => one);

test.each([10, 200, 3_000, 60_000])(
  "with places %d ms apart, a backlog uses them all, and each piece is postponed once",
  (intervalMs) => {
    const { used, refusals, sent } = run(many(300, { lane: "a", atMs: 0 }), intervalMs);
    expect(used).toBe(1);
    expect(refusals).toBeLessThan(300);
    expect(Math.max(...sent.map(({ waitedMs }) => waitedMs))).toBeLessThanOrEqual(1_000);
  },
);

test.each([
  [10, "new"],
  [200, "new"],
  [200, "stays"],
  [20_000, "new"],
] as const)(
  "with places %d ms apart, a backlog of %s calls leaves another agent half",
  (ms, kind) => {
    const atMs = 20.3 * ms;
    const works = [
      ...many(ms < 100 ? 600 : 120, { lane: "a", atMs: 0, kind }),
      ...many(40, { lane: "b", atMs }),
    ];
    const { endOf, used } = run(works, ms);
    expect(endOf("b")).toBeLessThan(atMs + 90 * ms + 4_000);
    expect(used).toBeGreaterThan(0.99);
  },
);

test("new work does not overtake its agent's backlog", () => {
  const later = Array.from({ length: 100 }, (_, at) => ({ lane: "a", atMs: 2_000 + 100 * at }));
  const { sent } = run([...many(100, { lane: "a", atMs: 0 }), ...later], 200);
  expect(sent.slice(0, 100).filter(({ id }) => id >= 100).length).toBeLessThanOrEqual(5);
});

test("after a pause the backlog resumes at the limit", () => {
  const { sent, used } = run(many(50, { lane: "a", atMs: 0 }), 200, { pausedUntilMs: 60_000 });
  expect([sent[0]!.atMs, used]).toEqual([60_000, 1]);
});

test("work that always returns too late for its place is sent all the same", () => {
  const { sent, used } = run(many(20, { lane: "a", atMs: 0 }), 60_000, { lateMs: 5_000 });
  expect(sent).toHaveLength(20);
  expect(used).toBeGreaterThan(0.9);
});

test("a backlog that was canceled does not delay later work", () => {
  const table: Timetable = { freeMs: 0, lanes: new Map() };
  const claim: Claim = { lane: "a", kind: "new", patienceMs: 5_000, returns: true };
  const burst = (count: number, nowMs: number) =>
    book(table, many(count, claim), { nowMs, fromMs: nowMs, intervalMs: 200 }).at(-1)!;
  expect(burst(10_000, 0).atMs).toBeGreaterThan(1_900_000);
  expect(burst(10, 5_000)).toEqual({ kind: "refused", atMs: 6_050 });
});

const momentAt = (nowMs: number, intervalMs: number) => ({ nowMs, fromMs: nowMs, intervalMs });

test("a process that leaves last does not free the place after its request", () => {
  const table: Timetable = { freeMs: 0, lanes: new Map() };
  const claim = { lane: "a", kind: "stays", patienceMs: 10_000, returns: false } as const;
  book(table, [claim], momentAt(0, 60_000));
  book(table, [], momentAt(100, 0));
  expect(book(table, [claim], momentAt(4_000, 60_000))).toMatchObject([{ kind: "refused" }]);
});
