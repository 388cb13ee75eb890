import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { sized } from "../../../../../test/support/size.ts";
import { programs, runProgram, type Program } from "../../../../../test/chaos/replay/shapes.ts";

const SEEDS = sized(1, 3);
/** A prime that divides neither the number of bodies nor that of triggers, so all of them occur. */
const STRIDE = sized(23, 1);
const SLOW = { timeout: 600_000 };
const FLAWLESS = { wrong: [], stopped: [], warned: [] };

beforeEach(() => {
  vi.useFakeTimers({
    toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance"],
  });
});
afterEach(() => {
  vi.restoreAllMocks(); // later, restoring a spy on a fake timer would put that fake back
  vi.useRealTimers();
  vi.unstubAllEnvs();
});

/** Runs the chosen programs on the manual clock. Returns those that used a wrong record, that stopped with advice, and that were warned. */
async function tryPrograms(
  mark: Program["mark"],
  isChosen: (program: Program, index: number) => boolean,
  seeds = SEEDS,
) {
  const [wrong, stopped, warned]: [string[], string[], string[]] = [[], [], []];
  const chosen = Array.from({ length: seeds }, (_, seed) => programs(mark, seed))
    .flat()
    .filter(isChosen);
  expect(chosen).not.toEqual([]);
  for (const program of chosen) {
    const running = runProgram(program);
    let outcome;
    do outcome = await Promise.race([running, vi.runAllTimersAsync().then(() => undefined)]);
    while (outcome === undefined);
    const name = Object.values(program).join("/");
    const hasStopped = /Give each call a key|has another winner/.test(outcome.error ?? "");
    const fault = outcome.wrong[0] ?? (hasStopped ? undefined : outcome.error);
    if (fault) wrong.push(`${name}: ${fault}`);
    if (hasStopped) stopped.push(name);
    if (outcome.warnings.some((text) => text.includes("without a key"))) warned.push(name);
  }
  return { wrong, stopped, warned };
}

/** Chooses a sample of all programs in the short form, and every program at the full size. */
const isSampled = (_: Program, index: number) => index % STRIDE === 0;

const matching = (pattern: RegExp) => (one: Program) => pattern.test(Object.values(one).join("/"));

/** The limits in `docs/guides/without-keys.md`: neither the order of the calls nor an index in `Promise.all` stays with the item. */
function needsInput({ shape, body, trigger }: Program): boolean {
  // A shift is visible only if every branch has a record.
  const hasShifted =
    shape.endsWith("Branch") || (shape.startsWith("deploy") && trigger !== "nothing");
  if (hasShifted) return /^(io|someIo|cache|login)/.test(body);
  if (shape === "loopsAwaitedLater") return /^(cache|login)/.test(body);
  if (shape === "queuedLoops") return body === "cache charge";
  if (shape === "loweredLimit") return /^(io|someIo|cache)/.test(body);
  return body === "cache charge" && shape === "awaitedLater";
}

/** These make the same calls as programs that earlier releases replay correctly. */
function needsStrictReplay({ shape, body, trigger }: Program): boolean {
  if (/^(p[A-Z]|raised|third|loweredMap)/.test(shape)) return body === "cache charge";
  if (shape === "queuedLoops")
    return body.startsWith("login") && /allAskLast|oneAsksFirst/.test(trigger);
  if (shape === "awaitedLater") return body.startsWith("login");
  if (shape === "loop") return body.startsWith("retry");
  if (shape === "loops") return body === "retry ship";
  if (shape === "loopsAwaitedLater") return body === "retry ship" || body === "skip";
  return shape === "workers" && /^(io charge io|charge someIo|retry|report)/.test(body);
}

test("every program completes with its own results if it states inputs", SLOW, async () => {
  expect(await tryPrograms("input", isSampled)).toEqual(FLAWLESS);
});

test("every program completes with its own results if no items share a name", SLOW, async () => {
  // With one worker, nothing shows whether two items share the login, or each has its own under one name.
  const sharesName = matching(/^(oneWorker|serialQueue|raisedQueue)\/login.*oneAsksFirst/);
  const outcome = await tryPrograms("name", (one, at) => isSampled(one, at) && !sharesName(one));
  expect(outcome).toEqual(FLAWLESS);
});

test("items that share a name stop before they use a wrong record", SLOW, async () => {
  const outcome = await tryPrograms(
    "nothing",
    (one, at) => isSampled(one, at) && !needsInput(one) && !needsStrictReplay(one),
  );
  expect(outcome.wrong).toEqual([]);
});

const isSafe = ({ shape, body, trigger }: Program) =>
  (shape === "loop" && /^charge(?! io.* ship)/.test(body)) ||
  (/^(all|batches)$/.test(shape) && /^charge( ship)?$/.test(body) && !trigger.includes("Ask"));

test("a loop, and branches that await nothing but effects, complete", SLOW, async () => {
  expect(await tryPrograms("nothing", isSafe)).toMatchObject({ wrong: [], stopped: [] });
});

