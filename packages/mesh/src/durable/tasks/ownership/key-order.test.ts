import { DEFAULT_TENANT, agent, topic } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { fired, gate, useMeshes } from "../../../../../../test/support/mesh.ts";
import type { Mesh } from "../../../mesh.ts";
import type { TaskContext } from "../../../runtime/handler-context.ts";
import { sessionOf } from "../../../session-of.ts";
import { laneName } from "../../../transport/tasks/task-lane.ts";
import { EffectRecords } from "../../records/effect-records.ts";
import { TaskWorker } from "../workers/worker.ts";
import { Claim } from "./claim.ts";
import { WorkerPeers } from "./worker-peers.ts";

// A broker that was frozen or killed delivers the events of healthy hosts again.

const meshes = useMeshes();
const Orders = topic("orders", { schema: z.number(), durable: true });
const Desk = agent("desk", { capabilities: { file: { on: Orders } } });
const LANE = laneName({
  agent: "desk",
  capability: "file",
  priority: "normal",
  tenant: DEFAULT_TENANT,
});
const servicesOf = (mesh: Mesh) => sessionOf(mesh).tasks.services("desk");

async function behindProxy() {
  const proxy = await startProxy({ target: meshes.broker.url });
  onTestFinished(() => proxy[Symbol.asyncDispose]());
  return { proxy, mesh: await meshes.join({ servers: proxy.url }) };
}

/** The first host handles an event in its only slot until the door opens. The second is idle. */
async function twoHosts() {
  const [first, second, operator] = [await behindProxy(), await behindProxy(), await meshes.join()];
  const [trace, door, isWarm] = [[] as string[], gate(), gate()];
  let id = "";
  const of = (who: string) => ({
    async file(order: number, context: TaskContext) {
      if (order === 0) return isWarm.open();
      id = context.id;
      trace.push(`${who} begins`);
      await Promise.race([door.opened, fired(context.signal)]);
      if (context.signal.aborted) trace.push(`${who} is aborted`);
    },
  });
  await first.mesh.host(Desk, of("first"), { taskConcurrency: 1 });
  // Hosts look for an earlier result of each event that is older than its dispatcher.
  await operator.publish(Orders, 0);
  await isWarm.opened;
  await operator.publish(Orders, 1);
  await expect.poll(() => trace).toEqual(["first begins"]);
  const { instance } = (await second.mesh.host(Desk, of("second"), { taskConcurrency: 1 })).info;
  const { js, store, runtime } = servicesOf(operator);
  const lane = `${store.tasks}.${LANE}`;
  const { delivered } = await js.api<{ delivered: Record<"stream_seq" | "consumer_seq", number> }>(
    `CONSUMER.INFO.${lane}`,
    {},
  );
  const ack = `$JS.ACK.${lane}.1.${delivered.stream_seq}.${delivered.consumer_seq}.0.0`;
  const ended = vi.spyOn(TaskWorker.prototype, "ended");
  return {
    first,
    second,
    trace,
    store,
    of,
    /** Makes the broker deliver the event again, as it does when it has missed heartbeats. */
    redeliver: () => runtime.link.publish(ack, Buffer.from("-NAK")),
    async finish() {
      door.open();
      await expect.poll(() => store.result(id)).toBeDefined();
    },
    /** Waits until a host, by default the second, has let its delivery go. */
    released: (by = instance) =>
      expect
        .poll(() => ended.mock.calls.map(([run]) => run.instance), { timeout: 30_000 })
        .toContain(by),
    async [Symbol.asyncDispose]() {
      vi.restoreAllMocks();
      door.open();
      await Promise.all([first.proxy.heal(), second.proxy.heal()]);
    },
  };
}

