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

it.runIf(hasRelease)(
  "a mesh that 0.4.0 has left without consumers recovers by upgrading",
  { timeout: 400_000 },
  async () => {
    await using old = start(meshes, FOURTH_RELEASE, "many-tenants", "host");
    await old.waitForLine("ready", 60_000);
    await using farmer = start(meshes, FOURTH_RELEASE, "many-tenants", "submit");
    await farmer.waitForLine("ready", 240_000);
    const { streams } = await jetstreamManager(await meshes.nats());
    const consumers = async () => (await streams.info(`${meshes.name}-tasks`)).state.consumer_count;
    expect(await consumers()).toBe(LIMIT);

    await Promise.all([old.kill("SIGTERM"), farmer.kill("SIGTERM")]);
    const mesh = await meshes.join();
    await expect.poll(() => mesh.agents(Mill), PATIENT).toEqual([]);
    await mesh.host(Mill, { grind: (n) => n });
    const waiting = await mesh.submit(Mill, "grind", 2, { tenant: "one too many" });
    await mesh.host(agent("bakery", { capabilities }), { grind: (n) => n });
    expect(await waiting.result()).toBe(2);
    await expect.poll(consumers, PATIENT).toBe(6);
  },
);
