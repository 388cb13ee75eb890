import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const meshes = useMeshes();
const patient = { timeout: 30_000 };

test("today's host rewords a question of 0.9.0", async () => {
  await openStore(meshes, "0.9.0", "question", async (old) => {
    await old.host("refunder", "Refund $5?");
    const mesh = await old.join();
    await mesh.publish(old.core.topic("refunds", { schema: z.string(), durable: true }), "pen");
    await expect.poll(async () => (await mesh.questions.list()).questions, patient).toHaveLength(1);
  });
  const mesh = await meshes.join();
  const open = async () => (await mesh.questions.list()).questions;
  expect(await open()).toMatchObject([{ text: "Refund $5?" }]);
  const host = await startHost(meshes, "refunder", "Refund $50?");
  await expect.poll(open, patient).toMatchObject([{ text: "Refund $50?" }]);
  await mesh.questions.answer((await open())[0]!.id, "yes");
  await host.waitForLine("answer yes", 60_000);
});
