import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Mesh } from "@plexus/mesh";
import { type Proxy, startBroker, startProxy } from "@plexus/testing";
import { Desk, planRun, Role, type RunPlan, takeSeat } from "@plexus/trading";
import { describe, expect, test, vi } from "vitest";
import { gain } from "../../packages/examples/trading/src/demo/format.ts";
import { startPlexus } from "../support/cli.ts";
import { silent, upTo } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import {
  ALL_BARS,
  expected,
  naming,
  realBars,
  resultOf,
  SOME_BARS,
  startCalmModel,
  startDemo,
} from "../support/trading.ts";

interface Result {
  readonly sentiment: { readonly model: number; readonly lexicon: number };
  readonly commentary: { readonly model: number; readonly template: number };
}

/** A dozen processes start at once. */
const patient = { timeout: 60_000, interval: 100 };
/** Two synthetic symbols, for longer than any test takes. */
const ENDLESS = ["--symbols", "2", "--rate", String(sized(50, 500)), "--seconds", "600"];
const { bars, months, quarters } = sized(SOME_BARS, ALL_BARS);

/** The number before these words in what a demo has printed. */
function figure(text: string, words: string): number {
  return Number(new RegExp(`(\\d[\\d,]*) ${words}`).exec(text)?.[1]?.replaceAll(",", ""));
}

/** The process of a role that is in the mesh now, and is none of these. */
async function pidOf(mesh: Mesh, role: Role, gone: readonly number[] = []): Promise<number> {
  const find = () => mesh.agents(role).find(({ pid }) => !gone.includes(pid));
  await expect.poll(find, patient).toBeDefined();
  return find()!.pid;
}

/** What a demo must report that has traded on these bars. */
function booksOf(plan: Parameters<typeof expected>[0]) {
  const { signals, orders, fills, rejections, closing } = expected(plan);
  expect(fills).not.toEqual([]);
  return {
    signals,
    decisions: 3 * signals,
    orders: orders.length,
    fills: fills.length,
    rejected: rejections.length,
    lost: 0,
    duplicates: 0,
    ledgerHash: closing.ledgerHash,
    pnlCents: closing.total.pnlCents,
    buyAndHoldCents: closing.buyAndHoldCents,
  };
}

// In the short form, the next test gives the demo replicas and a model, and trading-models.test.ts counts the model's calls.
describe.each(sized([], ["at full size"]))("%s", () => {
  test("the demo with several processes for some roles trades exactly as the simulation does, and asks the model that the environment names once for each month and quarter", async () => {
    await using model = await startCalmModel();
    const doubled = ["technical", "trend", "risk", "order", "portfolio"];
    const replicas = doubled.flatMap((role) => ["--replicas", `${role}=2`]);
    await using run = startDemo(
      [...realBars(bars, 3_000), ...replicas, "--model-seconds", "30"],
      naming(model),
    );
    expect(await resultOf(run)).toMatchObject({
      ...booksOf({ symbols: 0, seed: 1, bars }),
      processes: Role.options.length + doubled.length,
      sentiment: { model: months, lexicon: 0 },
      commentary: { model: quarters, template: 0 },
    });
    expect(model.count).toBe(months + quarters);
  }, 180_000);
});

