import { readFileSync } from "node:fs";
import { connect, credsAuthenticator } from "@nats-io/transport-node";
import { agent, journal, role, state } from "@plexus/core";
import { provision } from "@plexus/mesh";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const numbers = { input: z.number(), output: z.number() };
const Risk = agent("risk", {
  capabilities: { approve: { ...numbers, durable: { retry: { attempts: 2, first: "10ms" } } } },
});
const Ledger = journal("ledger", { events: { noted: z.number() } });
const Moods = state("moods", { schema: z.number(), storage: "memory" });
const ROLES = [
  role("idle", {}),
  role("judge", { hosts: [Risk] }),
  role("desk", { calls: [Risk], submits: [Risk], writes: [Ledger, Moods], locks: ["books"] }),
  role("janitor", { deadLetters: [Risk], drains: [Risk], compacts: [Ledger] }),
  role("operator", { operates: ["tail", "audit", "tokens"] }),
];

let site: Awaited<ReturnType<typeof startSecured>>;
beforeAll(async () => {
  site = await startSecured(ROLES, { log: silent });
});
afterAll(() => site[Symbol.asyncDispose]());
const join = (name: string) => site.join(name, name);

test("where no host runs, a role hears of its missing right, and one that has it of the missing host", async () => {
  await expect((await join("idle")).get(Risk).approve(1)).rejects.toMatchObject({
    code: "UNAUTHORIZED",
    message: "Role idle may not call risk.approve. Add to the role: calls: [risk]",
    details: { role: "idle", add: ["calls: [risk]"] },
  });
  await expect((await join("desk")).get(Risk).approve(1)).rejects.toMatchObject({
    code: "NO_AGENT",
  });
});

test("a lock that is held is refused without waiting for it", async () => {
  await using _ = await site.admin.lock("a till", { intent: "hold it" });
  const wanted = (await join("desk")).lock("a till", { intent: "test", wait: "1h" });
  await expect(wanted).rejects.toThrow('Add to the role: locks: ["a till"]');
});

test("dead letters and draining take rights of their own", async () => {
  const [judge, desk, janitor] = [await join("judge"), await join("desk"), await join("janitor")];
  let broken = true;
  const { info } = await judge.host(Risk, {
    approve: (n) => (broken ? Promise.reject(new Error("broken")) : n),
  });
  const task = await desk.submit(Risk, "approve", 1);
  await expect(task.result()).rejects.toThrow("broken");
  await expect.poll(() => janitor.tasks.deadLetters.list()).toHaveLength(1);
  broken = false;
  await expect(desk.tasks.deadLetters.retry(task.id)).rejects.toThrow("deadLetters: [risk]");
  expect(await (await janitor.tasks.deadLetters.retry(task.id)).result()).toBe(1);
  await expect(desk.agents.drain(info.instance)).rejects.toThrow("drains: [risk]");
  await janitor.agents.drain(info.instance);
  await expect.poll(() => desk.agents(Risk)).toEqual([]);
});

test("a writer of a journal may not compact it", async () => {
  const ledger = (await join("desk")).journal(Ledger);
  for (const data of [1, 2, 3]) await ledger.append("k", { type: "noted", data });
  await using sum = await site.admin.project(Ledger, {
    name: "sum",
    initial: 0,
    on: {},
    store: "bucket",
  });
  await sum.caughtUp;
  const options = { before: { sequence: 3 } };
  await expect(ledger.compact(options)).rejects.toThrow("compacts: [ledger]");
  await (await join("janitor")).journal(Ledger).compact(options);
});

test("only an operator sees messages, the audit trail and tokens", async () => {
  const [desk, operator] = [await join("desk"), await join("operator")];
  await expect(new Promise((_, reject) => void desk.tap(() => undefined, reject))).rejects.toThrow(
    'operates: ["tail"]',
  );
  await expect(desk.tokens.list()).rejects.toThrow('operates: ["tokens"]');
  expect(await operator.tokens.list()).toEqual([]);
  await expect(Array.fromAsync(desk.audit.read())).rejects.toThrow('operates: ["audit"]');
  await expect.poll(() => Array.fromAsync(operator.audit.read())).not.toEqual([]);
  await using _ = await (await join("judge")).host(Risk, { approve: (n) => n });
  const seen: unknown[] = [];
  const stop = operator.tap(({ value }) => void seen.push(value));
  await expect
    .poll(() =>
      desk
        .get(Risk)
        .approve(7)
        .then(() => seen),
    )
    .toContain(7);
  stop();
});

test("streams in memory come back after a restart while an admin keeps them", async () => {
  const desk = await join("desk");
  await desk.state(Moods).set("k", 1);
  await (await desk.lock("books", { intent: "test" })).release();
  await site.brokers[0]!.restart();
  await (await desk.lock("books", { intent: "test" })).release();
  expect(await desk.state(Moods).get("k")).toBeUndefined();
  expect(await desk.state(Moods).set("k", 2)).toMatchObject({ value: 2 });
});

test("a role that needs a missing stream is told how to provision it, and cannot do so itself", async () => {
  const authenticator = credsAuthenticator(readFileSync(await site.issue("remover", "admin")));
  const remover = await connect({ servers: site.url, authenticator });
  await remover.request(`$JS.API.STREAM.DELETE.${site.mesh}-journal+ledger`);
  await remover.close();
  const desk = await join("desk");
  const append = () => desk.journal(Ledger).append("k", { type: "noted", data: 1 });
  await expect(append()).rejects.toThrow(
    "journal+ledger is not provisioned, and role desk may not create",
  );
  await expect(provision(desk, ROLES)).rejects.toThrow("Role desk may not provision");
  await provision(site.admin, ROLES);
  await append();
});
