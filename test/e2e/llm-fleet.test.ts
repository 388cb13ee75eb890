import { setTimeout as sleep } from "node:timers/promises";
import { budgetBucket, openModels, readBudget, readHealth, type ModelsOptions } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer, type NodeProcess } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { deployment } from "../support/models.ts";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { startAgent } from "../support/workers.ts";
import { hostAsker } from "./agents/asking.ts";
import { asker } from "./agents/contracts.ts";

const meshes = useMeshes();

type Outcome = Awaited<ReturnType<ReturnType<typeof ask>>>;

/** Calls of one process. */
const ask =
  (mesh: Mesh, name: string) =>
  (calls: number, more: { lanes?: number; pause?: number; ask?: string; tell?: boolean } = {}) =>
    mesh.get(asker(name)).ask({ calls, ...more });

interface Askers extends AsyncDisposable {
  readonly mesh: Mesh;
  readonly processes: readonly NodeProcess[];
  /** The sum of the charges that each member in this process has told. */
  readonly told: number[];
  /** One function for each process. */
  readonly ask: readonly ReturnType<typeof ask>[];
  add(): Promise<ReturnType<typeof ask>>;
}

/**
 * Starts members of a fleet that ask models.
 * @param apart so many of the first are processes; in the short form the others share this one, each with its own connection and models
 */
