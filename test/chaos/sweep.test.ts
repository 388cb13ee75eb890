import { expect, test } from "vitest";
import { FAULT_NAMES } from "./sweep/faults.ts";
import { SCENARIO_NAMES } from "./sweep/scenarios.ts";
import { Sweep } from "./sweep/sweep.ts";

const SEED = 1;
/** Races that Plexus once lost. */
const PINNED = [
  "event/recover/service:gets:request:4",
  "retry/expire/operator:sends:STREAM.PURGE.results:1",
  "retry/cut/operator:sends:STREAM.PURGE.dead:2",
] as const;

test("each scenario keeps its promises under each fault, at one point of the sweep", async () => {
  await using sweep = new Sweep();
  const { turns } = await sweep.plan(SEED, SCENARIO_NAMES, FAULT_NAMES);
  const outcomes = await sweep.runAll([...turns[0]!, ...PINNED]);
  const failed = outcomes.filter(({ problems }) => problems.length > 0);
  expect(failed.map(({ name, problems }) => [name, ...problems].join("\n"))).toEqual([]);
  const reached = outcomes.filter(({ isReached }) => isReached).map(({ name }) => name);
  expect(reached.length).toBeGreaterThan(outcomes.length / 2);
  // A run that misses its point meets no fault, so a pinned race would pass untried.
  expect(PINNED.filter((name) => !reached.includes(name))).toEqual([]);
}, 600_000);
