import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { startCluster, type NodeProcess } from "@plexus/testing";
import { expect, test } from "vitest";
import { inTurn, meshName, silent, upTo, useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { startAgent } from "../support/workers.ts";
import { Porter } from "./agents/contracts.ts";

const meshes = useMeshes();

/** A porter process, and the address of its metrics. */
async function startPorter(...args: string[]): Promise<NodeProcess & { http: string }> {
  const porter = startAgent(meshes, "porter", args);
  const ready = await porter.waitForLine(/^ready /, 60_000);
  return Object.assign(porter, { http: ready.slice("ready ".length) });
}

/** A porter that is never killed or paused, in this process. */
async function hostPorter() {
  const mesh = await meshes.join();
  const began: string[] = [];
  await mesh.host(
    Porter,
    {
      carry: (ms, { id }) => (began.push(id), sleep(ms, process.pid)),
      poison: (_, { id }) => began.push(id),
    },
    { taskConcurrency: 4 },
  );
  return { pid: process.pid, began, metrics: () => mesh.metrics.metrics() };
}

test("a task whose host is killed is executed by another as soon as its silence is noticed", async () => {
  await using victim = await startPorter("held");
  const mesh = await meshes.join();
  const task = await mesh.submit(Porter, "carry", 0);
  await victim.waitForLine(`began ${task.id}`);
  const survivor = await hostPorter();
  const seen = collect(mesh.tasks.get(task.id).events());
  const killed = performance.now();
  await victim.kill();
  await expect.poll(() => survivor.began).toContain(task.id);
  expect(performance.now() - killed).toBeLessThan(600 + sized(5_000, 1_000)); // ackWait, and what it takes to notice
  expect(await task.result()).toBe(survivor.pid);
  expect((await seen).map(({ type }) => type)).toEqual(["reassigned", "finished"]);
  expect(await survivor.metrics()).toMatch(
    /plexus_task_reassignments_total\{.*capability="carry".*\} 1/,
  );
  expect(await task.status()).toMatchObject({ state: "completed", attempt: 1 });
});

test("a host that hangs loses its task; when it goes on, its result comes too late and is counted", async () => {
  await using hung = await startPorter("held");
  const mesh = await meshes.join();
  const task = await mesh.submit(Porter, "carry", 0);
  await hung.waitForLine(`began ${task.id}`);
  await hung.pause();
  const other = await hostPorter();
  expect(await task.result()).toBe(other.pid);
  hung.resume();
  const surplus = async (): Promise<string> => (await fetch(`${hung.http}/metrics`)).text();
  await expect
    .poll(surplus)
    .toMatch(/plexus_task_surplus_executions_total\{.*capability="carry".*\} 1/);
  expect(await task.result()).toBe(other.pid);
  expect(await mesh.tasks.get(task.id).result()).toBe(other.pid);
});

test("tasks placed on an instance that is killed are taken by the others before its record expires", async () => {
  await using victim = await startPorter("held");
  const mesh = await meshes.join();
  await mesh.agents.waitFor(Porter);
  const options = { placement: "leastOutstanding" } as const;
  const tasks = await Promise.all(upTo(24).map(() => mesh.submit(Porter, "carry", 20, options)));
  await victim.waitForLine(/^began /);
  const survivor = await hostPorter();
  await victim.kill();
  const killed = performance.now();
  await expect.poll(() => survivor.began).not.toEqual([]);
  expect(performance.now() - killed).toBeLessThan(sized(6_000, 3_000));
  const pids = await Promise.all(tasks.map((task) => task.result()));
  expect(pids).toEqual(tasks.map(() => survivor.pid));
});

test("tasks placed on an instance that hangs are taken by the others, and left to it once it is back", async () => {
  await using hung = await startPorter();
  const other = await hostPorter();
  const [mesh, onlooker] = [await meshes.join(), await meshes.join()];
  await mesh.agents.waitFor(Porter, { instances: 2 });
  await hung.pause();
  const options = { placement: "roundRobin" } as const; // half are on the lane of the one that hangs
  const tasks = await Promise.all(upTo(12).map(() => mesh.submit(Porter, "carry", 20, options)));
  const pids = await Promise.all(tasks.map((task) => task.result()));
  expect(pids).toEqual(upTo(12).map(() => other.pid));
  expect(onlooker.agents().map(({ pid }) => pid)).toContain(hung.pid); // its record lasts for 10 s
  hung.resume();
  await mesh.agents.waitFor(Porter, { instances: 2 });
  const shareOfHung = async (): Promise<number> => {
    const again = await Promise.all(upTo(20).map(() => mesh.submit(Porter, "carry", 20, options)));
    const back = await Promise.all(again.map((task) => task.result()));
    return back.filter((pid) => pid === hung.pid).length;
  };
  await expect.poll(shareOfHung, { timeout: 30_000 }).toBe(10);
});

test("a task that kills every host is given up, with the reason", async () => {
  const mesh = await meshes.join();
  const task = await mesh.submit(Porter, "poison", 1);
  const failure = task.result().catch((error: unknown) => error);
  await inTurn([1, 2], async () => {
    await using victim = await startPorter();
    await victim.exited;
  });
  const survivor = await hostPorter();
  expect(await failure).toMatchObject({ code: "AGENT_LOST" });
  expect(survivor.began).toEqual([]);
  expect(await task.status()).toMatchObject({ state: "failed" });
});

test.each(["SIGKILL", "SIGTERM"] as const)(
  "queued, delayed, running and keyed tasks outlive a broker that ends by %s",
  async (signal) => {
    const porter = await hostPorter();
    const mesh = await meshes.join();
    const done = await mesh.submit(Porter, "carry", 0, { key: "done" });
    await done.result();
    const running = await mesh.submit(Porter, "carry", 1_500);
    await expect.poll(() => porter.began).toContain(running.id);
    const delayed = await mesh.submit(Porter, "carry", 0, { delay: "2s" });
    const queued = await Promise.all(upTo(50).map(() => mesh.submit(Porter, "carry", 20)));
    const results = Promise.all([running, delayed, ...queued].map((task) => task.result()));
    const restarted = meshes.broker.restart({ signal, downMs: 300 });
    const during = mesh.submit(Porter, "carry", 0); // waits for the broker
    await restarted;
    expect(await results).toEqual(upTo(52).map(() => porter.pid));
    expect(await (await during).result()).toBe(porter.pid);
    const again = await mesh.submit(Porter, "carry", 0, { key: "done" });
    expect(again.id).toBe(done.id);
    expect(await again.result()).toBe(porter.pid);
    await expect.poll(porter.metrics).toMatch(/plexus_tasks_total\{.*outcome="ok"\} 54/);
  },
);

test("tasks outlive each broker of a cluster", async () => {
  await using cluster = await startCluster();
  await using stack = new AsyncDisposableStack();
  const mesh = meshName();
  const join = async () =>
    stack.use(await connect({ servers: cluster.urls, mesh, http: false, log: silent }));
  const [host, client] = [await join(), await join()];
  const handlers = {
    carry: async (ms: number) => (await sleep(ms), ms),
    poison: () => 0,
  };
  await host.host(Porter, handlers, { taskConcurrency: 16 });
  const submitted = async () => {
    const task = await client.submit(Porter, "carry", 5, { timeout: "60s" });
    return task.result({ timeout: "60s" });
  };
  await Promise.all(upTo(20).map(submitted));
  const leader = await cluster.ready();
  const count = sized(80, 200);
  const under = Promise.all(upTo(count).map(submitted));
  await leader.kill();
  expect(await under).toEqual(upTo(count).map(() => 5));
  await leader.restart();
});

/** Everything that a generator gives. */
async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
