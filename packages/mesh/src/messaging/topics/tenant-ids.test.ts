import { agent, forTenant, topic, type Intent } from "@plexus/core";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { EffectRecords } from "../../durable/records/effect-records.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();
const Parcels = topic("parcels", { schema: z.string(), durable: true });
const Kept = topic("kept", { schema: z.string(), durable: { dedupe: "1h" } });
const Depot = agent("depot", {
  capabilities: { ship: { input: z.null(), output: z.null(), durable: true } },
});

async function stored(mesh: Mesh, from: typeof Parcels): Promise<string[]> {
  const seen: string[] = [];
  const note = (value: string, { eventId }: { eventId: string }) =>
    void seen.push(`${value} ${eventId}`);
  await using reader = await mesh.subscribe(from, note, { from: "all" });
  await reader.caughtUp;
  return seen;
}

test.each([Parcels, Kept])("each tenant has its own ids on topic $name", async (one) => {
  const mesh = await meshes.join();
  for (const tenant of ["north", "south", "default"]) {
    await mesh.publish(one, tenant, { id: "p-1", tenant });
    await forTenant(tenant, () => mesh.publish(one, "again", { id: "p-1" }));
  }
  await mesh.publish(one, "again", { id: "p-1" });
  expect(await stored(mesh, one)).toEqual(["north p-1", "south p-1", "default p-1"]);
});

test("a listener sees the id as it was given", async () => {
  const mesh = await meshes.join();
  const ids: string[] = [];
  const Scale = agent("scale", { capabilities: { weigh: { on: { topic: Parcels } } } });
  await mesh.host(Scale, { weigh: (_, { event }) => void ids.push(event!.id) });
  for (const tenant of ["north", "south"]) await mesh.publish(Parcels, "", { id: "p-1", tenant });
  await expect.poll(() => ids).toEqual(["p-1", "p-1"]);
});

test("a task publishes one id for each tenant once, in whichever order its attempts do", async () => {
  const mesh = await meshes.join();
  const attempts = [
    ["north", "south", "north"],
    ["default", "south", "north"],
  ];
  await mesh.host(Depot, {
    async ship() {
      for (const tenant of attempts.shift()!)
        await mesh.publish(Parcels, tenant, { id: "p-1", tenant });
      if (attempts.length > 0) throw new Error("jammed");
      return null;
    },
  });
  await (await mesh.submit(Depot, "ship", null)).result();
  expect(await stored(mesh, Parcels)).toEqual(["north p-1", "south p-1", "default p-1"]);
});

test("a publish that an earlier release has begun keeps its plain id", async () => {
  const mesh = await meshes.join();
  const spy = vi.spyOn(EffectRecords.prototype, "keepFirst");
  onTestFinished(() => spy.mockRestore());
  // An earlier release has stored the intent and the event, and has died before the result.
  spy.mockImplementationOnce(function (this: EffectRecords, name, own) {
    expect(name).toContain("#follow-up ");
    const { at, value } = own as Intent;
    return this.keepFirst(name, { id: "earlier", at, value });
  });
  await mesh.publish(Parcels, "first", { id: "p-1" });
  await mesh.host(Depot, {
    ship: () => mesh.publish(Parcels, "again", { id: "p-1" }).then(() => null),
  });
  await (await mesh.submit(Depot, "ship", null, { tenant: "north" })).result();
  expect(await stored(mesh, Parcels)).toEqual(["first p-1"]);
});
