import { topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { start, type Build } from "./processes.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const patient = { timeout: 30_000 };

async function refunder(build: Build, ...args: string[]) {
  const host = start(meshes, build, "refunder", ...args);
  await host.waitForLine("ready", 60_000);
  return host;
}

test.skipIf(!hasRelease)(
  "today's host rewords a question of 0.9.0",
  async () => {
    const mesh = await meshes.join();
    const open = async () => (await mesh.questions.list()).questions;
    await using old = await refunder(NINTH_RELEASE, "Refund $5?", "mended");
    await mesh.publish(topic("refunds", { schema: z.string(), durable: true }), "pen");
    await expect.poll(open, patient).toMatchObject([{ text: "Refund $5?" }]);
    process.kill(old.pid, "SIGUSR2");
    await expect.poll(() => mesh.agents.list("cashier"), patient).toHaveLength(0);
    await using next = await refunder("current", "Refund $50?", "mended");
    await expect.poll(open, patient).toMatchObject([{ text: "Refund $50?" }]);
    await mesh.questions.answer((await open())[0]!.id, "yes");
    await next.waitForLine("answer yes", 60_000);
    for (const { pid } of [old, next]) process.kill(pid, "SIGKILL");
  },
  120_000,
);
