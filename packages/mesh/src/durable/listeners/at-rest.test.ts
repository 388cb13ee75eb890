import { agent, resolveDurability, topic } from "@plexus/core";
import { beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { sessions } from "../../session-of.ts";
import { ReleaseWatch } from "../releases/release-check.ts";
import { PositionLog } from "./position-log.ts";
import { PositionWatch } from "./position-watch.ts";
import { positionSubject } from "./subscription.ts";

const PATIENT = { timeout: 20_000 };
const meshes = useMeshes();
const News = topic("news", { schema: z.number(), durable: true });
const reader = (n: number) => agent(`reader-${n}`, { capabilities: { read: { on: News } } });

// These tests count the dispatcher's reads. A starting host's check of open work makes its own.
beforeEach(() => void vi.spyOn(ReleaseWatch.prototype, "start").mockReturnValue());

/** Returns a function that gives the bodies of the API requests since its last call. */
async function tap(api: string) {
  const nats = await meshes.nats();
  const bodies: string[] = [];
  nats.subscribe(`$JS.API.${api}`, { callback: (_, one) => void bodies.push(one.string()) });
  await nats.flush();
  return () => nats.flush().then(() => bodies.splice(0));
}

async function openTasks() {
  const tasks = sessions.get(await meshes.join())!.tasks.services("reader");
  await tasks.store.open();
  return tasks;
}

test.each([
  { written: [], reads: 0 },
  { written: [3, 7], reads: 4 },
  { written: upTo(12), reads: 30 },
])("the watch of 20 logs finds $written.length writes in $reads reads", async (given) => {
  const tasks = await openTasks();
  const watch = PositionWatch.of(tasks);
  const logs = upTo(20).map(
    (n) => new PositionLog(tasks, positionSubject(tasks, `a${n}`, "b", "c")),
  );
  const check = () => Promise.all(logs.map((log) => watch.hasChanged(log)));
  for (const _ of upTo(2)) await check();
  for (const n of given.written) await logs[n]!.append(["progress", { read: 1 }]);
  const reads = await tap(`STREAM.MSG.GET.${tasks.store.tasks}`);
  expect((await check()).flatMap((changed, n) => (changed ? [n] : []))).toEqual(given.written);
  expect(await reads()).toHaveLength(given.reads);
});

test("the queues are listed again only when one may have appeared", async () => {
  const { store } = await openTasks();
  const lane = { agent: "reader", capability: "read", priority: "low" } as const;
  const add = (tenant: string) => store.settleLane({ ...lane, tenant }, resolveDurability(true));
  const poll = async () => (await store.listing.poll()).get("reader")!.map(({ tenant }) => tenant);
  const lists = await tap(`CONSUMER.NAMES.${store.tasks}`);
  await add("default");
  for (const _ of upTo(3)) await Promise.all([poll(), poll()]);
  expect(await lists()).toHaveLength(1);
  await add("x");
  expect(await poll()).toEqual(["default", "x"]);
  await store.removeLane("reader~read~low~x");
  await add("y");
  expect(await poll()).toEqual(["default", "y"]);
});

test("idle listeners keep long polls, and still obey a rewind", async () => {
  const [mesh, operator] = [await meshes.join(), await meshes.join()];
  const polls = await tap(`CONSUMER.MSG.NEXT.${meshes.name}-tasks.reader-3~read~normal~default`);
  const seen: number[] = [];
  for (const n of upTo(6)) await mesh.host(reader(n), { read: () => void seen.push(n) });
  await mesh.publish(News, 1);
  await expect.poll(() => seen, PATIENT).toHaveLength(6);
  await expect.poll(polls, PATIENT).toContainEqual(expect.stringContaining("idle_heartbeat"));
  await operator.topics.rewind(News, "reader-3.read", { sequence: 1 });
  await expect.poll(() => seen.slice(6), PATIENT).toEqual([3]);
});

test("three idle hosts keep short polls, because two of them may hang", async () => {
  const mesh = await meshes.join();
  for (const _ of upTo(3)) await mesh.host(reader(0), { read() {} });
  const polls = await tap(`CONSUMER.MSG.NEXT.${meshes.name}-tasks.*`);
  const seen: string[] = [];
  await expect.poll(async () => seen.push(...(await polls())), PATIENT).toBeGreaterThan(18);
  expect(seen.join()).not.toContain("idle_heartbeat");
});

test("a backlog is read from the topic once", async () => {
  const [publisher, mesh] = [await meshes.join(), await meshes.join()];
  const Reader = agent("reader", { capabilities: { read: { on: { topic: News, gather: true } } } });
  const [published, seen] = [gate(), [] as number[]];
  await mesh.host(Reader, { read: (news) => published.opened.then(() => void seen.push(...news)) });
  const reads = await tap(`STREAM.MSG.GET.${meshes.name}-evt-news`);
  await Promise.all(upTo(6_000).map((n) => publisher.publish(News, n)));
  published.open();
  await expect.poll(() => seen.length, PATIENT).toBe(6_000);
  expect(seen).toEqual(upTo(6_000));
  expect((await reads()).length).toBeLessThan(100); // each tick may look for a further event
});
