import { agent, forTenant } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { expect, it } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";
import { outcome } from "./support/processes.ts";

const meshes = useMeshes();
const job = { input: z.string(), output: z.string(), durable: true } as const;
const Kiln = agent("kiln", { capabilities: { fire: job } });

const submit = (mesh: Mesh, key: string, tenant: string) =>
  mesh.submit(Kiln, "fire", "pots", { key, tenant });
/** The hosts answer with the id of the task. */
const run = async (...given: Parameters<typeof submit>) => (await submit(...given)).result();
const openKiln = () =>
  openStore(meshes, "0.9.0", "tenant-keys", (old) => outcome(old.start("tenant-keys"), "task"));

it("a task that 0.9.0 has queued is found only by its tenant", async () => {
  const stored = await openKiln();
  const mesh = await meshes.join();
  expect((await submit(mesh, "monday", "south")).id).not.toBe(stored);
  expect((await submit(mesh, "monday", "north")).id).toBe(stored);
  await mesh.host(Kiln, { fire: (_, { id }) => id });
  expect(await run(mesh, "monday", "north")).toBe(stored);
  expect(await run(mesh, "monday", "west")).not.toBe(stored);
});

it("a tenant finds a decision and a schedule of 0.9.0 by name", async () => {
  await openKiln();
  const mesh = await meshes.join();
  const { decisions, schedules } = mesh;
  await mesh.host(Kiln, { fire: (_, { id }) => id });
  const at = Date.now();
  await forTenant("north", async () => {
    const again = await mesh.decide("Fire?", { id: "daily", voters: { potter: () => "no" } });
    expect([again.value, (await decisions.get("daily")).value]).toEqual(["yes", "yes"]);
    expect((await schedules.get("daily")).input).toBe("pots");
    expect([await decisions.list(), await schedules.list()]).toEqual([[], []]);
    await schedules.set("daily", { agent: Kiln, capability: "fire", input: "pots", at });
  });
  const status = () => schedules.get("daily");
  await expect
    .poll(status, { timeout: 20_000 })
    .toMatchObject({ tenant: "north", history: [{ id: expect.any(String) }] });
});
