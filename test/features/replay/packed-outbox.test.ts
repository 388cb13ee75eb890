import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import type { EventFinding } from "../../../packages/cli/src/replay/event-findings.ts";
import { plexus } from "../../support/cli.ts";
import { useMeshes } from "../../support/mesh.ts";
import { Mails, hostForwarder } from "./forwarder.ts";

const meshes = useMeshes();
const patience = { timeout: 20_000 };
const noise = (bytes: number) => randomBytes(bytes / 2).toString("hex");

test("an event that a listener passes on is not kept among its effects, and a replay still has it", async () => {
  const mesh = await meshes.join();
  await hostForwarder(mesh, "spam");
  for (const bytes of [2_000, 100_000]) await mesh.publish(Mails, { text: noise(bytes) });
  // The dispatcher adds a default to this event, so its task's input cannot be a dictionary.
  const Earlier = topic("mails", { schema: z.object({ text: z.string() }), durable: true });
  await (await meshes.join()).publish(Earlier, { text: noise(2_000) });
  const completed = async () => (await mesh.tasks.search({ state: "completed" })).total;
  await expect.poll(completed, patience).toBe(3);
  const { streams } = await jetstreamManager(await meshes.nats());
  const effects = `${meshes.name}-effects`;
  await expect
    .poll(async () => (await streams.info(effects)).state.bytes, patience)
    .toBeLessThan(4_000);
  await streams.update(effects, { allow_rollup_hdrs: false }); // as 0.6.0 has made it

  const program = join(import.meta.dirname, "forwarder.ts");
  const env = {
    PLEXUS_SERVERS: meshes.broker.url,
    PLEXUS_MESH: meshes.name,
    FORWARDER_LABEL: "ham",
  };
  const args = ["replay", "forwarder.forward", "--definition", program, "--json"];
  const { stdout } = await plexus(args, { env, alone: true });
  const { events } = JSON.parse(stdout) as { events: EventFinding[] };
  const changes = events.flatMap(({ aspects }) => aspects.map(({ of }) => of));
  expect(changes).toEqual(Array(3).fill("emit labeled: value.label"));
}, 120_000);
