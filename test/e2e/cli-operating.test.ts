// The commands with which an operator looks at a running mesh, and steers it.
import { agent } from "@plexus/core";
import type { InstanceInfo } from "@plexus/mesh";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { Account, hostAccounts } from "../support/account.ts";
import { plexus } from "../support/cli.ts";
import { gate, inTurn, upTo, useMeshes } from "../support/mesh.ts";
import { Porter } from "./agents/contracts.ts";

const meshes = useMeshes();

const desk = (version: string) =>
  agent("desk", { version, capabilities: { ask: { input: z.null(), output: z.string() } } });

test("plexus agents shows zones, and sets, judges and ends a canary", async () => {
  const mesh = await meshes.join({ zone: "eu-1a", host: "node-1" });
  for (const version of ["1.0.0", "2.0.0"]) await mesh.host(desk(version), { ask: () => version });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const agents = (...args: string[]) => plexus(["agents", ...args], { env });

  const set = await agents("canary", "set", "desk", "2.0.0", "100%");
  expect(set.stdout).toMatch(/^desk 2.0.0 has a share of 100%, set by .*It has 1 of 2 instances/);
  await expect.poll(() => mesh.canaries.list()).toHaveLength(1);
  await Promise.all(upTo(20).map(() => mesh.get(desk("1.0.0")).ask(null)));
  const [listed, stats, wrong] = [
    await agents("ls", "--wide"),
    await agents("stats", "desk"),
    await agents("canary", "set", "desk", "2.0.0", "5"),
  ];
  expect(listed.stdout).toMatch(/2\.0\.0 +eu-1a +node-1/);
  expect(listed.stderr).toContain("desk 2.0.0 has a share of 100%");
  expect(stats.stdout).toMatch(
    /VERSION +INSTANCES +SHARE +FAILED.*\n1.0.0 +1 +0% +- .*\n2.0.0 +1 +100% +0% /,
  );
  expect([wrong.code, wrong.stderr]).toEqual([2, expect.stringContaining("such as 5% or 0.05")]);

  expect((await agents("canary", "end", "desk")).code).toBe(0);
  await expect.poll(() => mesh.canaries.list()).toStrictEqual([]);
});

const numbers = { input: z.number(), output: z.number() };
const Quote = agent("quote", {
  capabilities: { get: numbers, keep: { ...numbers, durable: true } },
});

test("plexus agents ls and inspect show which instance fails, since when and why", async () => {
  const [good, bad, caller] = [await meshes.join(), await meshes.join(), await meshes.join()];
  await good.host(Quote, { get: (n) => n, keep: (n) => n });
  const { info } = await bad.host(Quote, {
    get: () => {
      throw new Error("no prices\u001B[31m today");
    },
    keep: (n) => n,
  });
  await caller.waitFor(Quote, { instances: 2 });
  const { get } = caller.get(Quote, { placement: "roundRobin" });
  await inTurn(upTo(20), (n) => get(n).catch(() => undefined));
  await expect.poll(() => caller.agents("quote").some(({ failing }) => failing)).toBe(true);

  await (await caller.submit(Quote, "keep", 1)).result();

  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const listed = await plexus(["agents", "ls"], { env });
  const since = String.raw`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ`;
  const line = `^quote\\.get at ${info.instance} fails since ${since}: AGENT_FAILED`;
  expect(listed.stderr).toMatch(new RegExp(`${line}\n$`));
  const inspected = await plexus(["agents", "inspect", "quote"], { env });
  expect(inspected.stdout).toMatch(new RegExp(`^${info.instance} .* failing `, "m"));
  expect(inspected.stdout).toContain("keep (durable)");
  expect(inspected.stdout).toMatch(/ get 0, keep 0 +keep [01]/);
  expect(inspected.stdout).toMatch(/ keep 1 \(\d+\.\d ms\)$/m);
  expect(inspected.stdout).toMatch(new RegExp(`${line}: Error: no prices`, "m"));
  expect(inspected.stdout).not.toContain("\u001B[31m today");
  const json = await plexus(["agents", "ls", "--json"], { env });
  const found = JSON.parse(json.stdout) as InstanceInfo[];
  expect(found.filter(({ failing }) => failing)).toMatchObject([
    { instance: info.instance, failing: { get: { code: "AGENT_FAILED" } } },
  ]);
});