async function startAskers(count: number, options: ModelsOptions, apart = 0): Promise<Askers> {
  const mesh = await meshes.join();
  const processes: NodeProcess[] = [];
  const stack = new AsyncDisposableStack();
  const told: number[] = [];
  const add = async () => {
    const index = told.push(0) - 1;
    const name = `asker-${index}`;
    if (index < sized(apart, Infinity)) {
      const env = { PLEXUS_TEST_MODELS: JSON.stringify(options) };
      const process = stack.use(startAgent(meshes, "asker", [name], env));
      processes.push(process);
      await process.waitForLine("ready", 60_000);
    } else {
      const fleet = await meshes.join();
      const llm = stack.use(await openModels({ ...options, fleet }));
      await hostAsker(fleet, llm, name, (usd) => void (told[index]! += usd));
    }
    await mesh.agents.waitFor(name);
    return ask(mesh, name);
  };
  const all = await Promise.all(Array.from({ length: count }, add));
  return {
    mesh,
    processes,
    told,
    ask: all,
    add,
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

describe("what one process learns, all know:", () => {
  test("that a deployment has tripped, and so does the process that comes later", async () => {
    await using server = await startModelServer();
    server.always({ kind: "status", status: 500 });
    const spec = deployment(server, { breaker: { reset: "5m" } });
    const groups = { desk: { deployments: [spec], attempts: 1 } };
    await using askers = await startAskers(2, { groups }, 1);
    const [first, other] = askers.ask;
    expect((await first!(5)).outcomes).toEqual({ MODEL_FAILED: 5 });
    await expect.poll(() => readHealth(askers.mesh)).toMatchObject([{ breaker: "open" }]);
    const once = async () => (await other!(1)).outcomes;
    await expect.poll(once, { interval: 1_000 }).toEqual({ BREAKER_OPEN: 1 });
    const before = server.count;
    expect(before).toBeLessThan(2 * 5); // too few failures of its own to have found it out
    const late = await askers.add();
    for (const one of [other!, late]) expect((await one(5)).outcomes).toEqual({ BREAKER_OPEN: 5 });
    expect(server.count).toBe(before);
  });

  test("that a deployment wants to be left alone, for as long as it says", async () => {
    await using server = await startModelServer();
    const groups = { desk: { deployments: [deployment(server, { timeout: "30s" })], attempts: 1 } };
    await using askers = await startAskers(3, { groups });
    const [first, ...others] = askers.ask;
    server.next({ kind: "status", status: 429, retryAfter: "4" });
    const refused = first!(4);
    await expect.poll(() => readHealth(askers.mesh)).toMatchObject([{ coolingMs: 4_000 }]);
    await sleep(500); // the broker has it, and tells the others
    for (const { outcomes } of await Promise.all([refused, ...others.map((one) => one(4))])) {
      expect(outcomes).toEqual({ ok: 4 }); // they have waited
    }
    const [told, next] = server.calls;
    expect(next!.at - told!.at).toBeGreaterThanOrEqual(4_000);
  });

  test("who tries a dead deployment: one call per reset time, in all; and that it works again", async () => {
    await using server = await startModelServer();
    server.always({ kind: "status", status: 500 });
    const spec = deployment(server, { breaker: { reset: 500 } });
    await using askers = await startAskers(4, {
      groups: { desk: { deployments: [spec], attempts: 1 } },
    });
    await Promise.all(askers.ask.map((one) => one(20)));
    const [from, began] = [server.count, performance.now()];
    const hammer = askers.ask.map(async (one) => {
      while (server.count < from + 6) await one(10, { pause: 20 });
    });
    await Promise.all(hammer);
    const trials = server.count - from;
    expect(performance.now() - began).toBeGreaterThanOrEqual((trials - 1) * 500);
    server.always(undefined);
    for (const one of askers.ask) {
      await expect.poll(async () => (await one(5)).outcomes).toEqual({ ok: 5 });
    }
  });
});

// It takes an idle machine to tell how soon.
describe.for(sized([], ["in time"]))("what one process learns, all know %s:", () => {
  test("that a deployment has tripped, within 100 ms, and the process that comes later", async () => {
    await using server = await startModelServer();
    server.always({ kind: "status", status: 500 });
    const spec = deployment(server, { breaker: { reset: "1m" } });
    await using askers = await startAskers(3, {
      groups: { desk: { deployments: [spec], attempts: 1 } },
    });
    const [first, ...others] = askers.ask;
    expect((await first!(5)).outcomes).toEqual({ MODEL_FAILED: 5 });
    await sleep(100);
    const before = server.count;
    for (const outcome of await Promise.all(others.map((other) => other(5)))) {
      expect(outcome.outcomes).toEqual({ BREAKER_OPEN: 5 });
    }
    const late = await askers.add();
    expect((await late(5)).outcomes).toEqual({ BREAKER_OPEN: 5 });
    expect(server.count).toBe(before);
  });

  test("that a deployment wants to be left alone, within 100 ms and for as long as it says", async () => {
    await using server = await startModelServer();
    const groups = { desk: { deployments: [deployment(server, { timeout: "30s" })], attempts: 1 } };
    await using askers = await startAskers(3, { groups });
    const ok = async (one: (typeof askers.ask)[number]) =>
      expect.poll(async () => (await one(1)).outcomes).toEqual({ ok: 1 });
    const delays: number[] = [];
    for (let round = 0; round < 5; round++) {
      const from = server.count;
      const running = askers.ask.map((one) => one(40, { lanes: 2, pause: 20 }));
      await sleep(150);
      server.next({ kind: "status", status: 429, retryAfter: "1" });
      for (const { outcomes } of await Promise.all(running)) {
        expect(outcomes).toEqual({ ok: 40 }); // they have waited
      }
      await Promise.all(askers.ask.map(ok));
      const calls = server.calls.slice(from);
      const told = calls.find((call) => call.did === "status")!.at;
      const after = calls.map(({ at }) => at - told).filter((ms) => ms > 0);
      delays.push(Math.max(0, ...after.filter((ms) => ms < 900)));
      expect(after.filter((ms) => ms > 900 && ms < 1_000)).toEqual([]);
    }
    // The machine may have been busy elsewhere in a round or two.
    expect(delays.toSorted((a, b) => a - b)[2]).toBeLessThan(100);
  });
});

test("a rate limit holds for the fleet, however eager its processes are", async () => {
  await using server = await startModelServer();
  const [rpm, each] = sized([1_200, 20], [3_000, 75]);
  const spec = deployment(server, { rpm, timeout: "30s" });
  await using askers = await startAskers(4, { groups: { desk: { deployments: [spec] } } });
  const began = performance.now();
  await Promise.all(askers.ask.map((one) => one(each, { lanes: 10 })));
  expect(server.count).toBe(4 * each);
  expect(performance.now() - began).toBeLessThan(sized(Infinity, 7_000));
  // Two percent of a minute's calls may come at once. A call may be late, but none is early.
  const allowed = (at: number): number => rpm * 0.02 + ((at - began) * rpm) / 60_000;
  const arrivals = server.calls.map(({ at }) => at);
  expect(arrivals.filter((at, before) => before > allowed(at))).toEqual([]);
});

/** What the calls below cost: 1,000 tokens of output for five dollars a million, and no input. */
const cost = 0.005;
const priced = { input: 0, output: 5 };
const options = (groups: NonNullable<ModelsOptions["groups"]>): ModelsOptions => ({
  groups,
  maxTokens: 1_000,
  budgets: { agent: { usd: 1 } },
});
const reply = { kind: "reply", text: "x", usage: { inputTokens: 0, outputTokens: 1_000 } } as const;

describe("a budget of a dollar", () => {
  test("that eight processes race for is not overshot, and is used up", async () => {
    await using server = await startModelServer();
    server.always(reply);
    const spec = deployment(server, { price: priced, timeout: "30s" }); // none is cut off and estimated
    const group = { desk: { deployments: [spec] } };
    await using askers = await startAskers(8, options(group));
    const outcomes: Outcome[] = await Promise.all(askers.ask.map((one) => one(60, { lanes: 4 })));
    const paid = outcomes.reduce((sum, one) => sum + one.costUsd, 0);
    const billed = server.count * cost;
    expect(billed).toBeLessThanOrEqual(1);
    expect(billed).toBeGreaterThan(0.9);
    expect(paid).toBeCloseTo(billed, 9);
    const codes = new Set(outcomes.flatMap((one) => Object.keys(one.outcomes)));
    expect(codes).toEqual(new Set(["ok", "BUDGET_EXCEEDED"]));
    const bucket = budgetBucket(askers.mesh);
    const spent = async () => (await readBudget(bucket, "agent:desk"))!.spent.nanoUsd;
    await expect.poll(spent).toBe(Math.round(billed * 1e9));
  });

  test("loses and doubles no charge when processes are killed in the middle, and counts what they may have spent", async () => {
    await using server = await startModelServer({ latency: 20 });
    server.always(reply);
    const spec = deployment(server, { price: priced, timeout: "30s" }); // none is cut off and estimated
    const group = { desk: { deployments: [spec] } };
    const dying = sized(2, 3);
    await using askers = await startAskers(2 * dying, options(group), dying);
    const { told } = askers;
    const hearing = askers.processes.map(async (process, i) => {
      for await (const line of process.lines()) {
        if (line.startsWith("charged ")) told[i]! += Number(line.slice("charged ".length));
      }
    });
    // The first call of a process loads the provider's library.
    await Promise.all(askers.ask.map((one) => one(1, { tell: true })));
    const running = askers.ask.map((one) => one(100, { lanes: 4, tell: true }));
    const settled = Promise.allSettled(running);
    await expect.poll(() => server.count, { timeout: 60_000 }).toBeGreaterThan(60);
    await Promise.all(askers.processes.slice(0, dying).map((process) => process.kill()));
    await Promise.all(hearing.slice(0, dying));
    const survivors = (await settled)
      .slice(dying)
      .map((one) => (one as PromiseFulfilledResult<Outcome>).value);
    for (const [i, { costUsd }] of survivors.entries()) {
      await expect.poll(() => told[dying + i]).toBeCloseTo(cost + costUsd, 9);
    }
    const bucket = budgetBucket(askers.mesh);
    const { spent, held } = (await readBudget(bucket, "agent:desk"))!;
    const billed = server.count * cost;
    const paid = told.reduce((sum, one) => sum + one, 0);
    const [recorded, blocked] = [spent.nanoUsd / 1e9, held.nanoUsd / 1e9];
    // Acknowledged is recorded, recorded is billed, and billed is recorded or blocked.
    expect(paid).toBeLessThanOrEqual(recorded + 1e-9);
    expect(recorded).toBeLessThanOrEqual(billed + 1e-9);
    expect(billed).toBeLessThanOrEqual(recorded + blocked + 1e-9);
    expect(recorded + blocked).toBeLessThanOrEqual(1 + 1e-9);
    // Of the dead, what was recorded and not told, or not even recorded, are calls that were under way: four each.
    expect(recorded - paid).toBeLessThanOrEqual(4 * dying * cost + 1e-9);
    // No person acts, and no further call is made.
    const report = async () => (await readBudget(bucket, "agent:desk"))!;
    await expect
      .poll(report, { timeout: 60_000, interval: 500 })
      .toMatchObject({ held: { nanoUsd: 0 } });
    const counted = (await report()).spent.nanoUsd / 1e9;
    expect(counted).toBeGreaterThanOrEqual(billed - 1e-9);
    expect(counted).toBeLessThanOrEqual(1 + 1e-9);
  });
});
