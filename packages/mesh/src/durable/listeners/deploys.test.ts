import { MeshError, agent, sleep, topic, type Listening } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();

const Ticket = z.object({ customer: z.string(), n: z.number() });
const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
type Ticket = z.infer<typeof Ticket>;
const triage = (capability: string, options: Pick<Listening, "from" | "where" | "replaces"> = {}) =>
  agent("triage", { capabilities: { [capability]: { on: { topic: Tickets, ...options } } } });
const publish = (mesh: Mesh, numbers: number[], customer = "a") =>
  Promise.all(numbers.map((n) => mesh.publish(Tickets, { customer, n })));

async function joinWarned() {
  const warnings: unknown[] = [];
  const log = { ...silent, warn: (_: unknown, text?: string) => void warnings.push(text) };
  const mesh = await meshes.join({ log: { ...log, child: () => log } });
  const about = (words: string) => warnings.filter((text) => String(text).includes(words));
  return { mesh, about };
}

test("a rename and its rollback under load handle each event once and in order", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  const handler = async ({ n }: Ticket) => void seen.push(await sleep(10).then(() => n));
  const sort = () => mesh.host(triage("sort"), { sort: handler });
  const classify = () =>
    mesh.host(triage("classify", { replaces: "triage.sort" }), { classify: handler });
  let current = await sort();
  for (const [round, next] of [classify, sort, classify].entries()) {
    await publish(
      mesh,
      upTo(40).map((n) => 40 * round + n),
    );
    await expect.poll(() => seen.length).toBeGreaterThan(40 * round + 5);
    const former = current;
    current = await next();
    await former.drain();
  }
  await expect.poll(() => seen).toEqual(upTo(120));
  await expect
    .poll(() => mesh.topics.lag(Tickets))
    .toContainEqual(expect.objectContaining({ replacedBy: "triage.classify" }));
  await mesh.topics.remove(Tickets, "triage.sort");
  await publish(mesh, [120]);
  await expect.poll(() => seen).toEqual(upTo(121));
});

test("a renamed listener gets the queued tasks with their effects, and the retries of earlier dead letters", async () => {
  const [mesh, seen] = [await meshes.join(), [] as string[]];
  const old = await mesh.host(triage("sort"), {
    async sort({ n }, context) {
      if (n === 0) throw new MeshError("INVALID_INPUT", "No.");
      await context.effect("ask", () => "paid before");
      throw new MeshError("RATE_LIMITED", "Later.", { details: { retryAfterMs: 600_000 } });
    },
  });
  await publish(mesh, upTo(3));
  await expect
    .poll(() => mesh.topics.stuck(Tickets, "triage.sort"))
    .toMatchObject([{ state: "postponed" }]);
  await old.drain();
  await mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry"));
  await mesh.host(triage("classify", { replaces: "triage.sort" }), {
    classify: async ({ n }, context) =>
      seen.push(`${n} ${await context.effect("ask", () => "now")}`),
  });
  await expect.poll(() => seen.toSorted()).toEqual(["0 now", "1 paid before", "2 now"]);
});

test("the hosts of an agent warn of its listener that has open events and no host", async () => {
  const { mesh, about } = await joinWarned();
  await (await mesh.host(triage("sort"), { sort() {} })).drain();
  await publish(mesh, upTo(2));
  await mesh.host(triage("classify", { from: "new" }), { classify() {} });
  await expect.poll(() => about("triage.sort has 2 open events")).toHaveLength(1);
});

test("hosts whose where differs are warned, and get what any of them selects", async () => {
  const [{ mesh, about }, seen] = [await joinWarned(), [] as string[]];
  const host = (customer: string) =>
    mesh.host(triage("sort", { where: { customer } }), { sort: (one) => seen.push(one.customer) });
  const publishAll = () => Promise.all(["asia", "eu", "us"].map((one) => publish(mesh, [0], one)));
  const eu = await host("eu");
  await host("us");
  await publishAll();
  await expect.poll(() => seen.toSorted()).toEqual(["eu", "us"]);
  expect(about("differ in where")).toHaveLength(2);
  await eu.drain();
  await publishAll();
  await expect.poll(() => seen.toSorted()).toEqual(["eu", "us", "us"]);
});