test("plexus load shows what is placed where, also by its former name balancer", async () => {
  const [host, client] = [await meshes.join({ name: "desk" }), await meshes.join()];
  const end = gate();
  const carry = async (): Promise<number> => (await end.opened, 1);
  await host.host(Porter, { carry, poison: () => 0 }, { taskConcurrency: 1 });
  await client.waitFor(Porter);
  const options = { placement: "peakEwma" } as const;
  const tasks = await Promise.all(upTo(3).map(() => client.submit(Porter, "carry", 0, options)));
  await expect
    .poll(async () => (await client.balance(Porter)).instances[0]?.tasks?.running)
    .toBe(1);
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const table = await plexus(["load"], { env });
  expect(table).toMatchObject({ code: 0, stderr: "" });
  expect(table.stdout).toMatch(/^AGENT +INSTANCE +WEIGHT +CALLS +QUEUED +TASKS +PLACED/);
  expect(table.stdout).toMatch(/porter +desk-\S+ +1 +0\/128 +0 +1\/1 +2/);
  const { stdout } = await plexus(["balancer", "porter", "--json"], { env });
  expect(JSON.parse(stdout)).toMatchObject({ instances: [{ agent: "porter", placed: 2 }] });
  expect(await plexus(["load", "nobody"], { env })).toMatchObject({ code: 3 });
  end.open();
  await Promise.all(tasks.map((task) => task.result()));
});

test("plexus locks shows who holds and who waits, and what for", async () => {
  const [one, two] = [await meshes.join({ name: "one" }), await meshes.join({ name: "two" })];
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const none = await plexus(["locks"], { env });
  expect(none).toMatchObject({ code: 0, stdout: `No locks in mesh ${meshes.name}.\n` });

  await using held = await one.lock("Order", { intent: "rename Order.total" });
  const givingUp = new AbortController();
  const { signal } = givingUp;
  const waiting = two.lock("Order", { intent: "split Order", wait: "10m", signal });
  await expect
    .poll(async () => (await one.locks())[0]?.waiters.length, { timeout: 20_000 })
    .toBe(1);

  const { code, stdout, stderr } = await plexus(["locks"], { env });
  expect([code, stderr]).toEqual([0, ""]);
  expect(stdout).toMatch(/^LOCK +WHO +STATE +FOR +TOKEN +INTENT/);
  expect(stdout).toMatch(/Order +one-\S+ +holds +\d+s +\d+ +rename Order\.total\n/);
  expect(stdout).toMatch(/ +two-\S+ +waits +\d+s +- +split Order\n/);
  const json = await plexus(["locks", "--json"], { env });
  expect(JSON.parse(json.stdout)).toMatchObject([
    {
      name: "Order",
      holder: { client: one.client, intent: "rename Order.total", token: held.token },
      waiters: [{ client: two.client, intent: "split Order" }],
    },
  ]);
  givingUp.abort();
  await expect(waiting).rejects.toMatchObject({ code: "CANCELED" });
});

interface Shown {
  readonly shards: readonly { readonly partition: number; readonly owner: string }[];
  readonly lastMovement?: { readonly moves: readonly { readonly partitions: number[] }[] };
}

test("plexus shards shows owners, epochs and the last movement, plexus agents inspect what an owner has", async () => {
  const [one, two, client] = [
    await meshes.join({ name: "one" }),
    await meshes.join({ name: "two" }),
    await meshes.join(),
  ];
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const shown = async (): Promise<Shown> => {
    const { stdout } = await plexus(["shards", "account", "--json"], { env });
    return JSON.parse(stdout) as Shown;
  };
  const { code, stdout } = await plexus(["shards"], { env });
  expect([code, stdout]).toEqual([0, `No entities in mesh ${meshes.name}.\n`]);
  expect(await plexus(["shards", "account"], { env })).toMatchObject({ code: 3 });

  const first = await hostAccounts(one);
  await client.get(Account, "ada").deposit({ cents: 5, note: "a" });
  const owners = async () => (await shown()).shards.map(({ owner }) => owner);
  await expect.poll(owners).toEqual(Array(8).fill(first.info.instance));
  expect((await shown()).lastMovement).toBeUndefined();

  const second = await hostAccounts(two);
  await vi.waitFor(
    async () => {
      const owned = (await client.shards(Account)).filter(
        ({ owner, state }) => owner === second.info.instance && state === "held",
      );
      expect(owned).toHaveLength(4);
      expect((await shown()).lastMovement?.moves[0]?.partitions).toHaveLength(4);
      for (const { info } of [first, second])
        expect(await client.agents.inspect(info.instance)).toMatchObject({
          shards: { partitions: 4 },
        });
    },
    { timeout: 90_000, interval: 200 },
  );
  const shared = await shown();
  const moves = shared.lastMovement!.moves;
  const { instance: from } = first.info;
  const { instance: to } = second.info;
  expect(moves).toMatchObject([{ entity: "account", from, to }]);
  const moved = shared.shards.filter(({ owner }) => owner === to).map(({ partition }) => partition);
  expect(moves[0]!.partitions).toEqual(moved);

  const table = await plexus(["shards", "--all"], { env });
  expect(table).toMatchObject({ code: 0, stderr: "" });
  expect(table.stdout).toMatch(/^ENTITY +PARTITION +OWNER +STATE +EPOCH +FOR/);
  expect(table.stdout).toMatch(/account +0 +(one|two)-\S+ +held +\d{13} +\d+s/);
  expect(table.stdout).toMatch(/The last change, \d+s ago, moved 4 of 8 partitions:/);
  expect(table.stdout).toMatch(new RegExp(`account +${from} +${to} +${moved.join(",")}\\n`));

  const inspected = await plexus(["agents", "inspect", "account"], { env });
  expect(inspected).toMatchObject({ code: 0, stderr: "" });
  expect(inspected.stdout).toMatch(/RUNNING +PARTITIONS +KEYS +ANSWERED/);
  expect(inspected.stdout).toMatch(/one-\S+ .* ready +0 +4 +\d +.*deposit 1/);
  const { stdout: json } = await plexus(["agents", "inspect", "account", "--json"], { env });
  expect(JSON.parse(json)).toMatchObject({
    name: "account",
    instances: [{ shards: { partitions: 4 } }, { shards: { partitions: 4 } }],
  });
});

