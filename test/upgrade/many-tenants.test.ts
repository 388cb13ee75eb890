import { jetstreamManager } from "@nats-io/jetstream";
import { agent } from "@plexus/core";
import { expect, it } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";

const LIMIT = 30;
const config = { jetstream: { limits: { default_max_consumers: LIMIT } } };
const meshes = useMeshes({ config });
const PATIENT = { timeout: 90_000, interval: 200 };
const job = { input: z.number(), output: z.number() };
const capabilities = { grind: { ...job, durable: true } } as const;
const Mill = agent("mill", { capabilities });

it("a mesh that 0.4.0 has left without consumers recovers by upgrading", async () => {
  await openStore(
    meshes,
    "0.4.0",
    "many-tenants",
    async (old) => {
      await old.host("many-tenants", "host");
      await old.host("many-tenants", "submit");
    },
    { config },
  );
  const { streams } = await jetstreamManager(await meshes.nats());
  const consumers = async () => (await streams.info(`${meshes.name}-tasks`)).state.consumer_count;
  expect(await consumers()).toBe(LIMIT);

  const mesh = await meshes.join();
  await mesh.host(Mill, { grind: (n) => n });
  const waiting = await mesh.submit(Mill, "grind", 2, { tenant: "one too many" });
  await mesh.host(agent("bakery", { capabilities }), { grind: (n) => n });
  expect(await waiting.result()).toBe(2);
  await expect.poll(consumers, PATIENT).toBe(6);
});