test("a strict replay also stops the programs that look like correct ones", SLOW, async () => {
  vi.stubEnv("PLEXUS_STRICT_REPLAY", "1");
  expect((await tryPrograms("nothing", needsStrictReplay)).wrong).toEqual([]);
});

test("where inputs are demanded, no program that shares a name completes", SLOW, async () => {
  vi.stubEnv("PLEXUS_STRICT_REPLAY", "inputs");
  const { stopped } = await tryPrograms("nothing", isSampled);
  expect(stopped).toHaveLength(SEEDS * programs("nothing", 0).filter(isSampled).length);
  const isChosen = (one: Program, at: number) => isSampled(one, at) && one.shape === "workers";
  for (const mark of ["input", "name"] as const)
    expect(await tryPrograms(mark, isChosen)).toEqual(FLAWLESS);
});

test.for(["pLimit", "pQueue"])(
  "%s stops if an item had got the slot of one that asked",
  SLOW,
  async (pool) => {
    const isChosen = ({ shape, body }: Program) =>
      shape === pool && body === "charge io ask charge";
    expect((await tryPrograms("nothing", isChosen, sized(5, 20))).wrong).toEqual([]);
  },
);

test.for([
  /^(added|removed)Branch\/(charge|charge ship|charge charge|both ship|inner)\//,
  /^pQueue\/(charge|charge ship|charge charge|both ship|inner)\/(?!effectFails|allAskLast)/,
  /^pQueue\/charge io\/allAskFirst/,
  /^pLimit\/charge charge\/(itemFails|oneAsksLast)/,
  /^queuedLoops\/(charge|charge ship|both ship|inner)\/(itemFails|oneAsksLast|allAskLast)/,
  /^raisedMap\/charge (io|someIo)\/nothing/,
  /^raisedQueue\/(charge|charge ship|inner)\/oneAsksFirst/,
  /^raisedQueue\/(both ship|login charge)\/(nothing|oneAsksLast)/,
  /^p[A-Z]\w+\/login ask charge\/(nothing|itemFails|oneAsksLast)/,
  /^pMap\/declined\/nothing/,
  /^workers\/someIo charge\/(?!oneAsksFirst)/,
  /^loops\/declined\/oneAsksFirst/,
  /^(awaitedLater|pLimit|pQueue)\/(retry|charge io charge)\/nothing/,
  /^loopsAwaitedLater\/(declined|charge io)\/(nothing|itemFails)/,
  /^pMap\/charge io charge\/(effectFails|allAskLast)/,
  /^(pLimit|pQueue)\/charge io charge\/(itemFails|oneAsksLast)/,
  /^pQueue\/retry\/oneAsksFirst/,
  /^loopsAwaitedLater\/charge io\/oneAsksLast/,
  /^deploy\w+\/retry\/itemFails/,
])("%s completes without inputs, as it does in 0.4.0", SLOW, async (pattern) => {
  const outcome = await tryPrograms("nothing", matching(pattern));
  expect(outcome).toMatchObject({ wrong: [], stopped: [] });
});

test("a pool whose items have their own names replays without a pause", SLOW, async () => {
  const ticks = vi.spyOn(globalThis, "setInterval");
  await tryPrograms("name", matching(/^(p[A-Z]\w+|oneWorker)\/charge\/nothing/));
  expect(ticks).not.toHaveBeenCalled();
});

test("a strict replay stops a pool with a cache before it uses a wrong record", SLOW, async () => {
  vi.stubEnv("PLEXUS_STRICT_REPLAY", "1");
  const outcome = await tryPrograms("nothing", matching(/^p[A-Z]\w+\/cache/), sized(5, 150));
  expect(outcome.wrong).toEqual([]);
});

test.for([
  ["a cache lets another item come first", /^p[A-Z]\w+\/cache.*\/(7|9|15|25|85)$/, 86],
  ["its concurrency changes", /^(raised|third|lowered)\w+\/charge( charge)?\/nothing/, 8],
  ["its loops share a promise", /^queuedLoops\/login charge\/itemFails/, 8],
  ["such a loop asks", /^queuedLoops\/login ask charge\/(oneAsksFirst|effectFails)/, 11],
  ["its only worker fails or asks", /^serialQueue\/(login ask|someIo|charge io ask) charge\//, 2],
  ["an item has retried by hand", /^pMap\/retry ship\/(nothing|oneAsksFirst)/, 34],
] as const)("a pool uses no wrong record or key if %s", SLOW, async ([, pattern, seeds]) => {
  expect((await tryPrograms("nothing", matching(pattern), seeds)).wrong).toEqual([]);
});

test.for([/^loopsAwaitedLater\/declined\/oneAsksLast/, /^pMap\/charge io ask charge\/itemFails/])(
  "%s completes in whichever order its postponed calls come",
  SLOW,
  async (pattern) => {
    const outcome = await tryPrograms("nothing", matching(pattern), 12);
    expect(outcome).toMatchObject({ wrong: [], stopped: [] });
  },
);