const Trader = agent("trader", {
  capabilities: {
    quote: numbers,
    buy: { ...numbers, durable: true },
  },
});
const echo = (n: number): number => n;

test("plexus halt stops what it names, tells of it everywhere, and plexus resume goes on", async () => {
  const host = await meshes.join();
  await host.host(Trader, { quote: echo, buy: echo });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const run = (...args: string[]) => plexus(args, { env });
  const json = async (...args: string[]) => JSON.parse((await run(...args, "--json")).stdout);

  expect(await run("halt")).toMatchObject({
    code: 0,
    stdout: `Nothing is halted in mesh ${meshes.name}.\n`,
  });
  const halted = await run("halt", "trader.buy", "--reason", "it buys\n\u001B[31mtoo much");
  expect([halted.code, halted.stderr]).toEqual([0, ""]);
  expect(halted.stdout).toMatch(/^trader\.buy is halted since \S+Z by \S+: it buys.*too much\n/);
  expect(halted.stdout).toContain("plexus resume trader.buy\n");
  expect(halted.stdout).not.toContain("\u001B");

  const [listed] = await json("halt");
  expect(listed).toMatchObject({ agent: "trader", capability: "buy", at: expect.any(Number) });
  expect(await json("agents", "ls")).toMatchObject([{ agent: "trader", halts: [listed] }]);
  expect(await json("agents", "inspect", "trader")).toMatchObject({ halts: [listed] });
  expect((await run("agents", "inspect", "trader")).stdout).toContain("trader.buy is halted");
  expect((await run("task", "submit", "trader", "buy", "2")).stderr).toMatch(
    /^trader\.buy is halted .*\nThe task waits for: plexus resume trader\.buy\n$/,
  );
  const task = await host.submit(Trader, "buy", 1);
  expect(await json("task", "show", task.id)).toMatchObject({ state: "submitted", halt: listed });
  expect((await run("task", "show", task.id)).stdout).toContain("trader.buy is halted");

  for (const target of ["trader", "--all"]) {
    expect(await run("resume", target)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("plexus resume trader.buy"),
    });
  }
  expect(await json("resume", "trader.buy")).toEqual({ resumed: listed, halts: [] });
  expect(await task.result()).toBe(1);
  const instances: InstanceInfo[] = await json("agents", "ls");
  expect(instances[0]).not.toHaveProperty("halts");
});

test("plexus halt says what it cannot do", async () => {
  const host = await meshes.join();
  await host.host(Trader, { quote: echo, buy: echo });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const run = (...args: string[]) => plexus(args, { env });
  const unnamed = { code: 2, stderr: expect.stringContaining("--all") };
  const [absent, bare, both, none, bad] = [
    await run("halt", "trade"),
    await run("halt", "--finish"),
    await run("halt", "trader", "--all"),
    await run("resume"),
    await run("halt", "a.b.c"),
  ];
  expect(absent).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("Did you mean trader?"),
  });
  expect(bare).toMatchObject(unnamed);
  expect(both).toMatchObject(unnamed);
  expect(none).toMatchObject(unnamed);
  expect(bad).toMatchObject({ code: 2, stderr: expect.stringContaining("agent.capability") });
});
