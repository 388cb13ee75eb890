import { writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { agent, topic, type MeshError } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import type { ConnectOptions } from "../../connect-options.ts";
import { connect, type Mesh } from "../../mesh.ts";
import { Account, accountHandlers } from "../../../../../test/support/account.ts";
import { silent } from "../../../../../test/support/mesh.ts";

const number = z.number();
const Desk = agent("desk", {
  capabilities: {
    quote: { input: number, output: number },
    settle: { input: number, output: number, durable: true },
  },
});
const desk = { quote: (n: number) => n + 1, settle: (n: number) => n * 2 };
const Bars = topic("bars.{symbol}", { schema: z.object({ symbol: z.string() }) });
const Fills = topic("fills", { schema: number, durable: true });
const deposit = (mesh: Mesh) => mesh.get(Account, "ada").deposit({ cents: 1, note: "" });
/** Far below any time-out, with room for a busy machine. */
const SOON_MS = 5_000;

interface Denied {
  readonly publish?: string[];
  readonly subscribe?: string[];
  readonly responses?: true;
}

/** A broker where `caller` may do everything, and `host` all but what is denied at the time. */
async function startOffice(denied: Denied = {}, subscriptions = 1_000) {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(await mkdtempDisposable(join(tmpdir(), "plexus-stopped-")));
  const write = ({ publish = [], subscribe = [], responses }: Denied): void => {
    const permissions = {
      publish: { allow: [">"], deny: publish },
      subscribe: { allow: [">"], deny: subscribe },
      ...(responses && { allow_responses: true, publish: ["plexus.>", "$JS.>", "$KV.>"] }),
    };
    const users = [
      { user: "caller", password: "p" },
      { user: "host", password: "p", permissions },
    ];
    writeFileSync(
      join(folder.path, "users.conf"),
      `users: ${JSON.stringify(users).replaceAll("}]", "} ]")}\n`,
    );
  };
  write(denied);
  // The broker reads it beside its own folder: it takes no absolute path.
  const config = `max_subscriptions: ${subscriptions}\nauthorization { include "../${basename(folder.path)}/users.conf" }`;
  const broker = stack.use(await startBroker({ config }));
  const common = { servers: broker.url, password: "p", http: false, log: silent } as const;
  return {
    join: async (user: "host" | "caller", options: ConnectOptions = {}) =>
      stack.use(await connect({ ...common, user, name: user, ...options })),
    deny: (now: Denied): void => {
      write(now);
      process.kill(broker.pid!, "SIGHUP");
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

async function refusal(work: Promise<unknown>): Promise<string> {
  const began = performance.now();
  const outcome = await work.then(
    () => "it succeeded",
    ({ code, message }: MeshError) => `${code}: ${message}`,
  );
  expect(performance.now() - began).toBeLessThan(SOON_MS);
  return outcome;
}

/** Subscribes until the broker refuses; returns what makes room again. */
async function useUp(mesh: Mesh): Promise<() => Promise<unknown>> {
  const held: AsyncDisposable[] = [];
  for (;;) {
    const one = await mesh
      .subscribe(Bars, () => 0, { where: { symbol: "x" } })
      .catch(() => undefined);
    if (one === undefined)
      return () => Promise.all(held.map(async (each) => each[Symbol.asyncDispose]()));
    held.push(one);
  }
}

test("who waits for a task that its host has no subscription left for is told, and it runs once there is room", async () => {
  await using office = await startOffice({}, 60);
  const [host, caller] = [await office.join("host"), await office.join("caller")];
  await host.host(Desk, desk);
  expect(await (await caller.submit(Desk, "settle", 1)).result()).toBe(2);
  const makeRoom = await useUp(host);
  // More tenants than there are subscriptions for the lanes to take turns with.
  const tasks = await Promise.all(
    Array.from({ length: 8 }, (_, n) => caller.submit(Desk, "settle", 2, { tenant: `t${n}` })),
  );
  const outcomes = await Promise.all(tasks.map((task) => refusal(task.result())));
  const refused = outcomes.filter((one) => one !== "it succeeded");
  expect(refused).not.toEqual([]);
  for (const one of refused)
    expect(one).toMatch(/^LIMIT_EXCEEDED.*cannot fetch tasks.*max_subscriptions/);
  await makeRoom();
  const results = () => Promise.all(tasks.map((task) => task.result().catch(String)));
  await expect.poll(results, { timeout: 15_000, interval: 200 }).toEqual(tasks.map(() => 4));
});

test("a reader of stored events without a subscription left is refused", async () => {
  await using office = await startOffice({}, 30);
  const host = await office.join("host");
  await host.publish(Fills, 1);
  await useUp(host);
  for (const options of [{ name: "books" }, { from: "all" }] as const) {
    expect(await refusal(host.subscribe(Fills, () => 0, options))).toMatch(
      /^LIMIT_EXCEEDED.*max_subscriptions/,
    );
  }
});

test("a command for a partition that its host has no subscription left for is refused", async () => {
  await using office = await startOffice({}, 24);
  const [host, caller] = [await office.join("host"), await office.join("caller")];
  await host.host(Account, accountHandlers);
  await caller.agents.waitFor(Account);
  const keys = Array.from({ length: 40 }, (_, n) => caller.get(Account, `k${n}`));
  const outcomes = await Promise.all(
    keys.map((key) => refusal(key.deposit({ cents: 1, note: "" }))),
  );
  const refused = outcomes.filter((one) => one !== "it succeeded");
  expect(refused).not.toEqual([]);
  for (const one of refused) expect(one).toMatch(/^LIMIT_EXCEEDED.*max_subscriptions/);
});

test("who is denied one capability or command cannot host, and who is denied some events is warned", async () => {
  const subscribe = [
    "plexus.rpc.desk.quote.>",
    "plexus.rpc.account.deposit.>",
    "plexus.evt.bars.SPX",
  ];
  await using office = await startOffice({ subscribe });
  const warnings: string[] = [];
  const log = { ...silent, warn: (_: object, text: string) => void warnings.push(text) };
  const host = await office.join("host", { log });
  expect(await refusal(host.host(Desk, desk))).toMatch(
    /^UNAUTHORIZED.*is denied plexus.rpc.desk.quote.>\.$/,
  );
  expect(await refusal(host.host(Account, accountHandlers))).toMatch(
    /^UNAUTHORIZED.*may not host account/,
  );
  expect(host.agents()).toEqual([]);
  await host.subscribe(Bars, () => 0);
  await expect.poll(() => warnings).toEqual([expect.stringMatching(/denied plexus.evt.bars.SPX$/)]);
});

test("a caller whose inbox its host may not answer to is told what to allow, and others are answered", async () => {
  await using office = await startOffice({ publish: ["_INBOX.clerk.>"] });
  const host = await office.join("host");
  await host.host(Desk, desk);
  await host.host(Account, accountHandlers);
  const clerk = await office.join("caller", { inboxPrefix: "_INBOX.clerk" });
  const told = /^UNAUTHORIZED: .*may have run.*cannot answer.*publish on _INBOX.clerk.>/;
  expect(await refusal(clerk.get(Desk).quote(1))).toMatch(told);
  expect(await refusal(deposit(clerk))).toMatch(told);
  expect(await (await office.join("caller")).get(Desk).quote(1)).toBe(2);
});

test("a host that may answer each request once is not taken for stopped by a call that takes long", async () => {
  await using office = await startOffice({ responses: true });
  const host = await office.join("host");
  const Teller = agent("teller", { capabilities: { quote: { input: number, output: number } } });
  await host.host(Teller, {
    quote: (n) => new Promise<number>((end) => setTimeout(end, 1_200, n)),
  });
  const caller = await office.join("caller");
  expect(await caller.get(Teller).quote(1)).toBe(1);
  expect(caller.agents().map(({ obstacles }) => obstacles)).toEqual([undefined]);
});

test("a host that loses the permissions to fetch tasks and to fire schedules says so, until it has them again", async () => {
  await using office = await startOffice();
  const [host, caller] = [await office.join("host"), await office.join("caller")];
  await host.host(Desk, desk);
  office.deny({ publish: ["$JS.API.CONSUMER.MSG.NEXT.>", "$KV.plexus-leases.>"] });
  await caller.schedules.set("daily", { every: "1d", agent: Desk, capability: "settle", input: 1 });
  const stopped = () =>
    caller.agents().flatMap(({ obstacles = [] }) => obstacles.map(({ stops }) => stops));
  await expect
    .poll(() => new Set(stopped()), { timeout: 15_000, interval: 200 })
    .toEqual(new Set(["schedules", "tasks"]));
  const task = await caller.submit(Desk, "settle", 2);
  expect(await refusal(task.result())).toMatch(/^UNAUTHORIZED.*CONSUMER.MSG.NEXT.plexus-tasks/);
  expect((await caller.schedules.get("daily"))?.problem).toContain("$KV.plexus-leases.>");
  office.deny({});
  await expect.poll(stopped, { timeout: 15_000, interval: 200 }).toEqual([]);
  expect(await task.result()).toBe(4);
});

test.each([
  ["write the schedules", "$KV.plexus-+schedules.>", "+schedules"],
  ["read the schedules", "$JS.API.STREAM.INFO.KV_plexus-+schedules", "+schedules"],
  ["read their lease", "$JS.API.STREAM.MSG.GET.KV_plexus-leases", "plexus-leases"],
])("a host that may not %s says so, until it may", async (_, subject, named) => {
  await using office = await startOffice();
  const [host, caller] = [await office.join("host"), await office.join("caller")];
  await host.host(Desk, desk);
  office.deny({ publish: [subject] });
  await caller.schedules.set("often", { every: "1s", agent: Desk, capability: "settle", input: 1 });
  const obstacles = () => caller.agents().flatMap((instance) => instance.obstacles ?? []);
  await expect
    .poll(obstacles, { timeout: 15_000, interval: 200 })
    .toMatchObject([{ stops: "schedules", message: expect.stringContaining(named) }]);
  office.deny({});
  await expect.poll(obstacles, { timeout: 20_000, interval: 200 }).toEqual([]);
});

test("a host that may not listen any more tells callers why it has left", async () => {
  await using office = await startOffice();
  const [host, caller] = [await office.join("host"), await office.join("caller")];
  await host.host(Desk, desk);
  await caller.agents.waitFor(Desk);
  office.deny({ subscribe: ["plexus.rpc.>"] });
  await expect.poll(() => caller.agents()).toEqual([]);
  expect(await refusal(caller.get(Desk).quote(1))).toMatch(
    /^UNAUTHORIZED.*cannot hear calls.*plexus.rpc.desk.>/,
  );
});

test("a host whose record has expired as it may not write any more tells callers why", async () => {
  await using office = await startOffice();
  const [host, caller] = [await office.join("host"), await office.join("caller")];
  await host.host(Desk, desk);
  await host.host(Account, accountHandlers);
  await deposit(caller);
  office.deny({ publish: ["$KV.>"] });
  await expect.poll(() => caller.agents(), { timeout: 20_000, interval: 200 }).toEqual([]);
  const told = /^UNAUTHORIZED.*cannot stay in the registry.*\$KV.plexus-registry.>/;
  expect(await refusal(caller.get(Desk).quote(1))).toMatch(told);
  expect(await refusal(deposit(caller))).toMatch(told);
  office.deny({});
});
