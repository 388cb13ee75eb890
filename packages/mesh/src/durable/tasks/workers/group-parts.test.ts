import { MeshError, agent, topic, type Gather } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import type { ListenerContext } from "../../../messaging/calls/listener-context.ts";
import { SchemaMatcher } from "./schema-matcher.ts";

const meshes = useMeshes();
const Scans = topic("scans", { schema: z.number(), durable: true });
const Sums = topic("sums", { schema: z.string(), durable: true });
type Handler = (scans: number[], context: ListenerContext) => unknown;

function refuse(): never {
  throw new MeshError("INVALID_INPUT", "Too many.");
}

/** Five events whose group is a dead letter, and a sixth that waits behind it. */
async function failedGroup(first: Handler = refuse) {
  const mesh = await meshes.join();
  const host = (gather: boolean | Gather, handler: Handler) => {
    const on = { topic: Scans, from: "all", afterDeadLetter: "wait", gather } as const;
    return mesh.host(agent("depot", { capabilities: { sum: { on } } }), {
      sum: (input, context) => handler([input].flat(), context),
    });
  };
  await inTurn(upTo(5), (n) => mesh.publish(Scans, n, { id: `s${n}` }));
  let hosted = await host(true, first);
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
  const [letter] = await mesh.tasks.deadLetters.list();
  await mesh.publish(Scans, 5, { id: "s5" });
  const retry = async (gather: boolean | Gather, handler: Handler, edit?: { input: unknown }) => {
    await hosted.drain();
    hosted = await host(gather, handler);
    return (await mesh.tasks.deadLetters.retry(letter!.id, edit)).result();
  };
  return { mesh, retry };
}

test("each part of a retried group has its own ids, effects and emitted events", async () => {
  const { mesh, retry } = await failedGroup();
  const [sums, keys] = [[] as string[], new Set<string>()];
  await mesh.subscribe(Sums, (sum) => sums.push(sum), { name: "stored" });
  await retry({ events: 2 }, async (scans, context) => {
    const sum = await context.effect(["add"], (key) => (keys.add(key), scans.join("+")));
    keys.add(context.id);
    await mesh.publish(Sums, "next", { id: context.id });
    context.emit(Sums, `${context.event!.ids!.join()} ${sum}`);
  });
  const emitted = ["s0,s1 0+1", "s2,s3 2+3", "s4 4", "s5 5"];
  await expect.poll(() => sums).toEqual(emitted.flatMap((sum) => ["next", sum]));
  expect(keys.size).toBe(8);
});

test("a further retry continues in the part that failed, which keeps its large effect", async () => {
  const { retry } = await failedGroup();
  const [seen, paid] = [[] as string[], [] as string[]];
  const handler: Handler = async (scans, context) => {
    seen.push(scans.join());
    const text = await context.effect(["add"], () => (paid.push(scans.join()), "x".repeat(2e6)));
    if (seen.length === 2 || text.length < 2e6) refuse();
  };
  await expect(retry({ events: 2 }, handler)).rejects.toThrow("Too many.");
  await retry({ events: 1 }, handler);
  await expect.poll(() => paid).toEqual(["0,1", "2,3", "4", "5"]);
  expect(seen).toEqual(["0,1", "2,3", "2,3", "4", "5"]);
});

test("a group with a recorded effect is split only by a retry with an input", async () => {
  const paid: string[] = [];
  const handler: Handler = async (scans, context) => {
    await context.effect(["bill"], () => paid.push(scans.join()));
    if (scans.length > 3) refuse();
  };
  const { retry } = await failedGroup(handler);
  await expect(retry({ events: 3 }, handler)).rejects.toThrow("Too many.");
  await expect(retry(false, handler)).rejects.toThrow("A retry with --input");
  await retry({ events: 3 }, handler, { input: upTo(5) });
  await expect.poll(() => paid).toEqual(["0,1,2,3,4", "0,1,2", "3,4", "5"]);
});

test("a group that has only published on a plain topic is still split", async () => {
  const [mesh, seen] = [await meshes.join(), [] as string[]];
  const Progress = topic("progress", { schema: z.null() });
  const { retry } = await failedGroup(() => mesh.publish(Progress, null).then(refuse));
  await retry({ events: 3 }, (scans) => void seen.push(scans.join()));
  await expect.poll(() => seen).toEqual(["0,1,2", "3,4", "5"]);
});

test("a listener that no longer gathers gets a retried group event by event", async () => {
  const [{ retry }, seen] = [await failedGroup(), [] as string[]];
  await retry(false, (scans, { event }) =>
    seen.push(`${event!.id} ${event!.sequence} ${scans.join()}`),
  );
  await expect.poll(() => seen).toEqual(upTo(6).map((n) => `s${n} ${n + 1} ${n}`));
});

test("a listener that no longer gathers refuses an empty group", async () => {
  const { retry } = await failedGroup();
  await expect(retry(false, () => {}, { input: [] })).rejects.toMatchObject({
    code: "INVALID_INPUT",
  });
});

test("a handler that cancels one part still gets the later events", async () => {
  const [{ retry }, seen] = [await failedGroup(), [] as number[]];
  await retry(false, (scans) => {
    seen.push(...scans);
    if (scans.includes(1)) throw new MeshError("CANCELED", "This scan is obsolete.");
  });
  await expect.poll(() => seen).toEqual(upTo(6));
});

const Parcel = z.object({ id: z.string(), size: z.enum(["small"]) });

test.each([
  { gather: true, schema: Parcel.extend({ size: z.string() }), more: { size: "bulky" } },
  { gather: false, schema: Parcel.extend({ size: z.string() }), more: { size: "bulky" } },
  { gather: false, schema: Parcel.extend({ kg: z.number() }), more: { kg: 3 } },
])(
  "an event with $more goes to the gathering host that can read it (old gather: $gather)",
  async ({ gather, schema, more }) => {
    const [mesh, seen, door] = [await meshes.join(), [] as unknown[], gate()];
    const Old = topic("parcels.{id}", { schema: Parcel, durable: true });
    const New = topic("parcels.{id}", { schema, durable: true });
    const old = { on: { topic: Old, gather } };
    await mesh.host(agent("depot", { capabilities: { sort: old } }), { sort: refuse });
    const next = await meshes.join();
    const Depot = agent("depot", { capabilities: { sort: { on: { topic: New, gather: true } } } });
    const sort = (group: unknown[]) => (seen.push(...group), door.opened);
    await next.host(Depot, { sort }, { taskConcurrency: 1 });
    await mesh.agents.waitFor(Depot, { instances: 2 });
    using matched = vi.spyOn(SchemaMatcher.prototype, "better");
    const parcels = upTo(6).map((n) => Object.assign({ id: `p${n}`, size: "small" }, more));
    await Promise.all(parcels.map((one) => next.publish(New, one)));
    await expect.poll(() => matched.mock.calls.length).toBeGreaterThan(0);
    door.open();
    await expect.poll(() => new Set(seen)).toEqual(new Set(parcels));
  },
);