test("an event that ends while its second host waits for a hung third does not begin again", async () => {
  await using two = await twoHosts();
  const hung = await behindProxy();
  const wave = { input: z.null(), output: z.null() };
  await hung.mesh.host(agent("desk", { capabilities: { wave } }), { wave: () => null });
  await two.second.mesh.agents.waitFor(Desk, { instances: 3 });
  hung.proxy.hold();
  const asking = vi.spyOn(WorkerPeers.prototype, "executing");
  asking.mockImplementationOnce(async function (this: WorkerPeers, ...args) {
    await two.finish();
    await expect.poll(() => vi.mocked(TaskWorker.prototype).ended.mock.calls).not.toEqual([]);
    return this.executing(...args);
  });
  two.redeliver();
  await two.released();
  await hung.proxy.heal();
  expect(two.trace).toEqual(["first begins"]);
});

test("a handler that has begun beside a slow host is aborted as soon as that host answers", async () => {
  await using two = await twoHosts();
  two.first.proxy.hold();
  two.redeliver();
  await expect.poll(() => two.trace).toContain("second begins");
  await two.first.proxy.heal();
  await expect
    .poll(() => two.trace)
    .toEqual(["first begins", "second begins", "second is aborted"]);
});

test("a host that loses an event on its way to the handler does not begin it", async () => {
  await using two = await twoHosts();
  const settle = vi.spyOn(Claim.prototype, "settle");
  vi.spyOn(EffectRecords.prototype, "load").mockImplementationOnce(async () => {
    await two.first.proxy.heal();
    await settle.mock.results[0]!.value;
  });
  two.first.proxy.hold();
  two.redeliver();
  await two.released();
  await two.finish();
  expect(two.trace).toEqual(["first begins"]);
});

test("a host leaves an event to one that has begun it while both wait for a hung third", async () => {
  await using two = await twoHosts();
  const third = await meshes.join();
  two.first.proxy.hold();
  two.redeliver();
  await expect.poll(() => two.trace).toContain("second begins");
  const { instance } = (await third.host(Desk, two.of("third"))).info;
  two.redeliver();
  await two.released(instance);
  expect(two.trace).toEqual(["first begins", "second begins"]);
});

test("of two hosts that have begun an event beside a hung third, the later one stops", async () => {
  await using two = await twoHosts();
  const third = await meshes.join();
  two.first.proxy.hold();
  two.redeliver();
  await expect.poll(() => two.trace).toContain("second begins");
  await third.host(Desk, two.of("third"));
  two.second.proxy.hold();
  two.redeliver();
  await expect.poll(() => two.trace).toContain("third begins");
  await two.second.proxy.heal();
  await expect.poll(() => two.trace.slice(3)).toEqual(["third is aborted"]);
});

test("a host that was away between taking an event and its handler asks again", async () => {
  await using two = await twoHosts();
  const { first, second } = two;
  vi.spyOn(EffectRecords.prototype, "load").mockImplementationOnce(async () => {
    const { runtime } = servicesOf(second.mesh);
    await second.proxy.cut();
    await first.proxy.heal();
    await two.finish();
    await new Promise<void>((back) => (runtime.whenConnected(back), void second.proxy.heal()));
  });
  await first.proxy.cut();
  two.redeliver();
  await two.released();
  expect(two.trace).toEqual(["first begins"]);
});

test("an event whose delivery is forgotten does not begin again if its host has gone since", async () => {
  await using two = await twoHosts();
  const { link } = servicesOf(two.first.mesh).runtime;
  const publish = link.publish.bind(link);
  vi.spyOn(link, "publish").mockImplementation(
    (to, ...rest) => to.startsWith("$JS.ACK.") || publish(to, ...rest),
  );
  // A dispatcher removes the message of a finished task after seconds, which would hide the repeat.
  for (const { mesh } of [two.first, two.second])
    vi.spyOn(servicesOf(mesh).store, "dequeue").mockResolvedValue();
  await two.finish();
  await two.first.proxy.cut();
  await two.store.removeLane(LANE);
  await two.released();
  expect(two.trace).toEqual(["first begins"]);
});
