import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { sized } from "../support/size.ts";
import { programs, runProgram, type Program } from "./replay/shapes.ts";

const SEEDS = sized(1, 3);
const SLOW = { timeout: 600_000 };

beforeEach(() => {
  vi.useFakeTimers({
    toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance"],
  });
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
});

/** Runs the chosen programs on the manual clock. Returns those that used a wrong record, and those that stopped with advice. */
async function tryPrograms(mark: Program["mark"], isChosen: (program: Program) => boolean) {
  const [wrong, stopped]: [string[], string[]] = [[], []];
  const chosen = Array.from({ length: SEEDS }, (_, seed) => programs(mark, seed))
    .flat()
    .filter(isChosen);
  expect(chosen).not.toEqual([]);
  for (const program of chosen) {
    const running = runProgram(program);
    let outcome;
    do outcome = await Promise.race([running, vi.runAllTimersAsync().then(() => undefined)]);
    while (outcome === undefined);
    const name = Object.values(program).join("/");
    const hasStopped = /state what the effect works on|has another winner/.test(
      outcome.error ?? "",
    );
    const fault = outcome.wrong[0] ?? (hasStopped ? undefined : outcome.error);
    if (fault) wrong.push(`${name}: ${fault}`);
    if (hasStopped) stopped.push(name);
  }
  return { wrong, stopped };
}

/** The limits in `docs/guides/replay.md`: neither the order of the calls nor an index in `Promise.all` stays with the item. */
function needsInput({ shape, body }: Program): boolean {
  if (shape.endsWith("Branch")) return /^(io|someIo|cache|login)/.test(body);
  return body === "cache charge" && /^(p[A-Z]|awaitedLater)/.test(shape);
}

/** These make the same calls as programs that earlier releases replay correctly. */
function needsStrictReplay({ shape, body }: Program): boolean {
  if (shape === "awaitedLater") return body.startsWith("login");
  return shape === "workers" && (body === "io charge io" || body === "charge someIo");
}

test("every program completes with its own results if it states inputs", SLOW, async () => {
  expect(await tryPrograms("input", () => true)).toEqual({ wrong: [], stopped: [] });
});

test("every program completes with its own results if no items share a name", SLOW, async () => {
  const outcome = await tryPrograms("name", ({ body }) => !body.startsWith("login"));
  expect(outcome).toEqual({ wrong: [], stopped: [] });
});

test("items that share a name stop before they use a wrong record", SLOW, async () => {
  const outcome = await tryPrograms(
    "nothing",
    (one) => !needsInput(one) && !needsStrictReplay(one),
  );
  expect(outcome.wrong).toEqual([]);
});

test("a strict replay also stops the programs that look like correct ones", SLOW, async () => {
  vi.stubEnv("PLEXUS_STRICT_REPLAY", "1");
  expect((await tryPrograms("nothing", needsStrictReplay)).wrong).toEqual([]);
});

test("where inputs are demanded, no program that shares a name completes", SLOW, async () => {
  vi.stubEnv("PLEXUS_STRICT_REPLAY", "inputs");
  const { stopped } = await tryPrograms("nothing", () => true);
  expect(stopped).toHaveLength(SEEDS * programs("nothing", 0).length);
  for (const mark of ["input", "name"] as const)
    expect(await tryPrograms(mark, ({ shape }) => shape === "workers")).toEqual({
      wrong: [],
      stopped: [],
    });
});

test.for([
  /^(added|removed)Branch\/(charge|charge ship|charge charge|both ship|inner)\//,
  /^pQueue\/(charge|charge ship|charge charge|both ship|inner)\/(?!effectFails|allAskLast)/,
  /^pQueue\/charge io\/allAskFirst/,
  /^pLimit\/charge charge\/(itemFails|oneAsksLast)/,
  /^pMap\/declined\/nothing/,
  /^workers\/someIo charge\/(?!oneAsksFirst)/,
  /^loops\/declined\/oneAsksFirst/,
])("%s completes without inputs, as it does in 0.4.0", SLOW, async (pattern) => {
  const outcome = await tryPrograms("nothing", (one) => pattern.test(Object.values(one).join("/")));
  expect(outcome).toEqual({ wrong: [], stopped: [] });
});
