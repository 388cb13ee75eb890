import { randomUUID } from "node:crypto";
import { agent, entity } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../../../test/support/mesh.ts";

const meshes = useMeshes();
const Slip = z.object({
  serial: z.string().default(randomUUID),
  size: z.number().default(2 ** 31),
});

async function logged() {
  const warnings: string[] = [];
  const warn = (_: object, text: string) => void warnings.push(text);
  const log = { ...silent, warn, child: () => log };
  return { mesh: await meshes.join({ log }), warnings };
}

test("a host warns once if the executions of a task may get different inputs", async () => {
  const { mesh, warnings } = await logged();
  const file = { input: Slip, output: z.void(), durable: true } as const;
  const Archive = agent("archive", { capabilities: { file } });
  await mesh.host(Archive, { file() {} });
  await (await mesh.submit(Archive, "file", { serial: "given" })).result();
  expect(warnings).toEqual([]);
  for (const size of [1, 2]) await (await mesh.submit(Archive, "file", { size })).result();
  expect(warnings).toEqual([expect.stringMatching(/^archive\.file: .* without .*serial/)]);
});

test("a stored command gets that warning, and a direct one does not", async () => {
  const { mesh, warnings } = await logged();
  const Drawer = entity("drawer", {
    partitions: 1,
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands: { file: { input: Slip, output: z.void() } },
  });
  await mesh.host(Drawer, { file() {} });
  await mesh.get(Drawer, "a").file({});
  expect(warnings).toEqual([]);
  await (await mesh.get(Drawer, "a").file.send({})).result();
  expect(warnings).toEqual([expect.stringMatching(/^drawer\.file: .* without .*serial/)]);
});
