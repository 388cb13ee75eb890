import { agent } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { Account, hostAccounts } from "../../../../../test/support/account.ts";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect, type Mesh } from "../../mesh.ts";
import { permissionTable, type Activity } from "../permissions/permissions.ts";

const number = z.number();
const Desk = agent("desk", {
  capabilities: { quote: { input: number, output: number, idempotent: true } },
});
const Unknown = agent("unknown", { capabilities: Desk.capabilities });
const CREATE = "$JS.API.STREAM.CREATE.KV_plexus-registry";
const Clearing = agent("clearing", {
  capabilities: { settle: { input: number, output: number, durable: true } },
});
const settle = (n: number): number => 2 * n;
const SLOW = { timeout: 20_000, interval: 100 };

/** A broker with `admin`, who may do everything, and users with the documented permissions for some activities. */
async function brokerFor(users: Record<string, Activity[]>, denied: string[] = []) {
  const restricted = Object.entries(users).map(([user, activities]) => {
    const rows = permissionTable().filter(({ activity }) => activities.includes(activity));
    const publish = { allow: rows.flatMap((row) => row.publish), deny: denied };
    const subscribe = rows.flatMap((row) => row.subscribe);
    return { user, password: "p", permissions: { publish, subscribe } };
  });
  const authorization = { users: [{ user: "admin", password: "p" }, ...restricted] };
  const broker = await startBroker({ config: { authorization } });
  const opened: Mesh[] = [];
  return {
    broker,
    /** Connects, and collects what the process logs. */
    async join(user: string) {
      const logged: string[] = [];
      const note = (fields: object, message: string): void => {
        const { err } = fields as { err?: Error };
        logged.push(`${message}: ${err?.message ?? ""}`);
      };
      const log = { ...silent, warn: note, error: note };
      const common = { servers: broker.url, password: "p", http: false } as const;
      const mesh = await connect({ ...common, user, name: user, log });
      opened.push(mesh);
      return { mesh, logged };
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(opened.map((mesh) => mesh.close()));
      await broker[Symbol.asyncDispose]();
    },
  };
}

test("after a restart of the broker, users with the documented permissions find one another again", async () => {
  await using site = await brokerFor({
    host: ["join", "host agents"],
    caller: ["join", "call agents"],
  });
  const { mesh: host } = await site.join("host");
  await host.host(Desk, { quote: (n) => n + 1 });
  const { mesh: caller, logged } = await site.join("caller");
  await caller.agents.waitFor(Desk);
  expect(await caller.get(Desk).quote(1)).toBe(2);
  await site.broker.restart();
  const quote = (mesh: Mesh) => mesh.get(Desk).quote(2).catch(String);
  await expect.poll(() => quote(caller), SLOW).toBe(3);
  const { mesh: newcomer } = await site.join("caller");
  await newcomer.agents.waitFor(Desk);
  expect(await newcomer.get(Desk).quote(3)).toBe(4);
  expect(logged.filter((line) => line.includes("may not"))).toEqual([]);
});

test("tasks and durable commands are worked on after a restart of the broker", async () => {
  await using site = await brokerFor({
    host: ["join", "host agents", "work on tasks", "host workflows and entities"],
    caller: ["join", "call agents", "submit tasks", "send durable commands"],
  });
  const { mesh: admin } = await site.join("admin");
  await admin.host(Clearing, { settle });
  await hostAccounts(admin);
  await admin.close();
  const { mesh: host } = await site.join("host");
  await host.host(Clearing, { settle });
  await hostAccounts(host);
  const { mesh: caller } = await site.join("caller");
  const work = async (mesh: Mesh): Promise<void> => {
    expect(await (await mesh.submit(Clearing, "settle", 2)).result()).toBe(4);
    const deposit = await mesh.get(Account, "ada").deposit.send({ cents: 1, note: "" });
    await deposit.result();
  };
  await work(caller);
  await site.broker.restart();
  const { mesh: newcomer } = await site.join("caller");
  await work(newcomer);
});

test("locks can be taken after a restart of the broker, which loses their queue", async () => {
  await using site = await brokerFor({ host: ["join", "host agents", "take locks"] });
  const intent = { intent: "test" };
  const { mesh: admin } = await site.join("admin");
  await (await admin.lock("books", intent)).release();
  await admin.close();
  const { mesh: host } = await site.join("host");
  await (await host.lock("books", intent)).release();
  await site.broker.restart();
  const { mesh: newcomer } = await site.join("host");
  const held = await newcomer.lock("books", intent);
  expect((await newcomer.locks()).map(({ name }) => name)).toEqual(["books"]);
  await held.release();
});

test("when no user may create the registry that the broker has lost, all are told so, with what to permit", async () => {
  await using site = await brokerFor(
    { host: ["join", "host agents"], caller: ["join", "call agents"] },
    [CREATE],
  );
  const { mesh: admin } = await site.join("admin");
  const { mesh: host, logged } = await site.join("host");
  await host.host(Desk, { quote: (n) => n + 1 });
  const { mesh: caller, logged: heard } = await site.join("caller");
  await caller.agents.waitFor(Desk);
  await admin.close();
  await site.broker.restart();
  for (const lines of [logged, heard]) {
    await expect.poll(() => lines.join("\n"), SLOW).toContain(`publish on ${CREATE}`);
  }
  await expect(caller.agents.waitFor(Unknown, { timeout: 1 })).rejects.toThrow(CREATE);
  await expect(caller.get(Unknown).quote(1)).rejects.toThrow(CREATE);
  await expect(site.join("caller")).rejects.toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining(CREATE),
  });
  await site.join("admin");
  await expect.poll(() => caller.agents(Desk).length, SLOW).toBe(1);
  expect(await caller.get(Desk).quote(1)).toBe(2);
});
