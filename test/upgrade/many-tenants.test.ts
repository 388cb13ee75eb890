import { jetstreamManager } from "@nats-io/jetstream";
import { agent } from "@plexus/core";
import { expect, it } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { start } from "./processes.ts";
import { FOURTH_RELEASE, hasRelease } from "./released-build.ts";

const LIMIT = sized(30, 1_000);
const meshes = useMeshes({ config: { jetstream: { limits: { default_max_consumers: LIMIT } } } });
const PATIENT = { timeout: 90_000, interval: 200 };
const job = { input: z.number(), output: z.number() };
const capabilities = { grind: { ...job, durable: true } } as const;
const Mill = agent("mill", { capabilities });
const Farmer = agent("farmer", { capabilities: { grind: job } });

it.runIf(hasRelease)(
  "a mesh that 0.4.0 has left without consumers recovers by upgrading",
  { timeout: 400_000 },
  async () => {
    await using old = start(meshes, FOURTH_RELEASE, "many-tenants", "host");
    await old.waitForLine("ready", 60_000);
    const mesh = await meshes.join();
    await mesh.waitFor(Mill);
    expect(await (await mesh.submit(Mill, "grind", 1, { tenant: "first" })).result()).toBe(1);
    await using farmer = start(meshes, FOURTH_RELEASE, "many-tenants", "submit");
    await farmer.waitForLine("ready", 240_000);
    const { streams } = await jetstreamManager(await meshes.nats());
    const consumers = async () => (await streams.info(`${meshes.name}-tasks`)).state.consumer_count;
    expect(await consumers()).toBe(LIMIT);

    const { instance } = mesh.agents(Mill)[0]!;
    await mesh.host(Mill, { grind: (n) => n });
    const waiting = await mesh.submit(Mill, "grind", 2, { tenant: "one too many" });
    await mesh.drain(instance);
    await expect.poll(() => mesh.agents(Mill).length, PATIENT).toBe(1);
    await mesh.host(agent("bakery", { capabilities }), { grind: (n) => n });
    expect(await waiting.result()).toBe(2);
    await expect.poll(consumers, PATIENT).toBe(6);

    // The submitter of 0.4.0 believes that this tenant's lane still exists.
    expect(await mesh.get(Farmer).grind(3, { timeout: "60s" })).toBe(3);
  },
);
