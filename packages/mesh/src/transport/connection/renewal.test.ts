import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { TrustAuthority, agent, sleep, topic } from "@plexus/core";
import { startBroker, startCluster, startProxy, type Broker } from "@plexus/testing";
import { afterAll, beforeAll, describe, test, vi } from "vitest";
import { z } from "zod";
import { PatientAccount, hostAccounts } from "../../../../../test/support/account.ts";
import { gate, meshName, metric, silent } from "../../../../../test/support/mesh.ts";
import { createOperator } from "../../../../../test/support/operator.ts";
import { sized } from "../../../../../test/support/size.ts";
import { rejections } from "../../../../../test/support/trusted.ts";
import type { ConnectOptions } from "../../connect-options.ts";
import { connect, type Mesh } from "../../mesh.ts";
import { sessionOf } from "../../session-of.ts";
import { prepareLogin } from "./credentials.ts";

const number = { input: z.number(), output: z.number() };
const Desk = agent("desk", {
  capabilities: {
    book: number,
    settle: { ...number, durable: true },
    count: { input: z.void(), output: z.void(), stream: z.number() },
  },
});
const Slow = agent("slow", { capabilities: { wait: number } });
const Ticks = topic("ticks", { schema: z.number() });

/** Whether a load runs at full speed all the time, or only while a connection moves. */
const HURRIES = sized(false, true);
const operator = createOperator();
const folder = mkdtempSync(join(tmpdir(), "plexus-renewal-"));
let broker: Broker;
beforeAll(async () => {
  broker = await startBroker({ config: operator.config });
});
afterAll(async () => {
  await broker[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true });
});

const renewals = (mesh: Mesh) => metric(mesh, "plexus_credentials_renewals_total");
const reconnects = (mesh: Mesh) => metric(mesh, "plexus_reconnects_total");
const moving = (mesh: Mesh) => sessionOf(mesh).requireOpen().link.renewing;
const beginsToMove = (mesh: Mesh) =>
  vi.waitUntil(() => moving(mesh), { interval: 1, timeout: 15_000 });
const counted = (length: number) => Array.from({ length }, (_, n) => n);

/** May answer only what it was asked. */
const user = (mesh: string, expiresInS = 3_600): string =>
  operator.user("member", {
    expiresInS,
    permissions: {
      pub: { allow: [`${mesh}.>`, "$JS.>", "$KV.>", `_INBOX.${mesh}.*.probe`] },
      resp: { max: -1, ttl: 600e9 },
    },
  });

async function member(name: string, options: ConnectOptions = {}, expiresInS?: number) {
  const file = join(folder, meshName());
  const write = (text = user(name)) => writeFileSync(file, text);
  write(user(name, expiresInS));
  const lines: string[] = [];
  const note = ({ err }: { err?: Error }, text?: string) => void lines.push(err?.message ?? text!);
  const log = { ...silent, warn: note, error: note };
  const login = options.authenticator ? {} : { creds: file };
  const mesh = await connect({
    servers: broker.url,
    mesh: name,
    http: false,
    log,
    ...login,
    ...options,
  });
  return { mesh, write, lines, [Symbol.asyncDispose]: () => mesh.close() };
}

