import { DEFAULT_TENANT, agent, sleep } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, metric, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../../test/support/time.ts";
import type { Mesh } from "../../../mesh.ts";
import { sessionOf } from "../../../session-of.ts";
import { laneName } from "../../../transport/tasks/task-lane.ts";
import { TaskWorker } from "../workers/worker.ts";
import { WorkerPeers } from "./worker-peers.ts";

const meshes = useMeshes();
const durable = { ackWait: scaled(30_000), deliveries: 2 } as const;
const Kiln = agent("kiln", {
  capabilities: { fire: { input: z.number(), output: z.string(), durable } },
});
const LANE = laneName({
  agent: "kiln",
  capability: "fire",
  priority: "normal",
  tenant: DEFAULT_TENANT,
});
const servicesOf = (mesh: Mesh) => sessionOf(mesh).tasks.services("kiln");
const repeats = (mesh: Mesh, labels = {}) => metric(mesh, "plexus_repeats_total", labels);

/** A first host whose only slot is taken, and the connection of a second. */
async function firing(servers = meshes.broker.url) {
  const [first, second] = [await meshes.join({ servers }), await meshes.join()];
  const [began, door] = [[] as string[], gate()];
  const of = (who: string) => ({ fire: () => (began.push(who), door.opened.then(() => who)) });
  await first.host(Kiln, of("first"), { taskConcurrency: 1 });
  const task = await second.submit(Kiln, "fire", 1);
  await expect.poll(() => began).toEqual(["first"]);
  const { store } = servicesOf(second);
  return { first, second, began, door, task, store, help: () => second.host(Kiln, of("second")) };
}

/** Resolves when a worker has released its next delivery. */
async function nextRelease(act: () => Promise<unknown>) {
  using ended = vi.spyOn(TaskWorker.prototype, "ended");
  await act();
  await expect.poll(() => ended.mock.calls.length).toBeGreaterThan(0);
}

test.each(["before", "after"])(
  "a host that starts %s a consumer is lost leaves a running task to its host",
  async (when) => {
    const { second, began, door, task, store, help } = await firing();
    const lane = () => servicesOf(second).js.api(`CONSUMER.INFO.${store.tasks}.${LANE}`, {});
    // The broker may drop a poll that arrives during the deletion, which then has to expire.
    const polled = () => expect.poll(lane).toMatchObject({ num_waiting: 1 });
    await nextRelease(async () => {
      if (when === "before") await help().then(polled);
      await store.removeLane(LANE);
      if (when === "after") await help();
    });
    door.open();
    expect([await task.result(), began]).toEqual(["first", ["first"]]);
  },
);

test("a task that ends while its delivery is forgotten does not run again", async () => {
  const { began, door, task, store } = await firing();
  await store.removeLane(LANE);
  door.open();
  await task.result();
  await expect.poll(() => store.queued(task.id)).toBeUndefined();
  expect(began).toEqual(["first"]);
});

test("after a restart of the broker, a host waits for a peer that returns later", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const { first, second, began, door, task, store, help } = await firing(proxy.url);
  await help();
  await second.agents.waitFor(Kiln, { instances: 2 });
  using asked = vi.spyOn(WorkerPeers.prototype, "askAbout");
  await proxy.cut();
  await meshes.broker.restart();
  await servicesOf(second).retryUntilDecided(() => store.removeLane(LANE));
  await nextRelease(async () => {
    await expect.poll(() => asked.mock.calls.length).toBeGreaterThan(0);
    await proxy.heal();
  });
  door.open();
  expect([await task.result(), began]).toEqual(["first", ["first"]]);
  await first.close();
});

test("a host that was cut off while its delivery was forgotten counts the repeat", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const { first, began, door, store, help } = await firing(proxy.url);
  await proxy.cut();
  await store.removeLane(LANE);
  await help();
  await expect.poll(() => began).toEqual(["first", "second"]);
  await proxy.heal();
  await expect.poll(() => repeats(first, { cause: "store_lost" })).toBe(1);
  door.open();
  await first.close();
});

test("deliveries that have reached no host are neither deaths nor repeats", async () => {
  const { first, second, door, store } = await firing();
  const task = await second.submit(Kiln, "fire", 2);
  const { connection, api } = servicesOf(second).runtime.link;
  const astray = connection.subscribe("astray", { max: durable.deliveries });
  const next = `${api}.CONSUMER.MSG.NEXT.${store.tasks}.${LANE}`;
  connection.publish(next, String(durable.deliveries), { reply: "astray" });
  for await (const delivery of astray) delivery.respond("-NAK");
  door.open();
  expect([await task.result(), await repeats(first)]).toEqual(["first", 0]);
});

test("a broker that is behind with heartbeats makes no handler start beside a slow host", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const { first, second, began, door, task, store, help } = await firing(proxy.url);
  await help();
  await second.agents.waitFor(Kiln, { instances: 2 });
  const { link } = servicesOf(second).runtime;
  const { sequence } = (await store.queued(task.id))!;
  const publish = link.publish.bind(link);
  using _ = vi
    .spyOn(link, "publish")
    .mockImplementation((to, ...rest) => to.startsWith("$JS.ACK.") || publish(to, ...rest));
  await nextRelease(async () => {
    proxy.hold();
    publish(`$JS.ACK.${store.tasks}.${LANE}.1.${sequence}.1.0.0`, Buffer.from("-NAK"));
    await sleep(scaled(1_500)); // three times the wait for a hung host
    await proxy.heal();
  });
  door.open();
  expect([await task.result(), began]).toEqual(["first", ["first"]]);
  await first.close();
});

test("a backlog costs each new host one question", async () => {
  const { second, door, help } = await firing();
  const tasks = await Promise.all(upTo(200).map((n) => second.submit(Kiln, "fire", n)));
  using asked = vi.spyOn(WorkerPeers.prototype, "askAbout");
  using queried = vi.spyOn(WorkerPeers.prototype, "executing");
  await help();
  await expect.poll(() => asked.mock.calls).toHaveLength(1);
  door.open();
  await Promise.all(tasks.map((task) => task.result()));
  expect(asked.mock.calls.length).toBeLessThanOrEqual(2);
  expect(queried).not.toHaveBeenCalled();
});