test("one role hangs and others are killed: all are replaced, with the model and the credentials in --server, and the demo, interrupted then, reports the books of what was published, shows no password and leaves nothing behind", async () => {
  const authorization = { user: "ops", password: "se cret" };
  await using broker = await startBroker({ config: { authorization } });
  const servers = `nats://ops:se%20cret@127.0.0.1:${broker.port}`;
  await using model = await startCalmModel();
  const options = ["--server", servers, "--replicas", "technical=2", "--model-seconds", "10"];
  await using run = startPlexus(["demo", ...ENDLESS, ...options], naming(model));
  const told = (line: string | RegExp) => run.waitForLine(line, patient.timeout);
  const name = /mesh (demo-\S+)/.exec(await told(`at ${broker.url}, mesh demo-`))![1]!;
  await using mesh = await connect({ servers, mesh: name, http: false, log: silent });
  await told(/(?:\d{3}|,\d+) of [\d,]+ signals/); // a hundred or more

  const hung = await pidOf(mesh, "trend");
  process.kill(hung, "SIGSTOP");
  // These have the code of `index` and of `trend`.
  const spared = sized<Role[]>(["stocks", "reversion", "regime"], []);
  const struck = Role.options.filter((role) => !spared.includes(role));
  const gone = [hung];
  for (const role of struck.filter((one) => one !== "trend")) {
    gone.push(await pidOf(mesh, role));
    process.kill(gone.at(-1)!, "SIGKILL");
    await sleep(600);
  }
  expect(new Set(gone).size).toBe(struck.length);
  await told(`trend-0 (pid ${hung}) hangs`);
  for (const role of struck) await pidOf(mesh, role, gone);
  const technical = () => mesh.agents("technical").filter(({ pid }) => !gone.includes(pid));
  await expect.poll(technical, patient).toHaveLength(2);

  const exit = await run.kill("SIGINT");
  expect({ ...exit, stderr: run.stderr() }).toMatchObject({ code: 130, stderr: "" });
  const stdout = (await Array.fromAsync(run.lines())).join("\n");
  expect(stdout).toContain("Console: http");
  expect(stdout).not.toMatch(/se.{1,3}cret/);
  expect(stdout).toContain("Stopped early");
  const report = stdout.slice(stdout.indexOf("Stopped early"));
  const signals = figure(report, "signals,");
  const { pnlCents, buyAndHoldCents, ...books } = booksOf({ symbols: 2, seed: 1, bars: signals });
  expect({
    signals,
    decisions: figure(report, "decisions"),
    orders: figure(report, "orders"),
    fills: figure(report, "filled"),
    rejected: figure(report, "rejected"),
    lost: Number(/lost (\d+)/.exec(report)?.[1]),
    duplicates: Number(/duplicates (\d+)/.exec(report)?.[1]),
    ledgerHash: /ledger (\S+)/.exec(report)?.[1],
    pnl: /profit or loss +(\S+)/.exec(report)?.[1],
    buyAndHold: /buy and hold +(\S+)/.exec(report)?.[1],
    processes: figure(report, "processes"),
  }).toEqual({
    ...books,
    pnl: gain(pnlCents),
    buyAndHold: gain(buyAndHoldCents),
    processes: Role.options.length + 1,
  });
  expect(figure(report, "read by the model")).toBeGreaterThan(0);
  expect(figure(report, "written by the model")).toBeGreaterThan(0);
  expect(await mesh.topics()).toEqual([]);
}, 240_000);

