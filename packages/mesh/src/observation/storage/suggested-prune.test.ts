import { expect, test } from "vitest";
import { sampleLayers } from "./layers.ts";
import { suggestPrune, type Prunable } from "./suggested-prune.ts";
import { HOUR_MS } from "./units.ts";

const MIB = 2 ** 20;
type Run = [count: number, bytes: number, hours: number];

/** A stream of runs of equal messages, oldest first. */
async function stream(runs: Run[], more: Partial<Prunable> = {}): Promise<Prunable> {
  const all = runs.flatMap(([length, bytes, hours]) =>
    Array.from({ length }, () => ({ bytes, ageMs: hours * HOUR_MS })),
  );
  const total = all.reduce((sum, { bytes }) => sum + bytes, 0);
  const read = async (sequence: number) => ({ sequence, ...all[sequence - 1]! });
  const layers = await sampleLayers([1, all.length], total, read);
  return { flags: (age) => `--topics ${age}`, layers, isExact: true, leastMs: 120_000, ...more };
}

test.for<[string, Run[], string, number]>([
  ["even traffic", [40, 30, 20, 10].map((hours) => [990, MIB / 4, hours]), "30h", 495],
  [
    "a burst",
    [
      [1, MIB, 900],
      [500, MIB, 5],
    ],
    "5h",
    501,
  ],
  [
    "a few large events",
    [
      [9_000, 100, 90],
      [40, MIB, 8],
      [20, MIB, 4],
    ],
    "8h",
    40,
  ],
])("after %s, the prune frees what it says", async ([, runs, age, mib]) => {
  const { command, effect } = suggestPrune([await stream(runs)], 0)!;
  const [, chosen] = /--topics (\d+)h$/.exec(command)!;
  expect(Number(chosen)).toBeLessThanOrEqual(Number.parseInt(age));
  const freed = runs.filter(([, , hours]) => hours >= Number(chosen));
  const bytes = freed.reduce((sum, [count, each]) => sum + count * each, 0);
  expect(bytes / MIB).toBeGreaterThanOrEqual(mib);
  const said = Number(/frees about (\d+) MiB now/.exec(effect)![1]);
  expect(Math.abs(said / (bytes / MIB) - 1)).toBeLessThan(0.1);
  expect(effect).toContain("No age stays shortened");
});

test("no age is below dedupe, and the advice says when the rest can go", async () => {
  const young = await stream(
    [
      [10, MIB, 100],
      [90, MIB, 20],
    ],
    { leastMs: 84 * HOUR_MS },
  );
  expect(suggestPrune([young], 0)).toEqual({
    command: "plexus prune --topics 4d",
    effect: expect.stringMatching(/about \d+ MiB now.*ask again in 4d for 4\d MiB more/),
  });
});

test("a prune that frees next to nothing is suggested only for later, and shortens no age", async () => {
  const burst = await stream([
    [1, 1_000, 9],
    [50, MIB, 0],
  ]);
  const more = { flags: (age: string) => `--results ${age}`, replacesMs: 24 * HOUR_MS };
  const results = await stream([[9, MIB, 0]], more);
  expect(suggestPrune([burst, results], 0, MIB)).toEqual({
    command: "plexus prune --topics 120s",
    effect: expect.stringMatching(/^No safe prune frees room now.* Wait 120s/),
    isEarly: true,
  });
  const old = await stream([[40, MIB, 6]]);
  expect(suggestPrune([old, results], 0, MIB)?.command).toBe("plexus prune --topics 6h");
});

test("more than half goes if the store needs it", async () => {
  const orders = await stream([
    [60, MIB, 9],
    [40, MIB, 6],
  ]);
  expect(suggestPrune([orders], 10 * MIB)?.command).toBe("plexus prune --topics 9h");
  expect(suggestPrune([orders], 80 * MIB)?.command).toBe("plexus prune --topics 6h");
});

test("results and effects get one age, which stays", async () => {
  const more = { flags: (age: string) => `--results ${age}`, replacesMs: 24 * HOUR_MS };
  const effects = await stream([[30, MIB, 12]], { ...more, isExact: false });
  expect(suggestPrune([effects, await stream([[8, MIB, 13]], more)], 0)).toEqual({
    command: "plexus prune --results 12h",
    effect: expect.stringMatching(/about 8 MiB plus up to 30 MiB.*stays 12h .* --results 24h\.$/),
  });
});
