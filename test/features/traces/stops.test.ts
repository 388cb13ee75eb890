import { agent, role, topic } from "@plexus/core";
import { consoleRole } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { fired, gate, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { sized } from "../../support/size.ts";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import { cancelLinksOf } from "../../../packages/mesh/src/durable/tasks/cancel-links.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 30_000 };
const Orders = topic("orders", { schema: z.number(), durable: true });
const Receipts = topic("receipts", { schema: z.number(), durable: true });
const Jobs = topic("jobs.{n}", { schema: z.object({ n: z.string() }), durable: true });
const Clerk = agent("clerk", { capabilities: { file: { on: { topic: Orders, from: "all" } } } });
const Foreman = agent("foreman", { capabilities: { plan: { on: Jobs } } });
const step = { input: z.string(), output: z.void(), durable: true } as const;
const Yard = agent("yard", { capabilities: { survey: step, measure: step, lead: step } });
const counts = (mesh: Mesh) => expect.poll(async () => (await mesh.tasks.search()).counts, PATIENT);
const cli = (...args: string[]) =>
  plexus([...args, "--server", meshes.broker.url, "--mesh", meshes.name]);
const stopMany = (mesh: Mesh, name: string, count: number) =>
  Promise.all(upTo(count).map((n) => mesh.tasks.stopCascade(`${name}#${n + 1}@1800000000000`)));

test("the first of many stops holds, and the record of orders stays small", async () => {
  const [mesh, other, seen] = [await meshes.join(), await meshes.join(), [] as number[]];
  for (const n of [1, 2]) await mesh.publish(Orders, n);
  await mesh.tasks.stopCascade("orders#1");
  const [nats, sizes] = [await meshes.nats(), [] as number[]];
  nats.subscribe(`$KV.${meshes.name}-registry.halts`, {
    callback: (_, { data }) => void sizes.push(data.length),
  });
  const count = sized(400, 5_000);
  await Promise.all([stopMany(mesh, "north", count), stopMany(other, "south", count)]);
  expect(Math.max(...sizes)).toBeLessThan(64_000);

  const late = await meshes.join();
  expect(sessionOf(late).requireOpen().halts.stops.size).toBe(2 * count + 1);
  await late.host(Clerk, { file: (n) => void seen.push(n) });
  await counts(late).toMatchObject({ canceled: 1, completed: 1 });
  expect(seen).toEqual([2]);
}, 120_000);

/** Each job waits for one shared survey, which waits for a measurement of its own. */
async function survey(foreman: Mesh, yard: Mesh) {
  const [measured, waiting, done] = [gate(), [] as string[], [] as string[]];
  await yard.host(Yard, {
    async survey(site, context) {
      await (await yard.submit(Yard, "measure", site, { key: context.id })).result();
      await yard.publish(Receipts, 1);
    },
    measure: () => (waiting.push("measure"), measured.opened),
    lead() {},
  });
  await foreman.host(Foreman, {
    async plan({ n }) {
      const task = await foreman.submit(Yard, "survey", "site", { key: "site" });
      waiting.push(n);
      await task.result();
      done.push(n);
    },
  });
  await foreman.publish(Jobs, { n: "a" }, { id: "a" });
  await expect.poll(() => waiting.toSorted(), PATIENT).toEqual(["a", "measure"]);
  return { measured, waiting, done };
}

test("a stop spares a task that another cascade shares, with all below it", async () => {
  const roles = [
    role("planning", { hosts: [Foreman], submits: [Yard], publishes: [Jobs] }),
    role("working", { hosts: [Yard], publishes: [Receipts] }),
  ];
  const all = [...roles, consoleRole("ops", roles, { write: true })];
  await using secured = await startSecured(all, { log: silent });
  const [foreman, ops] = [await secured.join("f", "planning"), await secured.join("o", "ops")];
  const { measured, waiting, done } = await survey(foreman, await secured.join("y", "working"));
  await foreman.publish(Jobs, { n: "b" });
  await expect.poll(() => waiting).toContain("b");
  expect((await ops.tasks.stopCascade("a")).spared).toHaveLength(2);
  await stopMany(ops, "west", 350); // the stop is now only in a page
  const { halts } = sessionOf(await secured.join("late", "working")).requireOpen();
  expect([...halts.stops.values()].filter(({ spares }) => spares)).toHaveLength(1);
  measured.open();
  await counts(ops).toMatchObject({ canceled: 1, completed: 3 });
  expect(done).toEqual(["b"]);
}, 60_000);

test("a stop ends a task with a key that no other cascade has submitted", async () => {
  const mesh = await meshes.join();
  await survey(mesh, mesh);
  expect((await mesh.tasks.stopCascade("a")).spared).toEqual([]);
  await counts(mesh).toMatchObject({ canceled: 3 });
});

const gathering = { on: { topic: Orders, from: "all", gather: true } } as const;
const Packer = agent("packer", { capabilities: { pack: gathering } });

test.each([
  { stops: [1], mailed: [1, 2, 3] },
  { stops: [1, 2, 3], mailed: [] },
])("after a stop of $stops, a group's replies are $mailed", async ({ stops, mailed }) => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  for (const n of [1, 2, 3]) await mesh.publish(Orders, n);
  await mesh.host(Packer, {
    pack: (all, context) => all.forEach((n) => context.emit(Receipts, n)),
  });
  await counts(mesh).toMatchObject({ completed: 1 });
  for (const n of stops) await mesh.tasks.stopCascade(`orders#${n}`);
  await mesh.publish(Receipts, 9);
  const mail = { on: { topic: Receipts, from: "all" } } as const;
  await mesh.host(agent("mailer", { capabilities: { mail } }), { mail: (n) => seen.push(n) });
  await expect.poll(() => seen, PATIENT).toEqual([...mailed, 9]);
});

