import { agent, topic } from "@plexus/core";
import { explain } from "@plexus/gateway/why";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const Orders = topic("orders", { schema: z.string(), durable: true });
const Packer = agent("packer", { capabilities: { pack: { on: Orders } } });

test("why reads effects only by exact subjects, because a wildcard makes the broker scan", async () => {
  const mesh = await meshes.join();
  await mesh.host(Packer, {
    async pack(_, context) {
      for (const step of ["weigh", "box", "label"]) await context.effect([step], () => step);
    },
  });
  await mesh.publish(Orders, "lamp", { id: "order-1" });
  await expect.poll(async () => (await mesh.tasks.search()).counts.completed).toBe(1);
  const nats = await meshes.nats();
  const reads: string[] = [];
  for (const api of ["STREAM.MSG.GET", "DIRECT.GET"]) {
    nats.subscribe(`$JS.API.${api}.${meshes.name}-effects`, {
      callback: (_, request) => void reads.push(request.string()),
    });
  }
  await nats.flush();

  const told = await explain(mesh, "order-1");
  await nats.flush();
  expect(JSON.stringify(told.request!.steps)).toMatch(/weigh.*box.*label/);
  expect(reads).not.toEqual([]);
  expect(reads.filter((one) => /[*>]/.test(one))).toEqual([]);
});