describe.concurrent("new credentials", () => {
  test.for(["one broker", "a cluster"])(
    "lose and repeat nothing under load, on %s",
    async (where, { expect }) => {
      await using cluster =
        where === "a cluster" ? await startCluster({ config: operator.config }) : undefined;
      const name = meshName();
      await using host = await member(name, { servers: cluster?.url ?? broker.url });
      await using caller = await member(name, { servers: cluster?.urls[1] ?? broker.url });
      const [booked, settled, heard, shared, streamed] = [[], [], [], [], []] as [
        number[],
        number[],
        number[],
        number[],
        number[],
      ];
      const stop = new AbortController();
      await host.mesh.host(Desk, {
        book: (n) => booked.push(n),
        settle: (n) => settled.push(n),
        async *count() {
          for (let n = 0; !stop.signal.aborted; await sleep(2)) yield n++;
        },
      });
      await host.mesh.subscribe(Ticks, (n) => void heard.push(n));
      await host.mesh.subscribe(Ticks, (n) => void shared.push(n), { group: "all" });
      const desk = caller.mesh.get(Desk);
      await (await caller.mesh.submit(Desk, "settle", -1)).result();
      const bucket = caller.mesh.bucket("same");
      await bucket.put("answer", 1);
      const repeat = async (work: (n: number) => unknown): Promise<number> => {
        let n = 0;
        while (!stop.signal.aborted) {
          await work(n++);
          if (!HURRIES && !moving(host.mesh) && !moving(caller.mesh)) await sleep(20);
        }
        return n;
      };
      const renew = async (): Promise<void> => {
        for (const round of [1, 2, 3]) {
          for (const one of [host, caller]) one.write();
          for (const one of [host, caller]) await expect.poll(() => renewals(one.mesh)).toBe(round);
        }
      };
      const [calls, tasks, events] = await Promise.all([
        repeat((n) => desk.book(n)),
        repeat(async (n) => (await caller.mesh.submit(Desk, "settle", n)).result()),
        repeat((n) => Promise.all([caller.mesh.publish(Ticks, n), sleep(1)])),
        repeat(() => bucket.get("answer")),
        Array.fromAsync(desk.count.stream(), (n) => streamed.push(n)),
        renew().finally(() => stop.abort()),
      ]);
      expect(booked).toEqual(counted(calls));
      expect(settled).toEqual([-1, ...counted(tasks)]);
      expect(streamed).toEqual(counted(Math.max(10, streamed.length)));
      await expect.poll(() => heard).toEqual(counted(events));
      await expect.poll(() => shared.toSorted((a, b) => a - b)).toEqual(counted(events));
      expect([await reconnects(host.mesh), await reconnects(caller.mesh)]).toEqual([0, 0]);
    },
  );

  test("let calls and commands outlast the old ones", async ({ expect }) => {
    const name = meshName();
    await using caller = await member(name);
    await using host = await member(name);
    const old = sessionOf(host.mesh).requireOpen().link.connection;
    const expired = old.closed();
    const [called, commanded] = [gate(), gate()];
    await host.mesh.host(Slow, { wait: (n) => (called.open(), expired.then(() => n)) });
    await hostAccounts(
      host.mesh,
      { deposit: () => (commanded.open(), expired.then(() => 2)) },
      {},
      PatientAccount,
    );
    const answers = Promise.all([
      caller.mesh.get(Slow).wait(1),
      caller.mesh.get(PatientAccount, "a").deposit({ cents: 2, note: "" }),
    ]);
    await Promise.all([called.opened, commanded.opened]);
    host.write();
    await expect.poll(() => renewals(host.mesh)).toBe(1);
    await old.close(); // as their expiry would
    expect(await answers).toEqual([1, 2]);
    const Late = agent("late", { capabilities: { echo: number } });
    await caller.mesh.host(Late, { echo: (n) => n });
    await expect.poll(() => host.mesh.agents(Late).length).toBe(1);
    expect(await reconnects(host.mesh)).toBe(0);
  });

  test("are in use after a broker has died during the move", async ({ expect }) => {
    await using own = await startBroker({ config: operator.config });
    await using one = await member(meshName(), { servers: own.url });
    const heard: number[] = [];
    await one.mesh.subscribe(Ticks, (n) => void heard.push(n));
    one.write(user(one.mesh.mesh, 86_400));
    await beginsToMove(one.mesh);
    await own.kill();
    await own.restart();
    await expect.poll(() => reconnects(one.mesh)).toBeGreaterThan(0);
    await expect
      .poll(() => metric(one.mesh, "plexus_credentials_expiry_seconds"))
      .toBeGreaterThan(Date.now() / 1_000 + 80_000);
    for (const n of [1, 2]) await one.mesh.publish(Ticks, n);
    await expect.poll(() => heard).toEqual([1, 2]);
  });

  test("that are bad are logged, and the old connection stays", async ({ expect }) => {
    await using one = await member(meshName());
    await one.mesh.host(Slow, { wait: (n) => n });
    const deaf = operator.user("deaf", { permissions: { sub: { allow: ["nothing"] } } });
    for (const [text, why] of [
      ["half a fi", /it holds no credentials/],
      [operator.user("old", { expiresInS: -60 }), /not renewed.*user old .*expired at/],
      [deaf, /not renewed.*subscribe/],
    ] as const) {
      one.write(text);
      await expect.poll(() => one.lines.at(-1)).toMatch(why);
      expect(await one.mesh.get(Slow).wait(1)).toBe(1);
    }
    expect(await renewals(one.mesh)).toBe(0);
    one.write();
    await expect.poll(() => renewals(one.mesh)).toBe(1);
    expect(await reconnects(one.mesh)).toBe(0);
  });
});

// Apart from those above, whose load would use up the credentials' time.
describe.concurrent("before credentials expire, new ones", () => {
  test("are asked of an authenticator", async ({ expect }) => {
    const name = meshName();
    let seconds = 6;
    const authenticator = (nonce?: string) =>
      prepareLogin({ creds: user(name, seconds) }, () => undefined).authenticate(nonce);
    await using one = await member(name, { authenticator });
    seconds = 3_600;
    await expect.poll(() => renewals(one.mesh)).toBe(1);
    expect(await reconnects(one.mesh)).toBe(0);
  });

  test("are asked for by a warning and a metric", async ({ expect }) => {
    const beforeS = Math.floor(Date.now() / 1_000);
    await using one = await member(meshName(), {}, 6);
    const afterS = Date.now() / 1_000;
    await expect.poll(() => one.lines.join()).toMatch(/expire soon/);
    const expiry = await metric(one.mesh, "plexus_credentials_expiry_seconds");
    expect(expiry).toSatisfy((s: number) => s >= beforeS + 6 && s <= afterS + 6);
  });
});

test("new credentials make no signed event of a burst look like a replay", async ({ expect }) => {
  const name = meshName();
  const trust = TrustAuthority.create(name, {
    protection: "signed",
    roles: { all: { "*": "serve" } },
  });
  await using source = await member(name, { identity: trust.issue("source", "all") });
  await using far = await startProxy({ target: broker.url }); // so that the move spans bursts
  await using sink = await member(name, {
    servers: far.url,
    identity: trust.issue("sink", "all"),
  });
  const Bars = topic("bars.{n}", { schema: z.object({ n: z.number() }) }); // a message for each
  let [sent, heard] = [0, 0];
  await sink.mesh.subscribe(Bars, () => void heard++, { group: "all" });
  const { link } = sessionOf(sink.mesh).requireOpen();
  const old = link.connection;
  sink.write();
  await beginsToMove(sink.mesh);
  for (; link.connection === old; await turn()) {
    await Promise.all(counted(300).map(() => source.mesh.publish(Bars, { n: sent++ })));
  }
  await expect.poll(async () => [heard, await rejections(sink.mesh)]).toEqual([sent, {}]);
});
