import { DEFAULT_TENANT, agent, canceledError } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, useMeshes } from "../../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../../test/support/time.ts";
import type { Mesh } from "../../../mesh.ts";
import type { TaskContext } from "../../../runtime/handler-context.ts";
import { sessionOf } from "../../../session-of.ts";
import { laneName } from "../../../transport/tasks/task-lane.ts";
import { TaskRun } from "../workers/run.ts";
import { TaskWorker } from "../workers/worker.ts";
import { Claim } from "./claim.ts";
import { WorkerPeers } from "./worker-peers.ts";

// The network holds a host's bytes for longer than `ackWait`, but its connection survives.

const meshes = useMeshes();
const Till = agent("till", {
  capabilities: {
    charge: { input: z.number(), output: z.void(), durable: { ackWait: scaled(1_000) } },
  },
});
const LANE = laneName({
  agent: "till",
  capability: "charge",
  priority: "normal",
  tenant: DEFAULT_TENANT,
});
const servicesOf = (mesh: Mesh) => sessionOf(mesh).tasks.services("till");

/** The far host is behind the proxy, and waits at the door before its effect. */
async function twoHosts(taskConcurrency: number) {
  const proxy = await startProxy({ target: meshes.broker.url });
  const [far, near] = [await meshes.join({ servers: proxy.url }), await meshes.join()];
  const [trace, door] = [[] as string[], gate()];
  const settled: string[] = [];
  const of = (who: string) => ({
    async charge(_: number, context: TaskContext) {
      trace.push(`${who} begins`);
      if (who === "far") await door.opened;
      await context
        .effect(["pay"], () => void trace.push(`${who} pays`))
        .finally(() => settled.push(who));
    },
  });
  const { instance } = (await far.host(Till, of("far"), { taskConcurrency })).info;
  const { js, store } = servicesOf(near);
  return {
    proxy,
    far,
    near,
    trace,
    door,
    settled,
    lane: () => js.api(`CONSUMER.INFO.${store.tasks}.${LANE}`, {}),
    takeOver: () => near.host(Till, of("near")),
    /** Lets the held bytes through, and waits until the far host has let its delivery go. */
    async heal() {
      const ended = vi.spyOn(TaskWorker.prototype, "ended");
      await proxy.heal();
      await expect.poll(() => ended.mock.calls.map(([run]) => run.instance)).toContain(instance);
    },
    async [Symbol.asyncDispose]() {
      vi.restoreAllMocks();
      door.open();
      await proxy.heal();
      await far.close();
      await proxy[Symbol.asyncDispose]();
    },
  };
}

test("a first delivery that the network has held does not begin after its task has ended", async () => {
  await using two = await twoHosts(8);
  two.door.open();
  // An idle host soon opens a poll that lasts for seconds, so it cannot expire before the task comes.
  const { calls } = vi.spyOn(servicesOf(two.far).runtime.link, "publish").mock;
  const isLongPoll = ([subject, data]: (typeof calls)[number]) =>
    subject.endsWith(LANE) && Buffer.from(data).includes("idle_heartbeat");
  await expect.poll(() => calls.some(isLongPoll), { timeout: 30_000 }).toBe(true);
  await expect.poll(two.lane).toMatchObject({ num_waiting: 1 });
  two.proxy.hold();
  const task = await two.near.submit(Till, "charge", 1);
  await expect.poll(two.lane).toMatchObject({ num_ack_pending: 1 });
  await two.takeOver();
  await task.result();
  await two.heal();
  expect(two.trace).toEqual(["near begins", "near pays"]);
});

test.each(["before", "after"])(
  "a busy host that has lost its task starts no effect %s the network heals",
  async (when) => {
    await using two = await twoHosts(1);
    const task = await two.near.submit(Till, "charge", 1);
    await expect.poll(() => two.trace).toEqual(["far begins"]);
    two.proxy.hold();
    await two.takeOver();
    await task.result();
    if (when === "before") two.door.open();
    const { link } = servicesOf(two.far).runtime;
    await Promise.all([two.heal(), link.flush().then(() => two.door.open())]);
    expect(two.trace).toEqual(["far begins", "near begins", "near pays"]);
  },
);

test("an effect that waits for a silent broker is rejected if its task ends meanwhile", async () => {
  await using two = await twoHosts(1);
  const started = vi.spyOn(TaskRun.prototype, "start");
  const task = await two.near.submit(Till, "charge", 1);
  await expect.poll(() => two.trace).toEqual(["far begins"]);
  const run = started.mock.contexts[0] as TaskRun;
  two.proxy.hold();
  await expect.poll(() => (run.owner as TaskWorker).peers.isCutOff).toBe(true);
  const settle = vi.spyOn(Claim.prototype, "settle");
  two.door.open();
  await expect.poll(() => settle.mock.calls).toHaveLength(1);
  // The verdict's read could otherwise overtake the write of the result.
  const { store } = servicesOf(two.far);
  const read = store.result.bind(store);
  vi.spyOn(store, "result").mockImplementation(async (id) => {
    await task.result().catch(() => undefined);
    return read(id);
  });
  run.cancel(canceledError("An operator has canceled it."));
  await two.heal();
  await expect(task.result()).rejects.toMatchObject({ code: "CANCELED" });
  await expect.poll(() => two.settled).toEqual(["far"]);
  expect(two.trace).toEqual(["far begins"]);
});

test("a host stays in doubt while the broker's answers are older than its heartbeats may be", async () => {
  await using two = await twoHosts(1);
  const beat = vi.spyOn(WorkerPeers.prototype, "beat");
  await expect.poll(() => beat.mock.contexts).not.toEqual([]);
  const peers = beat.mock.contexts[0] as WorkerPeers;
  const { lapses } = peers;
  // The answers keep coming, so only the first of them follows a silence.
  two.proxy.delay(scaled(600));
  await expect.poll(() => peers.lapses - lapses).toBeGreaterThan(5);
});
