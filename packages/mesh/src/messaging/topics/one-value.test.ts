import { randomUUID } from "node:crypto";
import { MeshError, agent, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../../../../test/support/mesh.ts";
import { ending } from "../../replay/actions.ts";
import { sessionOf } from "../../session-of.ts";

const meshes = useMeshes();
const Parcel = z.object({
  label: z.string().default(randomUUID),
  grams: z.number().transform((kilos) => kilos * 1_000),
});

async function join() {
  const warnings: string[] = [];
  const warn = (_: unknown, text = "") => void (text.startsWith("Topic") && warnings.push(text));
  const log: typeof silent = { ...silent, warn, child: () => log };
  return { mesh: await meshes.join({ log }), warnings };
}

test.each([{}, { subject: "depot.parcels" }])(
  "all readers get the same default of what a retried handler publishes or emits, with %o",
  async (place) => {
    const { mesh, warnings } = await join();
    const Parcels = topic("parcels", { schema: Parcel, durable: true, ...place });
    const Days = topic("days", { schema: z.null(), durable: true });
    const [listened, live] = [[], []] as [unknown[], unknown[]];
    await mesh.subscribe(Parcels, (one) => live.push(one));
    await mesh.host(
      agent("post", { capabilities: { pack: { on: Days }, weigh: { on: Parcels } } }),
      {
        async pack(_, context) {
          await mesh.publish(Parcels, { grams: 1 });
          context.emit(Parcels, { grams: 2 });
          if (context.attempt === 1) throw new Error("Once more.");
        },
        weigh: (one) => void listened.push(one),
      },
    );
    await mesh.publish(Days, null);
    await expect.poll(() => listened).toMatchObject([{ grams: 1_000 }, { grams: 2_000 }]);
    expect(live).toEqual(listened);
    expect(warnings).toEqual([]);
  },
);

test("what a key function or a handler changes reaches no group, retry or dead letter", async () => {
  const { mesh } = await join();
  const schema = z.object({ stops: z.array(z.string()), map: z.instanceof(Uint8Array) });
  const Trips = topic("trips", {
    schema,
    durable: { partitions: 2 },
    key: ({ stops }) => stops.pop() ?? "",
  });
  const trip = { stops: ["Oslo", "Bergen"], map: Uint8Array.of(7) };
  const original = structuredClone(trip);
  const seen: unknown[] = [];
  function spoil(one: z.output<typeof schema>, retryable: boolean): never {
    seen.push(structuredClone(one));
    one.map.fill(0);
    throw new MeshError("AGENT_FAILED", "Spoiled.", { retryable });
  }
  await mesh.subscribe(Trips, (one) => spoil(one, false), { name: "log", maxDeliveries: 1 });
  await mesh.host(
    agent("rail", { capabilities: { plan: { on: { topic: Trips, gather: true } } } }),
    {
      plan: ([one], { attempt }) => spoil(one!, attempt === 1),
    },
  );
  await mesh.publish(Trips, trip);
  const { deadLetters } = mesh.tasks;
  await expect.poll(() => deadLetters.list()).toHaveLength(2);
  for (const { id } of await deadLetters.list())
    expect([(await deadLetters.get(id)).input].flat()).toEqual([original]);
  expect([trip, ...seen]).toEqual([original, original, original, original]);
});

test("an event that another program has stored without its default keeps one in a retry", async () => {
  const { mesh, warnings } = await join();
  const Parcels = topic("parcels", { schema: Parcel, durable: true, subject: "post.parcels" });
  const labels: string[] = [];
  await mesh.host(agent("post", { capabilities: { weigh: { on: Parcels } } }), {
    weigh({ label }) {
      if (labels.push(label) === 1) throw new Error("Once more.");
    },
  });
  await mesh.publish(await mesh.topics.get("parcels"), { grams: 1 });
  await expect.poll(() => labels).toHaveLength(2);
  expect(labels[1]).toBe(labels[0]);
  expect(warnings).toEqual([expect.stringContaining("stored without label")]);
});

test.each([
  ["changes the parameter city", { city: z.string().toUpperCase() }],
  ["gives marks another value", { marks: z.unknown().transform(() => Date.now()) }],
  ["in place", { marks: z.custom<number[]>().transform((marks) => marks.push(1)) }],
])("a schema draws the warning '%s' once", async (text, fields) => {
  const { mesh, warnings } = await join();
  const schema = z.looseObject({ city: z.string(), ...fields });
  const Visits = topic("visits.{city}", { schema, durable: true });
  const subscription = await mesh.subscribe(Visits, () => undefined, { name: "count" });
  for (const city of ["ROME", "Rome", "rome"]) await mesh.publish(Visits, { city, marks: [] });
  await expect.poll(() => subscription.received).toBe(3);
  expect(warnings).toEqual([expect.stringContaining(text)]);
});

test("a replay does not compare the stored defaults of an emitted event", async () => {
  const { emitted } = sessionOf(await meshes.join()).requireOpen();
  const Loads = topic("loads", { schema: z.array(Parcel), durable: true });
  const value = [{ grams: 1 }, { grams: 2, label: "given" }];
  const { actions } = ending([], { value: null }, [emitted.prepare(Loads, value, {})]);
  expect(actions[0]?.value).toEqual(value);
});
