import { jetstreamManager } from "@nats-io/jetstream";
import { agent } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import type { Mesh } from "../../mesh.ts";
import type { InstanceInfo } from "../directory.ts";
import { NeighbourWatch, neighbours } from "./neighbour-watch.ts";

const NO_PINGS = { publish: { deny: ["*.ctl.*"] } };
const meshes = useMeshes({
  config: {
    authorization: {
      users: [{ user: "all" }, { user: "mute", password: "secret", permissions: NO_PINGS }],
    },
    no_auth_user: "all",
  },
});

const Echo = agent("echo", { capabilities: { echo: { input: z.string(), output: z.string() } } });
const PATIENTLY = { timeout: 30_000, interval: 500 };

async function host(mesh: Mesh, count: number): Promise<InstanceInfo[]> {
  const all = upTo(count).map(() => mesh.host(Echo, { echo: (text) => text }));
  return (await Promise.all(all)).map(({ info }) => info);
}

/** Fills the registry with synthetic records of another agent. Resolves with a process that has seen them. */
async function crowd(count: number): Promise<Mesh> {
  const onlooker = await meshes.join();
  const like = { agent: "crowd", capabilities: [], weight: 1 };
  const nats = await meshes.nats();
  for (const n of upTo(count)) {
    const record = JSON.stringify({ ...like, instance: `crowd-${n}` });
    nats.publish(`$KV.${meshes.name}-registry.crowd.crowd-${n}`, record);
  }
  await onlooker.agents.waitFor("crowd", { instances: count });
  return onlooker;
}

/** Reads how long the newest records of instances live. A record that names an anchor lives only as long as that one. */
async function lifetimes(): Promise<(infos: InstanceInfo[]) => Promise<string[]>> {
  const { streams } = await jetstreamManager(await meshes.nats());
  const bucket = `${meshes.name}-registry`;
  const ttl = async (key: string): Promise<string> => {
    const query = { last_by_subj: `$KV.${bucket}.${key}` };
    const { header } = (await streams.getMessage(`KV_${bucket}`, query))!;
    return header.has("Plexus-Anchor") ? ttl(header.get("Plexus-Anchor")) : header.get("Nats-TTL");
  };
  return async (infos) => [
    ...new Set(await Promise.all(infos.map(({ instance }) => ttl(`echo.${instance}`)))),
  ];
}

describe("in a large mesh", () => {
  test("records live long, and neighbours expel the instances that hang or are dead long before", async () => {
    const target = meshes.broker.url;
    await using hanging = await startProxy({ target });
    await using dying = await startProxy({ target });
    // With less, a record could expire while the test waits for the neighbours.
    const ttlS = sized(50, 100);
    const onlooker = await crowd(99 * ttlS);
    // All begin together: a record that is renewed before the others are there lives less long, and is not renewed soon.
    const informed = async (servers: string): Promise<Mesh> => {
      const mesh = await meshes.join({ servers });
      await mesh.agents.waitFor("crowd", { instances: 99 * ttlS });
      return mesh;
    };
    const [direct, behindHanging, behindDying] = await Promise.all([
      informed(target),
      informed(hanging.url),
      informed(dying.url),
    ]);
    const [sound, hung, dead] = await Promise.all([
      host(direct, ttlS - 20),
      host(behindHanging, 10),
      host(behindDying, 10),
    ]);
    const ttls = await lifetimes();
    await expect.poll(() => ttls([...sound, ...hung, ...dead]), PATIENTLY).toEqual([`${ttlS}s`]);
    const left: string[] = [];
    onlooker.agents.watch(({ type, instance }) => type === "left" && left.push(instance.instance));

    hanging.hold();
    await dying.cut();
    const lost = [...hung, ...dead].map(({ instance }) => instance);
    await expect.poll(() => left.toSorted(), PATIENTLY).toEqual(lost.toSorted());

    await Promise.all([hanging.heal(), dying.heal()]);
    await expect.poll(() => onlooker.agents(Echo), PATIENTLY).toHaveLength(ttlS);
  }, 120_000);

  test("the records of a user that may not ping live ten seconds", async () => {
    await crowd(1_960);
    const free = await host(await meshes.join(), 20);
    const mute = await host(await meshes.join({ user: "mute", password: "secret" }), 20);
    const ttls = await lifetimes();
    await expect.poll(() => ttls(free), PATIENTLY).toEqual(["20s"]);
    expect(await ttls(mute)).toEqual(["10s"]);
  }, 120_000);
});

test.each([
  { instances: 1_000, sameAgent: 1_000, ttlS: 10 },
  { instances: 10_000, sameAgent: 10, ttlS: 10 },
  { instances: 10_000, sameAgent: 30, ttlS: 30 },
  { instances: 10_000, sameAgent: 9_000, ttlS: 100 },
  { instances: 1_000_000, sameAgent: 9_000, ttlS: 120 },
])("among $instances instances, a record of one of $sameAgent lives $ttlS s", async (expected) => {
  const watch = new NeighbourWatch({
    directory: {
      size: expected.instances,
      countOf: () => expected.sameAgent,
      instancesOf: () => [],
    },
    mayPing: async () => true,
    ping: async () => true,
    expel: () => undefined,
  });
  await expect.poll(() => watch.ttlS({ agent: "echo", instance: "a-1" })).toBe(expected.ttlS);
  watch.close();
});

test("neighbours are all instances of the next three processes, round the end", () => {
  const all = ["a-1", "a-2", "b-1", "c-1", "d-1", "d-2", "e-1"].map((id) => ({ id }));
  expect(neighbours(all, "a-1")).toEqual(["b-1", "c-1", "d-1", "d-2"]);
  expect(neighbours(all, "d-1")).toEqual(["e-1", "a-1", "a-2", "b-1"]);
  expect(neighbours(all.slice(0, 2), "a-2")).toEqual([]);
  expect(neighbours([], "a-1")).toEqual([]);
});
