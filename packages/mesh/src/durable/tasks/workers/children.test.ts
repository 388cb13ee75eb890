import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, metric, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import { sized } from "../../../../../../test/support/size.ts";
import { scaled } from "../../../../../../test/support/time.ts";
import type { Mesh } from "../../../mesh.ts";
import type { TaskHandle } from "../handle.ts";

const meshes = useMeshes();

const spec = { input: z.number(), output: z.number() };
const Tree = agent("tree", {
  capabilities: {
    count: { ...spec, durable: { ackWait: scaled(20_000) } },
    serial: { ...spec, durable: { tenantConcurrency: 1 } },
  },
});

/** Notes how many handlers work at a time. */
function meter() {
  const seen = { now: 0, most: 0 };
  const work = async (): Promise<void> => {
    seen.most = Math.max(seen.most, ++seen.now);
    await sleep(3);
    seen.now--;
  };
  return { seen, work };
}

const WAYS: Record<string, (task: TaskHandle<number>, mesh: Mesh) => Promise<number>> = {
  "result()": (task) => task.result(),
  "the result of an id": async ({ id }, mesh) => (await mesh.tasks.get(id).result()) as number,
  "events()": async (task) => {
    await Array.fromAsync(task.events());
    return task.result();
  },
};

test.each(Object.keys(WAYS))(
  "parents that wait for %s give up their slots at every depth, and no more handlers work than there are slots",
  async (way) => {
    const mesh = await meshes.join();
    const { seen, work } = meter();
    const count = async (depth: number): Promise<number> => {
      await work();
      if (depth === 0) return 1;
      const children = await Promise.all(upTo(2).map(() => mesh.submit(Tree, "count", depth - 1)));
      const leaves = await Promise.all(children.map((child) => WAYS[way]!(child, mesh)));
      await work();
      return leaves[0]! + leaves[1]!;
    };
    await mesh.host(Tree, { count, serial: () => 0 }, { taskConcurrency: 2 });
    const roots = await Promise.all(upTo(4).map(() => mesh.submit(Tree, "count", 3)));
    expect(await Promise.all(roots.map((root) => root.result()))).toEqual([8, 8, 8, 8]);
    expect(seen.most).toBe(2);
  },
);

test("a parent lends its tenant's only place to one child at a time", async () => {
  const { seen, work } = meter();
  const options = { tenant: "acme" };
  let executions = 0;
  const [one, two] = [await meshes.join(), await meshes.join()];
  for (const mesh of [one, two]) {
    const serial = async (depth: number): Promise<number> => {
      executions++;
      await work();
      if (depth === 0) return 1;
      const child = () => mesh.submit(Tree, "serial", depth - 1, options);
      const children = await Promise.all(upTo(2).map(child));
      const leaves = await Promise.all(children.map((task) => task.result()));
      await work();
      return leaves[0]! + leaves[1]!;
    };
    await mesh.host(Tree, { serial, count: () => 0 });
  }
  const roots = await Promise.all(upTo(2).map(() => one.submit(Tree, "serial", 2, options)));
  expect(await Promise.all(roots.map((root) => root.result()))).toEqual([4, 4]);
  expect([seen.most, executions]).toEqual([1, 14]);
});

test("a host holds a bounded number of waiting parents, and reaches their children behind all the others", async () => {
  const mesh = await meshes.join();
  const parents = sized(1_100, 1_300);
  const roots = await Promise.all(upTo(parents).map(() => mesh.submit(Tree, "count", 1)));
  const end = gate();
  const began = [0, 0];
  const count = async (depth: number): Promise<number> => {
    began[depth]!++;
    if (depth === 0) return (await end.opened, 1);
    return (await mesh.submit(Tree, "count", 0)).result();
  };
  await mesh.host(Tree, { count, serial: () => 0 }, { taskConcurrency: 50 });
  await expect.poll(() => began[0], { timeout: 60_000 }).toBeGreaterThan(20);
  expect(began[1]).toBeLessThanOrEqual(1_050);
  end.open();
  await Promise.all(roots.map((root) => root.result()));
  expect(began).toEqual([parents, parents]);
}, 120_000);

test("a parent that is canceled while it waits stops waiting, and leaves the number of slots as it was", async () => {
  const mesh = await meshes.join();
  const { seen, work } = meter();
  const stopped = Promise.withResolvers<unknown>();
  const waits = gate();
  const serial = async (): Promise<number> => {
    const waiting = (await mesh.submit(Tree, "count", 0, { delay: "1h" })).result();
    waits.open();
    stopped.resolve(waiting.catch((error: unknown) => error));
    return waiting;
  };
  await mesh.host(Tree, { serial, count: async () => (await work(), 1) }, { taskConcurrency: 1 });
  const parent = await mesh.submit(Tree, "serial", 0);
  await waits.opened;
  await parent.cancel();
  expect(await stopped.promise).toMatchObject({ code: "CANCELED" });
  await expect.poll(() => metric(mesh, "plexus_tasks_running")).toBe(0);
  await Promise.all(upTo(10).map(async () => (await mesh.submit(Tree, "count", 0)).result()));
  expect(seen.most).toBe(1);
});
