import { expect, test } from "vitest";
import { sampleLayers } from "./layers.ts";
import { suggestPrune, type Goal, type Prunable } from "./suggested-prune.ts";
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
  return { flags: (age) => `--topics ${age}`, layers, isExact: true, dedupeMs: 120_000, ...more };
}

const suggest = (streams: Prunable[], goal: Partial<Goal> = {}) =>
  suggestPrune(streams, { wanted: 0, needed: 0, least: MIB, ...goal });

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
  const { command, effect } = suggest([await stream(runs)])!;
  const [, chosen] = /--topics (\d+)h$/.exec(command)!;
  expect(Number(chosen)).toBeLessThanOrEqual(Number.parseInt(age));
  const freed = runs.filter(([, , hours]) => hours >= Number(chosen));
  const bytes = freed.reduce((sum, [count, each]) => sum + count * each, 0);
  expect(bytes / MIB).toBeGreaterThanOrEqual(mib);
  const said = Number(/frees about (\d+) MiB/.exec(effect)![1]);
  expect(Math.abs(said / (bytes / MIB) - 1)).toBeLessThan(0.1);
  expect(effect).not.toContain("dedupe");
});

test("no age is below dedupe, unless older data is too little", async () => {
  const young = await stream(
    [
      [10, MIB, 100],
      [90, MIB, 20],
    ],
    { dedupeMs: 84 * HOUR_MS },
  );
  expect(suggest([young], { needed: 5 * MIB })).toEqual({
    command: "plexus prune --topics 4d",
    effect: expect.stringMatching(/about \d+ MiB, and keeps unfinished work.$/),
  });
  expect(suggest([young], { needed: 20 * MIB })).toEqual({
    command: "plexus prune --topics 20h",
    effect: expect.stringMatching(/about (99|100) MiB.*within its dedupe/),
  });
});

test("after a burst, only as many streams give up their dedupe as the store needs", async () => {
  const burst = await stream([[50, MIB, 0]]);
  const results = await stream([[30, MIB, 0]], { flags: (age) => `--results ${age}` });
  const command = (needed: number) => suggest([burst, results], { needed })?.command;
  expect(command(20 * MIB)).toBe("plexus prune --topics 1s");
  expect(command(60 * MIB)).toBe("plexus prune --topics 1s --results 1s");
  const old = await stream([[40, MIB, 6]]);
  expect(suggest([old, results])?.command).toBe("plexus prune --topics 6h");
});

test("a prune that frees next to nothing is not suggested", async () => {
  expect(suggest([await stream([[9, 1_000, 9]])], { needed: 20 * MIB })).toBeUndefined();
  expect(suggest([])).toBeUndefined();
});

test("more than half goes if the store needs it", async () => {
  const orders = await stream([
    [60, MIB, 9],
    [40, MIB, 6],
  ]);
  expect(suggest([orders], { wanted: 10 * MIB })?.command).toBe("plexus prune --topics 9h");
  expect(suggest([orders], { wanted: 80 * MIB })?.command).toBe("plexus prune --topics 6h");
});

test("results and effects get one age", async () => {
  const more = { flags: (age: string) => `--results ${age}` };
  const effects = await stream([[30, MIB, 12]], { ...more, isExact: false });
  expect(suggest([effects, await stream([[8, MIB, 13]], more)])).toEqual({
    command: "plexus prune --results 12h",
    effect: expect.stringMatching(/about 8 MiB plus up to 30 MiB/),
  });
});
