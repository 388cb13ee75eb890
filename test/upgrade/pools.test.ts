import { join } from "node:path";
import type { StateGraph } from "@plexus/workflow";
import { afterEach, beforeAll, expect, test, vi } from "vitest";
import { programs, runProgram } from "../chaos/replay/shapes.ts";
import { FOURTH_RELEASE, hasRelease, releasedBuild } from "./released-build.ts";

let released: { StateGraph: typeof StateGraph };

beforeAll(() => {
  if (!hasRelease) return;
  // Node loads the release, so that its imports do not resolve to today's sources.
  const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);
  released = require(
    join(releasedBuild(FOURTH_RELEASE), "packages/workflow/dist/index.js"),
  ) as never;
}, 600_000);
afterEach(() => void vi.useRealTimers());

/** Begins the matching programs on 0.4.0 and ends them on this build, on the manual clock. */
async function upgrade(pattern: RegExp) {
  vi.useFakeTimers({
    toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance"],
  });
  const outcomes = [];
  for (const program of [1, 2].flatMap((seed) => programs("nothing", seed))) {
    const name = Object.values(program).join("/");
    if (!pattern.test(name)) continue;
    const running = runProgram(program, released.StateGraph);
    let outcome;
    do outcome = await Promise.race([running, vi.runAllTimersAsync().then(() => undefined)]);
    while (outcome === undefined);
    outcomes.push({ name, ...outcome });
  }
  expect(outcomes).not.toEqual([]);
  return outcomes;
}

test
  .skipIf(!hasRelease)
  .for([
    /^pMap\/charge( io| io ask)? charge\/(nothing|oneAsks|allAskLast)/,
    /^(pLimit|pQueue)\/(charge io charge|retry)\/(nothing|oneAsksLast)/,
    /^queuedLoops\/(charge|charge ship|both ship|inner)\/\w+Last/,
  ])("%s completes from the records of 0.4.0", { timeout: 120_000 }, async (pattern) => {
  const outcomes = await upgrade(pattern);
  expect(outcomes.filter(({ wrong, error }) => error ?? wrong[0])).toEqual([]);
});

test.skipIf(!hasRelease)(
  "a queue that 0.4.0 would swap uses no wrong record of it",
  async () => {
    const outcomes = await upgrade(/^(pLimit|pQueue)\/(skip|retry ship|charge io)\/nothing/);
    expect(outcomes.flatMap(({ wrong }) => wrong)).toEqual([]);
  },
  120_000,
);
