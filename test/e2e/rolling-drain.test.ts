import { expect, test } from "vitest";
import { startLoad } from "../support/load.ts";
import { inTurn, upTo, useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { startWorkers } from "../support/workers.ts";
import { Worker } from "./agents/contracts.ts";
import { hostWorker } from "./agents/working.ts";

const meshes = useMeshes();

const REPLICAS = sized(2, 4);
const CALLS = sized(500, 1_000);

test("replicas are replaced one by one under full load, and no call fails", async () => {
  await using old = await startWorkers(meshes, REPLICAS);
  const callers = await Promise.all([meshes.join(), meshes.join(), meshes.join()]);
  await Promise.all(callers.map((mesh) => mesh.agents.waitFor(Worker, { instances: REPLICAS })));
  // `work` is not idempotent: a call that may have run is never repeated, so each failure would show.
  const lanes = callers.map((mesh) => async () => {
    return (await mesh.get(Worker).work(0, { timeout: "30s" })).instance;
  });
  await using load = startLoad(
    upTo(16).flatMap(() => lanes),
    sized(200, 0),
  );
  const fresh: string[] = [];
  await inTurn(old.all, async (leaving) => {
    const { instance } = (await hostWorker(await meshes.join())).info;
    fresh.push(instance);
    await expect.poll(() => load.answers).toContain(instance);
    await load.more(CALLS);
    expect(await leaving.process.kill("SIGTERM")).toEqual({ code: 0, signal: null });
  });
  await load.more(CALLS);
  await load.stop();
  expect(load.failures).toEqual([]);
  const now = () => callers[0].agents(Worker).map(({ instance }) => instance);
  await expect.poll(() => now().toSorted()).toEqual(fresh.toSorted());
  expect(load.answers.size).toBe(2 * REPLICAS);
});

test("a process that is asked to end finishes the calls it has, and ends with 0", async () => {
  await using workers = await startWorkers(meshes, 1);
  const mesh = await meshes.join();
  await mesh.agents.waitFor(Worker);
  const seen = new AbortController();
  const keepsAlive = Promise.allSettled([
    mesh.get(Worker).holdSafely(20_000, { signal: seen.signal }),
  ]);
  await workers.first.process.waitForLine("began holdSafely");
  const call = mesh.get(Worker).hold(700);
  await workers.first.process.waitForLine(/^began hold$/);
  const exit = workers.first.process.kill("SIGTERM");
  const readiness = async () => {
    const response = await fetch(`${workers.first.http}/readyz`).catch(() => undefined);
    return response?.status;
  };
  await expect.poll(readiness, { interval: 20 }).toBe(503);
  seen.abort();
  await keepsAlive;
  expect((await call).instance).toBe(workers.first.instance);
  expect(await exit).toEqual({ code: 0, signal: null });
});

test("an idle process ends with 0 on SIGTERM, and does not wait for its drain timeout", async () => {
  await using workers = await startWorkers(meshes, 1, { DRAIN_TIMEOUT: "3600000" }); // outlasts the test
  const mesh = await meshes.join();
  await mesh.agents.waitFor(Worker);
  const started = performance.now();
  expect(await workers.first.process.kill("SIGTERM")).toEqual({ code: 0, signal: null });
  expect(performance.now() - started).toBeLessThan(sized(Infinity, 1_000));
  await workers.first.process.waitForLine("drained");
  await expect.poll(() => mesh.agents(Worker)).toEqual([]);
});

test("a handler that does not end is canceled after the drain timeout, and the process ends with 0", async () => {
  await using workers = await startWorkers(meshes, 1, { DRAIN_TIMEOUT: "200" });
  const mesh = await meshes.join();
  await mesh.agents.waitFor(Worker);
  const settled = Promise.allSettled([mesh.get(Worker).hold(20_000)]);
  await workers.first.process.waitForLine("began hold");
  expect(await workers.first.process.kill("SIGTERM")).toEqual({ code: 0, signal: null });
  expect(await settled).toMatchObject([{ reason: { code: "CANCELED" } }]);
  await workers.first.process.waitForLine("canceled hold");
});
