import { quorum, type Group } from "@plexus/core/pbft";
import { expect, test } from "vitest";
import { sized } from "../../support/size.ts";
import { Schedule } from "./schedule.ts";
import { SABOTAGES, explore, untilDivergence } from "./search.ts";

// A quick part; `npm run chaos -- replicate-sim` runs 100,000.
const COUNT = Number(process.env["PLEXUS_SIM_SCHEDULES"] ?? sized(200, 600));
const SEED = process.env["PLEXUS_SIM_SEED"];

test.runIf(SEED)("replicas survive the schedule of PLEXUS_SIM_SEED", () => {
  expect(new Schedule(Number(SEED)).run()).not.toBe("");
});

test.skipIf(SEED)(
  "correct replicas execute the same, and everything once the network heals",
  { timeout: 3_600_000 },
  () => {
    const { violations, counts } = explore(0, COUNT);
    expect(violations).toEqual([]);
    expect(Object.keys(counts)).toEqual(
      expect.arrayContaining([
        "entered-view",
        "transferred",
        "mutated",
        "replayed",
        "restarted with disk",
        "restarted without disk",
      ]),
    );
  },
);

test.each(SABOTAGES)("the same schedules find a divergence with %s", (_, sabotage) => {
  expect(untilDivergence(sabotage, 0, 600)).toBeDefined();
});

test("a seed repeats its schedule", () => {
  expect(explore(7, 5)).toEqual(explore(7, 5));
  expect(explore(7, 5)).not.toEqual(explore(12, 5));
});

test("in a group of any size, two quorums share a truthful replica, and the correct replicas are a quorum", () => {
  for (let size = 1; size <= 16; size++) {
    for (let faults = 0; 2 * faults < size; faults++) {
      for (const liars of 3 * faults < size ? [0, faults] : [0]) {
        const replicas: readonly string[] = Array.from({ length: size }, String);
        const needed = quorum({ replicas, liars } as Group);
        expect(2 * needed - size).toBeGreaterThan(liars);
        expect(needed).toBeLessThanOrEqual(size - faults);
      }
    }
  }
});