test("after a rollback, a named subscription says that it is paused, and continues after its listener", async () => {
  const [{ mesh, about }, seen] = [await joinWarned(), [] as number[]];
  const sort = ({ n }: Ticket) => void seen.push(n);
  await (await mesh.subscribe(Tickets, sort, { name: "old" })).unsubscribe();
  const hosted = await mesh.host(triage("sort", { replaces: "old" }), { sort });
  await publish(mesh, [0, 1]);
  await expect.poll(() => seen).toEqual([0, 1]);
  await hosted.drain();
  await publish(mesh, [2]);
  await mesh.subscribe(Tickets, sort, { name: "old" });
  await expect.poll(() => about("is paused")).toHaveLength(1);
  await mesh.topics.remove(Tickets, "triage.sort");
  await mesh.topics.resume(Tickets, "old");
  await expect.poll(() => seen).toEqual([0, 1, 2]);
});

test.each([
  { member: "new", gather: false },
  { member: "surviving", gather: false },
  { member: "new", gather: true },
])(
  "a rollback gives a $member member only the open events, in order (gather: $gather)",
  async ({ member, gather }) => {
    const [mesh, seen] = [await meshes.join(), [] as number[]];
    const subscribe = () => mesh.subscribe(Tickets, ({ n }) => seen.push(n), { name: "old" });
    const first = await subscribe();
    await publish(mesh, [0]);
    await expect.poll(() => seen).toEqual([0]);
    if (member === "new") await first.unsubscribe();
    await mesh.topics.pause(Tickets, "old");
    for (const [at, customer] of "abaabbab".split("").entries())
      await publish(mesh, [at + 1], customer);
    const on = { topic: Tickets, replaces: "old", ...(gather && { gather }) };
    const hosted = await mesh.host(agent("triage", { capabilities: { sort: { on } } }), {
      sort(input: Ticket | Ticket[]) {
        const tickets = [input].flat();
        const later = { retryable: true, details: { retryAfterMs: 60_000 } };
        if (tickets[0]!.customer === "a") throw new MeshError("RATE_LIMITED", "Later.", later);
        seen.push(...tickets.map(({ n }) => n));
      },
    });
    await expect.poll(() => seen).toEqual([0, 2, 5, 6, 8]);
    await hosted.drain();
    await publish(mesh, [9], "b");
    if (member === "new") await subscribe();
    await mesh.topics.remove(Tickets, "triage.sort");
    await mesh.topics.resume(Tickets, "old");
    await expect.poll(() => seen.slice(5)).toEqual([1, 3, 4, 7, 9]);

    await mesh.topics.rewind(Tickets, "old", "all");
    await expect.poll(() => seen.slice(10)).toEqual(upTo(10));
  },
);

test("a dropped field is named once for each subscription, and so is a singleton", async () => {
  const [{ mesh, about }, seen] = [await joinWarned(), [] as unknown[]];
  const sort = (one: Ticket) => void seen.push(one);
  const durable = { flow: { by: "customer", singleton: "cancel" } } as const;
  await mesh.host(agent("triage", { capabilities: { sort: { on: Tickets, durable } } }), { sort });
  await mesh.subscribe(Tickets, sort, { name: "named" });
  const untyped = await mesh.topics.get(Tickets.name);
  for (const n of upTo(3)) await mesh.publish(untyped, { customer: "a", n, dryRun: true });
  await expect.poll(() => seen).toHaveLength(6);
  expect([about("dryRun").length, about("flow.singleton").length]).toEqual([2, 1]);
});

test("a paused listener stays paused when it is renamed", async () => {
  const [{ mesh, about }, seen] = [await joinWarned(), [] as number[]];
  const old = await mesh.host(triage("sort"), { sort() {} });
  await mesh.topics.pause(Tickets, "triage.sort");
  await old.drain();
  await publish(mesh, upTo(2));
  await mesh.host(triage("classify", { replaces: "triage.sort" }), {
    classify: ({ n }) => seen.push(n),
  });
  await expect.poll(() => about("while triage.sort is paused")).toHaveLength(1);
  expect(seen).toEqual([]);
  await mesh.topics.resume(Tickets, "triage.sort");
  await expect.poll(() => seen).toEqual([0, 1]);
});

test("a rewind and a skip between a renamed listener's stop and its rollback count", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  const handler = ({ n }: Ticket) => void seen.push(n);
  await (await mesh.host(triage("sort"), { sort: handler })).drain();
  const renamed = await mesh.host(triage("classify", { replaces: "triage.sort" }), {
    classify: handler,
  });
  await publish(mesh, upTo(3));
  await expect.poll(() => seen).toEqual([0, 1, 2]);
  await renamed.drain();
  await mesh.topics.rewind(Tickets, "triage.classify", "all");
  await mesh.topics.skip(Tickets, "triage.classify", { sequence: 1 });
  await mesh.host(triage("sort"), { sort: handler });
  await expect.poll(() => seen).toEqual([0, 1, 2, 1, 2]);
});

