import * as fc from "fast-check";
import { expect, test } from "vitest";
import { CIRCUIT, Circuit } from "./circuit.ts";

const half = (): number => 0.5;

/** Notes calls that begin and end at the same moment, one a millisecond. */
function feed(circuit: Circuit, outcomes: string, fromMs = 0): number {
  let now = fromMs;
  for (const outcome of outcomes) circuit.note(outcome === "x", now, now++);
  return now;
}

test("three failures at once open it, three successes in a row close it", () => {
  const circuit = new Circuit(half);
  const now = feed(circuit, "xx");
  expect(circuit.open).toBe(false);
  feed(circuit, "x", now);
  expect(circuit.open).toBe(true);
  feed(circuit, "..x..", now + 1);
  expect(circuit.open).toBe(true);
  feed(circuit, "...", now + 10);
  expect(circuit.open).toBe(false);
});

test("what fails half the time is left alone, what fails one time in ten is not", () => {
  const halves = new Circuit(half);
  feed(halves, "x.x.x.");
  expect(halves.open).toBe(true);
  const tenths = new Circuit(half);
  feed(tenths, "x.........".repeat(100));
  expect(tenths.open).toBe(false);
});

test("calls that began before it opened, or closed, say nothing about what is now", () => {
  const circuit = new Circuit(half);
  feed(circuit, "xxx", 100);
  for (let n = 0; n < 10; n++) circuit.note(false, 50, 200 + n);
  expect(circuit.open).toBe(true);
  circuit.close(300);
  for (let n = 0; n < 10; n++) circuit.note(true, 250, 400 + n);
  expect(circuit.open).toBe(false);
});

test("it may be forgotten once its failures lie behind it, and not before", () => {
  const circuit = new Circuit(half);
  feed(circuit, "x...");
  expect(circuit.sound).toBe(false);
  feed(circuit, ".".repeat(100), 10);
  expect(circuit.sound).toBe(true);
  feed(circuit, "xxxxxxxxx", 200);
  expect([circuit.open, circuit.sound]).toStrictEqual([true, false]);
});

test("where it takes time, a moment of failures does not open it", () => {
  const circuit = new Circuit(half, { ...CIRCUIT, forMs: 200 });
  let now = feed(circuit, "x".repeat(100));
  now = feed(circuit, ".".repeat(50), now);
  expect(circuit.open).toBe(false);
  feed(circuit, "x".repeat(300), now);
  expect(circuit.open).toBe(true);
});

test("where a failed trial cannot be made good, one call in ten is one at most", () => {
  const circuit = new Circuit(half);
  feed(circuit, "xxx");
  const trials = Array.from({ length: 100 }, (_, n) => circuit.tryNow(10_000 * (n + 1), true));
  expect(trials.filter(Boolean)).toHaveLength(10);
});

test("a trial that has hung and cannot be made good is followed by four times as long without one, ten seconds at most", () => {
  for (const [tookMs, restMs] of [
    [1_000, 4_000],
    [30_000, 10_000],
  ] as const) {
    const circuit = new Circuit(half);
    let now = feed(circuit, "xxx") + 1_000;
    while (!circuit.tryNow(now, true)) now++;
    const endedMs = now + tookMs;
    circuit.note(true, now, endedMs);
    now = endedMs;
    while (!circuit.tryNow(now, true)) now++;
    expect(now - endedMs).toBeGreaterThanOrEqual(restMs);
    expect(now - endedMs).toBeLessThan(restMs + 20);
  }
});

test("who knows better opens and closes it", () => {
  const circuit = new Circuit(half);
  circuit.trip(0);
  expect([circuit.open, circuit.tryNow(100), circuit.tryNow(1_000)]).toStrictEqual([
    true,
    false,
    true,
  ]);
  circuit.close(1_001);
  expect([circuit.open, circuit.tryNow(5_000)]).toStrictEqual([false, false]);
});

test("trials come one at a time, with growing pauses of two seconds at most", () => {
  const circuit = new Circuit(half);
  feed(circuit, "xxx");
  const trials: number[] = [];
  for (let now = 3; now < 20_000; now++) {
    if (!circuit.tryNow(now)) continue;
    trials.push(now);
    circuit.note(true, now, now);
  }
  const pauses = trials.slice(1).map((at, n) => at - trials[n]!);
  expect(pauses.slice(0, 4)).toStrictEqual([438, 875, 1_750, 1_750]);
  expect(Math.max(...pauses)).toBeLessThanOrEqual(CIRCUIT.maxMs);
});

test("whatever has happened before: what works again is back in use within one pause", async () => {
  const history = fc.array(fc.record({ failed: fc.boolean(), afterMs: fc.nat(3_000) }));
  await fc.assert(
    fc.property(
      history,
      fc.iterator(fc.double({ min: 0, max: 0.999 }), { minLength: Infinity }),
      (calls, draws) => {
        const circuit = new Circuit(() => draws.next().value!);
        let now = 0;
        for (const { failed, afterMs } of calls) {
          now += afterMs;
          if (!circuit.open || circuit.tryNow(now)) circuit.note(failed, now, now);
        }
        const recoveredMs = now;
        while (circuit.open) {
          now += 10;
          if (circuit.tryNow(now)) circuit.note(false, now, now);
        }
        expect(now - recoveredMs).toBeLessThanOrEqual(CIRCUIT.maxMs + 40);
      },
    ),
  );
});
