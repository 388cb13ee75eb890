import { agent, journal, state, topic } from "@plexus/core";
import { startBroker, type Broker } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { Account, hostAccounts } from "../../../../../test/support/account.ts";
import { freePort } from "../../../../../test/support/free-port.ts";
import { meshName, silent, upTo } from "../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../test/support/time.ts";
import type { Logger } from "../../base/log.ts";
import { connect, type Mesh } from "../../mesh.ts";
import { probeBroker } from "../diagnosis/broker-probe.ts";

const Desk = agent("desk", {
  capabilities: {
    call: { input: z.number(), output: z.number() },
    run: { input: z.number(), output: z.number(), durable: true },
  },
});
const Fills = topic("fills", { schema: z.number(), durable: true });
const Ledger = journal("ledger", { events: { booked: z.number() } });
const Flags = state("flags", { schema: z.number() });
const ACCOUNTS = {
  accounts: { A: { users: [{ user: "a", password: "a" }] }, SYS: {} },
  system_account: "SYS",
};
const WITH_JETSTREAM = {
  ...ACCOUNTS,
  accounts: { ...ACCOUNTS.accounts, A: { ...ACCOUNTS.accounts.A, jetstream: "enabled" } },
};

interface Site extends AsyncDisposable {
  readonly broker: Broker;
  readonly leafPort: number;
}

/** Starts a server that others may join as leaf nodes; with `hub`, it is a leaf node itself. */
async function startSite(name: string, domain?: string, hub?: Site): Promise<Site> {
  const leafPort = await freePort();
  const urls = [`nats://a:a@127.0.0.1:${hub?.leafPort}`];
  const broker = await startBroker({
    serverName: name,
    jetstream: domain !== undefined,
    config: {
      ...(domain === undefined ? ACCOUNTS : { ...WITH_JETSTREAM, jetstream: { domain } }),
      leafnodes: {
        listen: `127.0.0.1:${leafPort}`,
        ...(hub === undefined ? {} : { remotes: [{ urls, account: "A" }] }),
      },
    },
  });
  return { broker, leafPort, [Symbol.asyncDispose]: () => broker[Symbol.asyncDispose]() };
}

const join = (
  { broker }: Site,
  mesh: string,
  domain?: string,
  log: Logger = silent,
): Promise<Mesh> =>
  connect({
    servers: broker.url,
    user: "a",
    password: "a",
    mesh,
    http: false,
    log,
    ...(domain === undefined ? {} : { domain }),
  });

/** A log that keeps what its errors say. */
const keeping = (errors: string[]): Logger => ({
  ...silent,
  error: ({ err }: { err?: Error }) => void errors.push(`${err?.message}`),
});

/** Uses whatever a mesh keeps at its broker, from both ends. */
async function useEverything(center: Mesh, edge: Mesh): Promise<void> {
  const runs: number[] = [];
  const work = (n: number): number => {
    runs.push(n);
    return n * 2;
  };
  await center.host(Desk, { call: (n) => n + 1, run: work });
  await edge.agents.waitFor(Desk);
  expect(await edge.get(Desk).call(1)).toBe(2);
  await edge.host(Desk, { call: (n) => n + 1, run: work });
  const tasks = await Promise.all(
    upTo(30).map((n) => (n % 2 ? center : edge).submit(Desk, "run", n)),
  );
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual(upTo(30).map((n) => 2 * n));
  expect(runs.toSorted((a, b) => a - b)).toEqual(upTo(30));

  const held = await center.lease("boss", { wait: 0 });
  await expect(edge.lease("boss", { wait: 0 })).rejects.toMatchObject({ code: "CONFLICT" });
  await held.release();
  await (await edge.lease("boss", { wait: "10s" })).release();

  const heard: number[] = [];
  await edge.subscribe(Fills, (n) => void heard.push(n), { name: "edge", from: "all" });
  await center.publish(Fills, 1);
  await edge.publish(Fills, 2);
  await expect.poll(() => heard).toEqual([1, 2]);

  await edge.journal(Ledger).append("k", { type: "booked", data: 5 });
  const read = await Array.fromAsync(center.journal(Ledger).read(), ({ data }) => data);
  expect(read).toEqual([5]);
  await edge.state(Flags).set("a", 7);
  expect((await center.state(Flags).get("a"))?.value).toBe(7);
  await edge.bucket("cache").put("b", 8);
  expect((await center.bucket("cache").get("b"))?.value).toBe(8);
  await hostAccounts(center);
  expect(await edge.get(Account, "ada").deposit({ cents: 5, note: "a" })).toBe(5);
}

describe("a mesh that the hub of leaf nodes keeps", () => {
  test("takes in processes at a leaf without JetStream", async () => {
    await using hub = await startSite("hub", "center");
    await using leaf = await startSite("leaf", undefined, hub);
    const mesh = meshName();
    await using center = await join(hub, mesh);
    await using edge = await join(leaf, mesh, "center");
    await useEverything(center, edge);
    expect(edge.agents(Desk)).toHaveLength(2);
  });

  test("takes in processes at a leaf of a leaf, each with JetStream of its own", async () => {
    await using hub = await startSite("hub", "center");
    await using leaf = await startSite("leaf", "plant", hub);
    await using far = await startSite("far", "machine", leaf);
    const mesh = meshName();
    await using center = await join(hub, mesh);
    await using edge = await join(far, mesh, "center");
    await useEverything(center, edge);
    expect(edge.agents(Desk)).toHaveLength(2);
  });
});