test.each([5, 6])(
  "a stop names a group of %i if it cannot reach what that has sent",
  async (size) => {
    const mesh = await meshes.join();
    for (const n of upTo(size)) await mesh.publish(Orders, n);
    await mesh.host(Packer, { pack: (_, context) => context.emit(Receipts, 0) });
    await counts(mesh).toMatchObject({ completed: 1 });
    const [group] = await mesh.tasks.list();
    const groups = size > 5 ? [{ id: group!.id, name: "packer.pack" }] : undefined;
    expect((await mesh.tasks.stopCascade("orders#1")).groups).toEqual(groups);
    const { stdout, stderr } = await cli("task", "cancel", "--cascade", `orders#${size}`, "--json");
    expect((JSON.parse(stdout) as { groups?: unknown }).groups).toEqual(groups);
    expect(stderr.includes(`plexus why ${group!.id}`)).toBe(size > 5);
  },
);

test("a stopped loop below a group ends in a dead letter, whose retry goes one round", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  for (const n of [1, 2]) await mesh.publish(Orders, n);
  await mesh.host(Packer, { pack: (_, context) => context.emit(Receipts, 0) });
  await counts(mesh).toMatchObject({ completed: 1 });
  await mesh.tasks.stopCascade("orders#1");
  const echo = { on: { topic: Receipts, from: "all" } } as const;
  await mesh.host(agent("echo", { capabilities: { echo } }), {
    echo: (n, context) => (seen.push(n), context.emit(Receipts, n + 1)),
  });
  await counts(mesh).toMatchObject({ completed: 2, dead: 1 });
  const [letter] = await mesh.tasks.deadLetters.list();
  await (await mesh.tasks.deadLetters.retry(letter!.id)).result();
  await counts(mesh).toMatchObject({ completed: 3, dead: 1 });
  expect(seen).toEqual([0, 1]);
});

test("a cancel names the children that it leaves, at any depth", async () => {
  const [mesh, left] = [await meshes.join(), [] as string[]];
  const submit = async (name: "lead" | "measure", key: string) =>
    mesh.submit(Yard, name, key, { key });
  const host = await mesh.host(Yard, {
    async lead(depth) {
      left.push((await submit("measure", `${depth} aside`)).id);
      await (await submit(depth === "top" ? "lead" : "measure", `below ${depth}`)).result();
    },
    measure: (_, { signal }) => fired(signal).then(() => undefined),
    survey() {},
  });
  const [parent, stranger] = [await submit("lead", "top"), await submit("measure", "stranger")];
  await counts(mesh).toMatchObject({ working: 6 });
  // A child may start before its parent has stored that it waits for it.
  const services = sessionOf(mesh).tasks.services(Yard.name);
  const leads = (await mesh.tasks.list()).filter(({ capability }) => capability === "lead");
  for (const { id } of leads) await expect.poll(() => cancelLinksOf(services, id)).toHaveLength(1);
  const below = (await services.store.queued(leads.find(({ id }) => id !== parent.id)!.id))!;
  const { stdout, stderr } = await cli("task", "cancel", parent.id);
  expect(stdout).toBe(`canceled ${parent.id}\n`);
  const named = Array.from(stderr.matchAll(/plexus task cancel (\w+)/g), ([, id]) => id!);
  expect(named.toSorted()).toEqual(left.toSorted());
  for (const id of [...named, stranger.id])
    expect((await cli("task", "cancel", id)).stderr).toBe("");

  // The parent's host cancels the children too, and dequeues each only after it has stored its result.
  await host.drain();
  await services.js.publish(below.subject, below.data);
  expect(await mesh.tasks.childrenLeft([parent.id])).toEqual([]);
});
