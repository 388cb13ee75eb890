import { expect, test } from "vitest";
import { WritePace } from "./write-pace.ts";

function paceOf(writeMs: number, networkMs = 0.3): WritePace {
  const pace = new WritePace();
  pace.confirmed(1, networkMs + writeMs);
  pace.stored(writeMs);
  return pace;
}

test("a broker counts as slow before its first write", () => {
  expect([2, 6].map((writes) => new WritePace().pays(writes))).toEqual([false, true]);
});

test("the slower the disk, the fewer writes are worth a batch", () => {
  const sizes = [4, 8, 32, 500];
  const fewest = (pace: WritePace) => sizes.find((writes) => pace.pays(writes));
  expect([4, 0.2, 0.02].map((ms) => fewest(paceOf(ms)))).toEqual([8, 32, undefined]);
});

test("a busy process batches for a fast disk too, although it sees each answer late", () => {
  expect([0.12, 0.01].map((ms) => paceOf(ms, 9).pays(16))).toEqual([true, false]);
});

test("writes do not wait a long round trip to save a few short flushes", () => {
  expect(paceOf(0.2, 30).pays(64)).toBe(false);
});

test("one slow write does not undo the proof that the broker is quick", () => {
  const pace = paceOf(0.02);
  pace.confirmed(1, 900);
  pace.stored(50);
  expect(pace.pays(256)).toBe(false);
});

test("a slow run of writes refutes the speed of duplicates, and a probe follows", () => {
  const pace = new WritePace();
  pace.confirmed(500, 5);
  pace.takeProbe(0);
  expect(pace.pays(100)).toBe(false);
  pace.confirmed(100, 400);
  expect([pace.pays(100), pace.takeProbe(1)]).toEqual([true, 5]);
});

test("probes grow while they prove more, and become rare when they do not", () => {
  const pace = new WritePace();
  pace.confirmed(pace.takeProbe(0), 1);
  expect(pace.takeProbe(1)).toBe(80);
  const slow = paceOf(4);
  let writes = 0;
  for (let ms = 0; ms < 60_000; ms += 10) writes += slow.takeProbe(ms);
  expect(writes).toBeLessThan(60);
});