describe("a mesh of which a process would keep a part in another domain", () => {
  test("refuses it, whichever side it is at, and names the domain to choose", async () => {
    await using hub = await startSite("hub", "center");
    await using leaf = await startSite("leaf", "plant", hub);
    const mesh = meshName();
    await using _ = await join(hub, mesh);
    const refused = {
      code: "INCOMPATIBLE_BROKER",
      message: expect.stringMatching(/domain center.*plant.*PLEXUS_DOMAIN/),
    };
    await expect
      .poll(() => join(leaf, mesh).catch((error: unknown) => error))
      .toMatchObject(refused);
    await using other = await join(leaf, meshName());
    expect(other.connected).toBe(true);
    await using edge = await join(leaf, mesh, "center");
    await expect(join(leaf, mesh)).rejects.toMatchObject(refused);
    expect(edge.connected).toBe(true);
  });

  test("tells of it when the leaf's link to the hub comes up only later", async () => {
    await using hub = await startSite("hub", "center");
    await using leaf = await startSite("leaf", "plant", hub);
    const mesh = meshName();
    await hub.broker.stop();
    const errors: string[] = [];
    const log = {
      ...silent,
      error: ({ err }: { err?: Error }, text: string) =>
        void errors.push(`${text}: ${err?.message}`),
    };
    await using stack = new AsyncDisposableStack();
    stack.use(await join(leaf, mesh, undefined, log));
    await hub.broker.restart();
    stack.use(await join(hub, mesh, undefined, log));
    await expect
      .poll(() => errors.join("\n"), { timeout: 30_000, interval: 250 })
      .toMatch(/the mesh is split: .*(?:center.*plant|plant.*center)/);
  });

  test("takes no task that both domains would execute, until the processes in one of them have ended", async () => {
    await using hub = await startSite("hub", "center");
    await using leaf = await startSite("leaf", "plant", hub);
    const mesh = meshName();
    await using stray = await join(leaf, mesh); // no process is there to object
    const held = await stray.lease("early", { ttl: scaled(3_000) });
    await using center = await join(hub, mesh, "center");
    const submit = (): Promise<unknown> =>
      center.submit(Desk, "run", 1).then(
        () => "stored",
        (error: unknown) => error,
      );
    await expect.poll(submit, { timeout: 30_000, interval: 250 }).toMatchObject({
      code: "INCOMPATIBLE_BROKER",
      message: expect.stringMatching(/domains center and plant.*PLEXUS_DOMAIN/),
    });
    const split = { code: "INCOMPATIBLE_BROKER" };
    await expect(center.lock("one", { intent: "be alone" })).rejects.toMatchObject(split);
    await expect(center.lease("one")).rejects.toMatchObject(split);
    await expect(center.halt("desk")).rejects.toMatchObject(split); // here it is halted
    await center.resume("desk");
    await using newcomer = await join(hub, mesh);
    await expect(newcomer.submit(Desk, "run", 2)).rejects.toMatchObject(split);
    await expect.poll(() => String(held.signal.reason)).toContain("another JetStream domain");
    const access = { servers: [hub.broker.url], user: "a", password: "a", timeoutMs: 5_000 };
    expect((await probeBroker({ ...access, mesh })).jetstream).toMatchObject({
      domain: "center",
      otherDomains: ["plant"],
    });
    await stray.close();
    await expect.poll(submit, { timeout: 30_000, interval: 250 }).toBe("stored");
  });

  test("counts a task as stored only by its own domain, and tells of streams that are left in another", async () => {
    await using hub = await startSite("hub", "center");
    await using leaf = await startSite("leaf", "plant", hub);
    const mesh = meshName();
    const stray = await join(leaf, mesh); // no process is there to object
    await stray.submit(Desk, "run", 0);
    await stray.close();
    const errors: string[] = [];
    await using stack = new AsyncDisposableStack();
    const nearer: string[] = [];
    const center = stack.use(await join(hub, mesh, undefined, keeping(nearer)));
    const edge = stack.use(await join(leaf, mesh, "center", keeping(errors)));
    await center.host(Desk, { call: (n) => n, run: (n) => 2 * n });
    expect(await (await edge.submit(Desk, "run", 4)).result()).toBe(8);
    expect(errors.join("\n")).toContain(`nats stream rm ${mesh}-tasks --js-domain plant`);
    await center.submit(Desk, "run", 4); // its own domain is the faster one
    await expect
      .poll(() => nearer.join("\n"), { timeout: 30_000, interval: 250 })
      .toMatch(/nats stream rm \S+ --js-domain plant/);
    await hub.broker.stop();
    await expect(edge.submit(Desk, "run", 5, { timeout: "2s" })).rejects.toBeInstanceOf(Error);
  });
});