test.each([
  { what: "secured and with a model that fails", all: true },
  ...sized([], [{ what: "and nothing else", all: false }]),
])(
  "in chaos, $what, the ledger becomes what it becomes in one process, nothing is left unread or unwritten, and the demo says so",
  async ({ all }) => {
    const more = all ? ["--secure", "--llm-faults"] : [];
    // A process is killed in each second. Lies begin in the fourth: the last test has them in the short form.
    const seconds = sized(4, 9);
    await using run = startDemo([
      "--chaos",
      ...realBars(bars, bars / seconds),
      "--seed",
      "7",
      ...more,
    ]);
    const result = await resultOf<Result>(run);
    const happened = expect.toSatisfy((times: number) => times > 0);
    expect(result).toMatchObject({
      ...booksOf({ symbols: 0, seed: 7, bars }),
      ledgerMatches: true,
      kills: run.stderr().match(/SIGKILL to \S+ \(pid/g)!.length,
      brokerRestarts: 1,
      misconduct: { fails: happened, lies: sized(expect.any(Number), happened) },
      scorecard: { inTime: expect.any(Number), addedByReplica: expect.any(Number) },
      ...(all && {
        protection: "signed",
        audit: { intact: true, refused: [] },
        llm: { requests: happened },
      }),
    });
    const { sentiment, commentary } = result;
    expect(sentiment.model + sentiment.lexicon).toBe(months);
    expect(commentary.model + commentary.template).toBe(quarters);
  },
  240_000,
);

test("a process that cannot be kept running ends the demo with a coded error and its last output, not with a hang", async () => {
  const crash = new URL("agents/crash-technical.mjs", import.meta.url);
  const NODE_OPTIONS = `--import=${crash.href} ${process.env["NODE_OPTIONS"]}`;
  const SLOW_ROLES = sized(
    Role.options.filter((role) => role !== "index"),
    [],
  ).join();
  await using run = startDemo(ENDLESS, { NODE_OPTIONS, SLOW_ROLES });
  const { error } = await resultOf<{ error: Error }>(run, 1);
  expect(error).toMatchObject({ code: "PROCESS_DIED" });
  expect(error.message).toMatch(/technical-0 ended with its crash number.*out of order/s);
}, 180_000);

/** A desk and its seats in this process, each seat behind a proxy of its own. No model is named. */
async function openSeats(plan: RunPlan) {
  for (const name of ["BASE_URL", "PROVIDER", "MODEL"]) vi.stubEnv(`PLEXUS_LLM_${name}`, undefined);
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await startBroker());
  const { promise: failed, reject: fail } = Promise.withResolvers<never>();
  failed.catch(() => undefined); // unless the desk hears of it
  const join = async (name: string, servers: string) =>
    stack.use(await connect({ mesh: "proxied", name, servers, http: false, log: silent }));
  const desk = stack.use(await Desk.open(await join("desk", broker.url), plan));
  const proxies = new Map<string, Proxy>();
  for (const role of Role.options) {
    for (const index of upTo(plan.replicas[role])) {
      const proxy = stack.use(await startProxy({ target: broker.url }));
      proxies.set(`${role}-${index}`, proxy);
      const mesh = await join(`${role}-${index}`, proxy.url);
      stack.use(await takeSeat(mesh, { role, index, of: plan.replicas[role] }, fail));
    }
  }
  const opened = stack.move();
  return {
    desk,
    proxies,
    run: () => desk.run(new AbortController().signal, failed),
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

test("any delay between any two processes leaves the books as they must be", async () => {
  const plan = planRun({
    symbols: 5,
    seed: 1,
    rate: 2_000,
    bars: sized(1_000, 3_000),
    replicas: {
      index: 2,
      macro: 2,
      technical: 3,
      fundamental: 2,
      sentiment: 2,
      trend: 2,
      risk: 2,
      order: 2,
      portfolio: 3,
    },
  });
  await using seats = await openSeats(plan);
  for (const [position, proxy] of [...seats.proxies.values()].entries())
    proxy.delay(position % 3, ((position * 7) % 5) * 2);
  const outcome = await seats.run();
  const reversion = seats.desk.progress().seats.find(({ role }) => role === "reversion")!;
  expect(reversion.counts["batches"]).toBeGreaterThan(0);
  const { report, closing, fills, orders } = expected(plan);
  expect(outcome).toMatchObject({
    lost: 0,
    duplicates: 0,
    signals: plan.bars,
    orders: orders.length,
    fills: fills.length,
  });
  expect(outcome.report).toEqual(report);
  expect(outcome.closing).toEqual(closing);
}, 180_000);

test("an order desk that lies and then hangs leaves the books as they must be, and without a model the word list and the template stand in", async () => {
  const plan = planRun({ symbols: 0, seed: 1, rate: 3_000, bars });
  await using seats = await openSeats(plan);
  const { desk, proxies } = seats;
  await desk.trouble("order-0", "lies", 600_000);
  const mend = async () => {
    const begun = () =>
      desk.progress().seats.find(({ role }) => role === "order")?.received["orders"] ?? 0;
    await expect.poll(begun, patient).toBeGreaterThan(0);
    await desk.trouble("order-0", "lies", 0);
    const proxy = proxies.get("order-0")!;
    proxy.hold();
    await sleep(1_800); // longer than an order may go unacknowledged
    await proxy.heal();
  };
  const [outcome] = await Promise.all([seats.run(), mend()]);
  expect(outcome.closing).toEqual(expected(plan).closing);
  expect(outcome.executions).toBeGreaterThan(outcome.orders);
  expect(outcome).toMatchObject({
    lost: 0,
    duplicates: 0,
    read: { model: 0, lexicon: months },
    written: { model: 0, template: quarters },
  });
}, 180_000);
