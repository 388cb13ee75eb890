import { agent, journal, state, topic } from "@plexus/core";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect, test } from "vitest";
import { z } from "zod";
import { Account, hostAccounts } from "../../../../../test/support/account.ts";
import { inTurn, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import { eraseMesh } from "./erase-mesh.ts";

const meshes = useMeshes();

const Numbers = topic("numbers", { schema: z.number(), durable: true });
const Steps = journal("steps", { events: { made: z.number() } });
const Flags = state("flags", { schema: z.number() });
const Desk = agent("desk", {
  capabilities: { settle: { input: z.number(), output: z.number(), durable: true } },
});

/** Has the broker keep something of every kind. */
async function fill(mesh: Mesh): Promise<void> {
  await mesh.publish(Numbers, 1);
  await mesh.submit(Desk, "settle", 1);
  await mesh.lease("one");
  await (await mesh.lock("two", { intent: "test" })).release();
  await mesh.journal(Steps).append("a", { type: "made", data: 1 });
  await mesh.project(Steps, { name: "none", store: "bucket", initial: 0, on: {} });
  await mesh.state(Flags).set("a", 1);
  await hostAccounts(mesh);
  await mesh.get(Account, "ada").deposit({ cents: 1, note: "a" });
  const buckets = ["cache", "cache2", "Cache", "my-cache", "b-x", "tasks"];
  await inTurn(buckets, (name) => mesh.bucket(name).put("k", 1));
  await inTurn(["a", "b"], (name) => mesh.bucket(`${name}_m`, { storage: "memory" }).put("k", 1));
}

test("a mesh that is erased leaves nothing at the broker, and its neighbours all they have", async () => {
  const manager = await jetstreamManager(await meshes.nats());
  const streams = async (): Promise<string[]> => {
    const names: string[] = [];
    for await (const { config } of manager.streams.list()) names.push(config.name);
    return names.toSorted();
  };
  const neighbour = await meshes.join({ mesh: `${meshes.name}-b` });
  await fill(neighbour);
  await manager.streams.add({
    name: `${meshes.name}-copy`,
    subjects: ["elsewhere", `${meshes.name}.x`],
  });
  const others = await streams();
  const mine = await meshes.join();
  await fill(mine);
  const backup = `${meshes.name}-backup`;
  await manager.streams.add({ name: backup, mirror: { name: `${meshes.name}-tasks` } });
  const before = await streams();
  await mine.close();

  const erased = await eraseMesh(meshes.name, { servers: [meshes.broker.url], timeoutMs: 5_000 });

  expect(await streams()).toEqual([...others, backup].toSorted());
  expect(erased).toBe(before.length - others.length - 1);
  expect(erased).toBeGreaterThan(15);
  expect((await neighbour.topics.last(Numbers))?.value).toBe(1);
});
