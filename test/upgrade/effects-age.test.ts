import { jetstreamManager } from "@nats-io/jetstream";
import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";
import { outcome } from "./support/processes.ts";
import { RELEASES } from "./support/releases.ts";

const meshes = useMeshes();
const Shop = agent("shop", {
  capabilities: { order: { input: z.void(), output: z.string(), durable: true } },
});

// Only the first three releases gave effects an age.
test.each(RELEASES.slice(0, 3))(
  "a dead letter of %s keeps its effects beyond its result",
  async (release) => {
    const id = await openStore(meshes, release, "dead-letter", (old) =>
      outcome(old.start("shop", "1h"), "failed"),
    );
    const { streams } = await jetstreamManager(await meshes.nats());
    const info = (kind: string) => streams.info(`${meshes.name}-${kind}`);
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

test("the dead letters of 0.9.0 lose their age", async () => {
  await openStore(meshes, "0.9.0", "dead-letter", (old) =>
    outcome(old.start("shop", "1d"), "failed"),
  );
  const { streams } = await jetstreamManager(await meshes.nats());
  const dead = () => streams.info(`${meshes.name}-dead`);
  expect((await dead()).config.max_age).toBe(14 * 86_400e9);
  await (await (await meshes.join()).host(Shop, { order: () => "" })).drain();
  expect(await dead()).toMatchObject({ config: { max_age: 0 }, state: { messages: 1 } });
}, 120_000);
