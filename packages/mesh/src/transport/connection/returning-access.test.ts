import { writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { agent, topic } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { connect } from "../../mesh.ts";
import { Account, accountHandlers } from "../../../../../test/support/account.ts";
import { silent, upTo } from "../../../../../test/support/mesh.ts";

const Desk = agent("desk", {
  capabilities: {
    quote: { input: z.number(), output: z.number() },
    settle: { input: z.number(), output: z.number(), durable: true },
  },
});
const Ticks = topic("ticks", { schema: z.number() });

/** A broker whose user `clerk` can lose permissions to subscribe or publish, and get them back. */
async function startOffice(verb = "subscribe") {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(await mkdtempDisposable(join(tmpdir(), "plexus-access-")));
  const file = join(folder.path, "clerk.conf");
  const permit = (...denied: string[]): void => {
    const deny = denied.map((subject) => `"${subject}"`).join(", ");
    const permissions = `{ ${verb}: { allow: ">", deny: [${deny}] } }`;
    writeFileSync(
      file,
      `users: [ { user: admin, password: a }, { user: clerk, password: c, permissions: ${permissions} } ]\n`,
    );
  };
  permit();
  // The broker reads it beside its own folder: it takes no absolute path.
  const config = `authorization { include "../${basename(folder.path)}/clerk.conf" }`;
  const broker = stack.use(await startBroker({ config }));
  const enter = async (user: string, password: string) =>
    stack.use(
      await connect({ servers: broker.url, user, password, name: user, http: false, log: silent }),
    );
  return {
    clerk: await enter("clerk", "c"),
    admin: await enter("admin", "a"),
    permit: (...denied: string[]): void => {
      permit(...denied);
      process.kill(broker.pid!, "SIGHUP");
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

test("an agent that may not listen for a while is out of the registry, and back when it may", async () => {
  await using office = await startOffice();
  const { clerk, admin, permit } = office;
  await clerk.host(Desk, { quote: (n) => n + 1, settle: (n) => n * 2 });
  await admin.agents.waitFor(Desk);
  expect(await admin.get(Desk).quote(1)).toBe(2);
  permit("plexus.rpc.>");
  await expect.poll(() => admin.agents.list(Desk)).toEqual([]);
  permit();
  await expect.poll(() => admin.agents.list(Desk)).toHaveLength(1);
  expect(await admin.get(Desk).quote(2)).toBe(3);
  const task = await admin.submit(Desk, "settle", 4);
  expect(await task.result()).toBe(8);
});

test("a caller that may not hear answers is told so, and calls again when it may", async () => {
  await using office = await startOffice();
  const { clerk, admin, permit } = office;
  await admin.host(Desk, { quote: (n) => n + 1, settle: (n) => n * 2 });
  await clerk.agents.waitFor(Desk);
  const call = (): Promise<unknown> =>
    clerk
      .get(Desk)
      .quote(1, { timeout: "2s" })
      .catch((error: unknown) => error);
  expect(await call()).toBe(2);
  permit("_INBOX.>");
  await expect.poll(call).toMatchObject({ code: "UNAUTHORIZED" });
  await expect(clerk.get(Account, "ada").read()).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  permit();
  await expect.poll(call).toBe(2);
  const task = await clerk.submit(Desk, "settle", 4);
  expect(await task.result()).toBe(8);
});

test("a subscription that the broker ends goes on when it may", async () => {
  await using office = await startOffice();
  const { clerk, admin, permit } = office;
  const seen: number[] = [];
  await clerk.subscribe(Ticks, (n) => void seen.push(n));
  const publish = async (n: number): Promise<number[]> => {
    await admin.publish(Ticks, n);
    return seen;
  };
  await expect.poll(() => publish(1)).toContain(1);
  permit("plexus.evt.>");
  await expect
    .poll(async () => {
      const before = seen.length;
      await publish(2);
      await new Promise((resolve) => setTimeout(resolve, 50));
      return seen.length - before;
    })
    .toBe(0);
  permit();
  await expect.poll(() => publish(3)).toContain(3);
});

test("an owner that may not listen hands its partitions to one that may", async () => {
  await using office = await startOffice();
  const { clerk, admin, permit } = office;
  await clerk.host(Account, accountHandlers);
  const deposits = (note: string) =>
    Promise.all(
      upTo(12).map((n) => admin.get(Account, `key ${n}`).deposit({ cents: 1, note }, { id: note })),
    );
  expect(await deposits("one")).toEqual(upTo(12).map(() => 1));
  permit("plexus.rpc.>");
  await admin.host(Account, accountHandlers);
  expect(await deposits("two")).toEqual(upTo(12).map(() => 2));
});

test("the only owner serves its partitions again as soon as it may", async () => {
  await using office = await startOffice();
  const { clerk, admin, permit } = office;
  await clerk.host(Account, accountHandlers);
  const account = admin.get(Account, "ada");
  expect(await account.deposit({ cents: 1, note: "one" })).toBe(1);
  permit("plexus.rpc.>");
  const another = () => admin.get(Account, "bob").deposit({ cents: 1, note: "" });
  await expect.poll(() => another().catch(String)).toContain("cannot serve its partitions");
  const late = () => account.deposit({ cents: 1, note: "two" });
  await expect(late()).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  permit();
  await expect.poll(() => late().catch(String)).toBe(2);
});

test("a durable command that its owner may not read says so, and runs when it may", async () => {
  await using office = await startOffice("publish");
  const { clerk, admin, permit } = office;
  await clerk.host(Account, accountHandlers);
  permit("$JS.API.DIRECT.GET.plexus-commands");
  let [count, result] = [0, async (): Promise<unknown> => undefined];
  const deposit = async () => {
    const sent = await admin.get(Account, "ada").deposit.send({ cents: 1, note: String(++count) });
    result = () => sent.result();
    return result().then(String, String);
  };
  await expect.poll(deposit).toContain("DIRECT.GET.plexus-commands");
  permit();
  await expect.poll(() => result()).toBe(count);
});

test("a lock whose queue may no longer be watched is refused, and a bucket's watcher catches up", async () => {
  await using office = await startOffice();
  const { clerk, admin, permit } = office;
  const seen: unknown[] = [];
  await clerk.bucket("notes").watch(({ value }) => seen.push(value));
  const take = () =>
    clerk.lock("door", { intent: "pass", wait: "5s" }).then(
      (lock) => lock.release(),
      (error: unknown) => error,
    );
  expect(await take()).toBeUndefined();
  permit("plexus.kv.>");
  await expect.poll(take).toMatchObject({ code: "UNAUTHORIZED" });
  await admin.bucket("notes").put("a", 1);
  permit();
  await expect.poll(take).toBeUndefined();
  await expect.poll(() => seen).toEqual([1]);
});
