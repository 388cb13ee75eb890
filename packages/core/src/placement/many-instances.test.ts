import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Nearness, type Located } from "./nearness.ts";
import { PLACEMENTS, createPlacement } from "./placement.ts";
import { buildRing } from "./ring.ts";

const instance = (n: number, weight = 1): Located => ({
  id: `i${n}`,
  weight,
  outstanding: 0,
  others: 0,
  ewmaMs: 0,
  concurrency: 8,
  place: { zone: `z${n % 3}` },
});

/** Light instances, for a small ring, that count how often they are read. */
function watched(count: number): { all: Located[]; reads: { count: number } } {
  const reads = { count: 0 };
  const counting: ProxyHandler<Located> = {
    get: (target, name) => (reads.count++, target[name as keyof Located]),
  };
  const make = (n: number): Located => new Proxy(instance(n, (1 + (n % 3)) / 80), counting);
  return { all: Array.from({ length: count }, (_, n) => make(n)), reads };
}

test.each(PLACEMENTS)(
  "%s reads few of 10,000 instances for a call, also a repeated one",
  (name) => {
    const { all, reads } = watched(10_000);
    const placement = createPlacement(name);
    placement.pick(all, "first", Math.random);
    reads.count = 0;
    for (let call = 0; call < 400; call++) {
      const picked = placement.pick(all, "hot", Math.random);
      expect(placement.pick(all, "hot", Math.random, new Set([picked])) === picked).toBe(false);
      picked.outstanding++;
    }
    expect(reads.count / 800).toBeLessThan(250);
  },
);

test("nearness reads few of 10,000 instances for a call", () => {
  const { all, reads } = watched(10_000);
  const [nearness, placement] = [new Nearness({ zone: "z1" }), createPlacement("peakEwma")];
  nearness.pick(all, placement, Math.random, 0);
  reads.count = 0;
  for (let call = 0; call < 1_000; call++) nearness.pick(all, placement, Math.random, call);
  expect(reads.count / 1_000).toBeLessThan(20);
});

test.each(PLACEMENTS)("%s finds the one instance that has not had the call", (name) => {
  const all = Array.from({ length: 50 }, (_, n) => instance(n, 0.1));
  all[7]!.outstanding = 100;
  const skip = new Set(all.toSpliced(7, 1));
  expect(createPlacement(name).pick(all, "key", Math.random, skip)).toBe(all[7]);
});

test("a hot key stays within the bound on many instances, too", () => {
  const all = Array.from({ length: 200 }, (_, n) => instance(n, 0.1));
  const placement = createPlacement("consistentHash");
  for (let call = 0; call < 800; call++) placement.pick(all, "hot", Math.random).outstanding++;
  expect(Math.max(...all.map(({ outstanding }) => outstanding))).toBe(1.25 * 4);
});

test("a ring made from an earlier one is the ring of its members", async () => {
  const members = fc
    .uniqueArray(fc.tuple(fc.nat(8), fc.constantFrom(0.05, 0.1)), { selector: ([n]) => n })
    .map((some) => some.map(([n, weight]) => instance(n, weight)));
  await fc.assert(
    fc.property(members, members, (before, after) => {
      const [derived, built] = [buildRing(after, buildRing(before)), buildRing(after)];
      const orders = (ring: typeof built): string[] =>
        Array.from({ length: 30 }, (_, n) =>
          Array.from(ring.successors(`k${n}`), ({ id }) => id).join(),
        );
      expect(orders(derived)).toStrictEqual(orders(built));
    }),
  );
});
