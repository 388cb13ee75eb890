import { jetstreamManager } from "@nats-io/jetstream";
import { entity, role } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { untilQuiet } from "../../../../../test/support/quiet-leases.ts";
import { startSecured } from "../../../../../test/support/secured.ts";
import { scaled } from "../../../../../test/support/time.ts";
import { sessionOf } from "../../session-of.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();
const patient = { timeout: 60_000, interval: 250 };
const slow = { timeout: 120_000 };
const Meters = upTo(3).map((n) =>
  entity(`meter-${n}`, {
    partitions: 12,
    lease: scaled(3_000),
    state: z.object({}),
    initial: {},
    events: {},
    fold: {},
    commands: { read: { input: z.void(), output: z.number() } },
  }),
);

async function host(mesh: Mesh, contracts = Meters) {
  const hosted = [];
  for (const contract of contracts) hosted.push(await mesh.host(contract, { read: () => 1 }));
  return hosted;
}

const owned = async (mesh: Mesh) =>
  (await mesh.agents.shards()).filter(({ owner }) => owner?.startsWith(mesh.client)).length;
const names = (mesh: Mesh) =>
  mesh
    .agents()
    .map(({ agent }) => agent)
    .toSorted();

test(
  "a quiet host keeps its other entities when the one with the heartbeat drains",
  slow,
  async () => {
    const [mesh, nats] = [await meshes.join(), await meshes.nats()];
    const [first] = await host(mesh);
    await untilQuiet(nats, meshes.name);
    expect(names(await meshes.join())).toEqual(["meter-0", "meter-1", "meter-2"]);
    const before = await mesh.agents.shards("meter-2");

    await first!.drain();
    expect(names(await meshes.join())).toEqual(["meter-1", "meter-2"]);
    await untilQuiet(nats, meshes.name);
    expect(await mesh.agents.shards("meter-2")).toEqual(before);
  },
);

test(
  "a quiet host that hangs loses its partitions and all records, and gets them back",
  slow,
  async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    await using hanging = await meshes.join({ servers: proxy.url });
    const [other, nats] = [await meshes.join(), await meshes.nats()];
    // The other process does not host the entity whose record carries the heartbeat.
    await Promise.all([host(hanging), host(other, Meters.slice(2))]);
    await untilQuiet(nats, meshes.name);
    await expect.poll(() => owned(other), patient).toBe(6);

    proxy.hold();
    await expect.poll(() => owned(other), patient).toBe(12);
    await expect.poll(() => names(other), patient).toEqual(["meter-2"]);
    expect(names(await meshes.join())).toEqual(["meter-2"]);

    await proxy.heal();
    await expect.poll(() => owned(other), patient).toBe(6);
    await expect.poll(() => names(other), patient).toHaveLength(4);
  },
);

test(
  "a quiet host that is cut off loses its partitions while the registry takes no writes",
  slow,
  async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    await using lost = await meshes.join({ servers: proxy.url });
    const [other, nats] = [await meshes.join(), await meshes.nats()];
    const { streams } = await jetstreamManager(nats);
    await Promise.all([host(lost, Meters.slice(2)), host(other, Meters.slice(2))]);
    await untilQuiet(nats, meshes.name);
    await expect.poll(() => owned(other), patient).toBe(6);

    await proxy.cut();
    await streams.update(`KV_${meshes.name}-registry`, { max_msg_size: 1 });
    await expect.poll(() => owned(other), patient).toBe(12);
    await streams.update(`KV_${meshes.name}-registry`, { max_msg_size: -1 });
    await proxy.heal();
  },
);

test(
  "a role takes over from a quiet host whose heartbeat belongs to an entity of another role",
  slow,
  async () => {
    const roles = [role("all", { hosts: Meters }), role("last", { hosts: Meters.slice(2) })];
    await using secured = await startSecured(roles);
    await using proxy = await startProxy({ target: secured.url });
    await using hanging = await secured.join("hanging", "all", { servers: proxy.url });
    const other = await secured.join("other", "last");
    await Promise.all([host(hanging), host(other, Meters.slice(2))]);
    await untilQuiet(sessionOf(secured.admin).requireOpen().link.connection, secured.mesh);
    await expect.poll(() => owned(other), patient).toBe(6);

    proxy.hold();
    await expect.poll(() => owned(other), patient).toBe(12);
    await proxy.heal();
  },
);

test("a heartbeat keeps no instance listed whose record could not be deleted", slow, async () => {
  const [mesh, other, nats] = [await meshes.join(), await meshes.join(), await meshes.nats()];
  const { streams } = await jetstreamManager(nats);
  const [, second] = await host(mesh, Meters.slice(1));
  await untilQuiet(nats, meshes.name);

  await streams.update(`KV_${meshes.name}-registry`, { max_msg_size: 1 });
  await second!.drain();
  await streams.update(`KV_${meshes.name}-registry`, { max_msg_size: -1 });
  await expect.poll(() => names(other), patient).toEqual(["meter-1"]);
});

test("a host that reconnects and cannot read its leases loses them", slow, async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  await using stuck = await meshes.join({ servers: proxy.url });
  const [other, nats] = [await meshes.join(), await meshes.nats()];
  await Promise.all([host(stuck, Meters.slice(2)), host(other, Meters.slice(2))]);
  await untilQuiet(nats, meshes.name);
  await expect.poll(() => owned(other), patient).toBe(6);

  const keys = vi.spyOn(sessionOf(stuck).leases.store, "keys");
  keys.mockRejectedValue(new Error("The leases cannot be listed."));
  await proxy.cut();
  await proxy.heal();
  await expect.poll(() => owned(other), patient).toBe(12);
  keys.mockRestore();
  await expect.poll(() => owned(other), patient).toBe(6);
});
