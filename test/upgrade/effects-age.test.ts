import { jetstreamManager } from "@nats-io/jetstream";
import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { outcome, start } from "./processes.ts";
import { RELEASES, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Shop = agent("shop", {
  capabilities: { order: { input: z.void(), output: z.string(), durable: true } },
});

// Only the first three releases gave effects an age.
test.skipIf(!hasRelease).each(RELEASES.slice(0, 3))(
  "a dead letter of %s keeps its effects beyond its result",
  async (release) => {
    const fail = async () => {
      await using old = start(meshes, release, "shop", "1h");
      return await outcome(old, "failed");
    };
    const { streams } = await jetstreamManager(await meshes.nats());
    const info = (kind: string) => streams.info(`${meshes.name}-${kind}`);
    const id = await fail();
    expect((await info("effects")).config.max_age).toBe(3_600e9);

    const mesh = await meshes.join();
    const order = await mesh.host(Shop, { order: () => "" });
    await order.drain();
    expect((await info("effects")).config.max_age).toBe(0);

    await mesh.prune({ results: "1s" });
    await expect
      .poll(async () => (await info("results")).state.messages, { timeout: 20_000 })
      .toBe(0);
    await mesh.prune({ results: "1s" });
    await mesh.host(Shop, {
      order: (_input, context) => context.effect("charge", () => "charged again"),
    });
    expect(await (await mesh.tasks.deadLetters.retry(id)).result()).toBe("charged on Friday");
  },
  120_000,
);