test("a successor that was hosted without replaces is told how to get the backlog", async () => {
  const [{ mesh, about }, seen] = [await joinWarned(), [] as number[]];
  const classify = ({ n }: Ticket) => void seen.push(n);
  await (await mesh.host(triage("sort"), { sort() {} })).drain();
  await publish(mesh, upTo(2));
  await (await mesh.host(triage("classify", { from: "new" }), { classify })).drain();
  const host = () => mesh.host(triage("classify", { replaces: "triage.sort" }), { classify });
  const late = await host();
  await expect.poll(() => about("remove triage.classify")).not.toHaveLength(0);
  await late.drain();
  await mesh.topics.remove(Tickets, "triage.classify");
  await host();
  await expect.poll(() => seen).toEqual([0, 1]);
});

test("a listener that is deployed again after its rollback repeats no event", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  await (await mesh.subscribe(Tickets, String, { name: "old" })).unsubscribe();
  for (const [n, customer] of "abab".split("").entries()) await publish(mesh, [n], customer);
  const deploy = (failing?: string) =>
    mesh.host(triage("sort", { replaces: "old" }), {
      sort({ customer, n }: Ticket) {
        const later = { retryable: true, details: { retryAfterMs: 60_000 } };
        if (customer === failing) throw new MeshError("RATE_LIMITED", "Later.", later);
        seen.push(n);
      },
    });
  const first = await deploy("a");
  await expect.poll(() => seen).toEqual([1, 3]);
  await first.drain();
  await mesh.topics.remove(Tickets, "triage.sort");
  await deploy();
  await publish(mesh, [4], "b");
  await expect.poll(() => seen.toSorted((a, b) => a - b)).toEqual(upTo(5));
  await mesh.topics.rewind(Tickets, "triage.sort", "all");
  await expect.poll(() => seen.slice(5).toSorted((a, b) => a - b)).toEqual(upTo(5));
});

const Parcel = z.object({ town: z.string(), street: z.string(), n: z.number() });
const byTown = topic("parcels", { schema: Parcel, durable: true, key: (one) => one.town });
const byStreet = topic("parcels", { schema: Parcel, durable: true, key: (one) => one.street });

/** Leaves these parcels open under one key, and starts a release that has another. */
async function changeKey(from: typeof byTown, to: typeof byTown, open: [string, string][]) {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  const depot = (on: typeof byTown) => agent("depot", { capabilities: { load: { on } } });
  const tasks = new Map<number, string>();
  const old = await mesh.host(depot(from), {
    load({ n }, { id }) {
      tasks.set(n, id);
      throw new MeshError("RATE_LIMITED", "Later.", { details: { retryAfterMs: 600_000 } });
    },
  });
  let count = 0;
  const send = (town: string, street: string) => mesh.publish(to, { town, street, n: count++ });
  for (const [town, street] of open) await send(town, street);
  const postponed = { state: "postponed", waiting: 1 };
  await expect
    .poll(() => mesh.topics.stuck(from, "depot.load"))
    .toMatchObject(upTo(open.length / 2).map(() => postponed));
  await old.drain();
  await mesh.host(depot(to), { load: ({ n }) => void seen.push(n) });
  return { seen, send, end: (n: number) => mesh.tasks.get(tasks.get(n)!).cancel() };
}

test("after a deploy splits a key, each event waits only for the open ones of its new key", async () => {
  const { seen, send, end } = await changeKey(byTown, byStreet, [
    ["Ayr", "High"],
    ["Ayr", "Mill"],
  ]);
  await send("Ayr", "High");
  await send("Ayr", "Mill");
  await expect.poll(() => seen).toEqual([1, 3]);
  await end(0);
  await expect.poll(() => seen).toEqual([1, 3, 2]);
});

test("after a deploy joins two keys, their events wait for the tasks of both, and run in order", async () => {
  const streets = ["High", "Mill", "Mill", "High"];
  const open = streets.map((street): [string, string] => ["Ayr", street]);
  const { seen, send, end } = await changeKey(byStreet, byTown, open);
  await send("Ayr", "Dock");
  await end(0);
  await send("Oban", "Pier");
  await expect.poll(() => seen).toContain(5);
  await send("Oban", "Pier");
  await expect.poll(() => seen).toEqual([5, 6]);
  await end(1);
  await expect.poll(() => seen).toEqual([5, 6, 2, 3, 4]);
});
