import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, role } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { startCluster } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { EffectSweep } from "../../../packages/mesh/src/durable/tasks/values/effect-sweep.ts";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import { silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const durable = { retry: { attempts: 2, first: "20d", max: "20d" } } as const;
const Shop = agent("shop", {
  capabilities: { order: { input: z.string(), output: z.void(), durable } },
});
const STEPS = ["reserve", "charge", "ship"];
const ENDED = 20;
const patience = { timeout: 20_000 };

/** Begins with a dead letter and a task that waits for weeks. Each task has three effects. */
async function openShop(mesh: Mesh) {
  let [runs, isFailing] = [0, true];
  await mesh.host(Shop, {
    async order(how, context) {
      for (const step of STEPS) await context.effect([step], () => ++runs);
      if (how !== "ok" && isFailing)
        throw new MeshError("AGENT_FAILED", how, { retryable: how === "later" });
    },
  });
  const { js, store, runtime } = sessionOf(mesh).tasks.services("shop");
  const dead = await mesh.submit(Shop, "order", "never");
  await expect(dead.result()).rejects.toThrow("never");
  const waiting = await mesh.submit(Shop, "order", "later");
  const kept = async () =>
    (await Promise.all([dead, waiting].map(({ id }) => mesh.tasks.effects(id, "shop")))).flat();
  await expect.poll(kept, patience).toHaveLength(6);
  const before = await kept();
  const purge = vi.spyOn(js, "purge");
  const queued = () => js.subjects(store.tasks, runtime.subjects.task("*", "*", "*", "*", "*"));
  return {
    /** Ends more tasks, sweeps as if all records were old, and returns the number of purges. */
    async sweep(sweepers = 1): Promise<number> {
      await Promise.all(
        upTo(ENDED).map(async () => (await mesh.submit(Shop, "order", "ok")).result()),
      );
      await expect.poll(queued, patience).toHaveLength(1);
      await sleep(20);
      purge.mockClear();
      await Promise.all(
        upTo(sweepers).map(() => new EffectSweep(js, store.effects, runtime).run(1)),
      );
      expect((await js.info(store.effects)).state.messages).toBe(6);
      expect(await kept()).toEqual(before);
      return purge.mock.calls.filter(([stream]) => stream === store.effects).length;
    },
    /** Retries the dead letter, and returns the number of effects that it has repeated. */
    async retry(operator = mesh): Promise<number> {
      [runs, isFailing] = [0, false];
      await (await operator.tasks.deadLetters.retry(dead.id)).result();
      return runs;
    },
  };
}

test("one purge deletes what follows older open tasks, whose effects keep their order and times", async () => {
  const shop = await openShop(await meshes.join());
  expect([await shop.sweep(), await shop.sweep()]).toEqual([1, 1]);
  expect(await shop.retry()).toBe(0);
});

test("sweeps that run at once in a cluster lose no record", async () => {
  await using cluster = await startCluster();
  await using mesh = await meshes.join({ servers: cluster.url });
  const shop = await openShop(mesh);
  await shop.sweep(3);
  expect(await shop.sweep()).toBe(1);
  expect(await shop.retry()).toBe(0);
}, 60_000);

test("a host with a role moves encrypted records", async () => {
  await using secured = await startSecured([role("host", { hosts: [Shop] })], {
    log: silent,
    protection: "confidential",
  });
  const shop = await openShop(await secured.join("host", "host"));
  expect(await shop.sweep()).toBe(1);
  expect(await shop.retry(secured.admin)).toBe(0);
}, 60_000);

test("the sweep goes task by task if the broker refuses the moves", async () => {
  const shop = await openShop(await meshes.join());
  const { streams } = await jetstreamManager(await meshes.nats());
  // A record fits, but not with the headers of a move.
  await streams.update(`${meshes.name}-effects`, { max_msg_size: 160 });
  expect(await shop.sweep()).toBe(ENDED);
  await streams.update(`${meshes.name}-effects`, { max_msg_size: -1, allow_rollup_hdrs: false });
  expect(await shop.sweep()).toBe(ENDED);
  expect(await shop.retry()).toBe(0);
});
