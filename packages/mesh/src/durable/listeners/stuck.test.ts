import { MeshError, agent, topic } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, inTurn, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import { sessions } from "../../session-of.ts";

const meshes = useMeshes();
const Scan = z.object({ parcel: z.string() });
const Scans = topic("scans.{parcel}", { schema: Scan, durable: true });
const Depot = agent("depot", { capabilities: { route: { on: Scans } } });
const publish = (mesh: Mesh, ...parcels: string[]) =>
  inTurn(parcels, (parcel) => mesh.publish(Scans, { parcel }));
const tasksOf = (mesh: Mesh) => sessions.get(mesh)!.tasks.services("depot");
const stuck = async (mesh: Mesh, limit = 100) =>
  (await mesh.topics.stuck(Scans, "depot.route", { limit })).map(
    ({ key, waiting, reason }) => `${key} +${waiting} ${reason?.code}`,
  );

/** An operator whose clock is two minutes ahead of the broker's. */
async function laterOperator() {
  const mesh = await meshes.join();
  vi.spyOn(tasksOf(mesh).store.clock, "now").mockResolvedValue(Date.now() + 120_000);
  return mesh;
}

test("without a host, keys are stuck whether their event is queued, listed or unread", async () => {
  const mesh = await meshes.join();
  const hosted = await mesh.host(Depot, { route() {} });
  await mesh.topics.pause(Scans, "depot.route");
  await publish(mesh, "a", "b", "b", "d");
  await expect.poll(() => mesh.topics.lag(Scans)).toMatchObject([{ ackPending: 3 }]);
  expect(await stuck(mesh)).toEqual([]);
  expect(await stuck(await laterOperator(), 2)).toEqual(["a +0 HALTED", "b +1 HALTED"]);
  await hosted.drain();
  await mesh.topics.resume(Scans, "depot.route");
  for (const { id, handles } of await mesh.tasks.list())
    if (handles?.key !== "a") await mesh.tasks.get(id).cancel();
  await publish(mesh, "c", "b", "c", "c");
  await expect.poll(() => stuck(mesh)).toEqual(["a +0 NO_AGENT", "b +1 NO_AGENT", "c +2 NO_AGENT"]);
});

test("a key whose task no host takes is stuck after a minute", async () => {
  const [mesh, began, release] = [await meshes.join(), gate(), gate()];
  const route = () => (began.open(), release.opened);
  await mesh.host(Depot, { route }, { taskConcurrency: 1 });
  await publish(mesh, "a");
  await began.opened;
  await publish(mesh, "b");
  const operator = await laterOperator();
  await expect.poll(() => stuck(operator)).toEqual(["b +0 OVERLOADED"]);
  expect(await stuck(mesh)).toEqual([]);
  release.open();
});

test("a key that waits for a place of its flow names the postponed work that holds it", async () => {
  const mesh = await meshes.join();
  const route = { on: Scans, durable: { flow: { concurrency: 1 } } };
  await mesh.host(agent("depot", { capabilities: { route } }), {
    route() {
      const details = { retryAfterMs: 60_000 };
      throw new MeshError("RATE_LIMITED", "The scanner is busy.", { details });
    },
  });
  await publish(mesh, "a");
  await expect.poll(() => stuck(mesh)).toEqual(["a +0 RATE_LIMITED"]);
  await publish(mesh, "b");
  await expect
    .poll(async () => (await mesh.topics.stuck(Scans, "depot.route"))[1]?.reason?.message)
    .toMatch(/holds 1 of its 1 places, such as key "a" .* RATE_LIMITED: The scanner is busy/);
});

test.each(["succeeded", "failed"])(
  "a task that has %s but stays queued frees its key",
  async (how) => {
    const [mesh, began, release] = [await meshes.join(), Promise.withResolvers<string>(), gate()];
    const first = await mesh.host(Depot, {
      async route(_, { id }) {
        began.resolve(id);
        await release.opened;
        if (how === "failed") throw new MeshError("INVALID_INPUT", "No label.");
      },
    });
    await publish(mesh, "a", "a");
    const [id, { js, store, runtime }] = [await began.promise, tasksOf(mesh)];
    const { data } = (await store.queued(id))!;
    const drained = first.drain();
    release.open();
    await drained;
    // No consumer delivers this copy, as none delivers a message whose ack the broker has kept.
    await js.publish(runtime.subjects.task("depot", "route", "retry", "default", id), data);
    let handled = 0;
    await mesh.host(Depot, { route: () => void handled++ });
    await expect.poll(() => handled).toBe(1);
    await expect.poll(() => store.queued(id)).toBeUndefined();
    if (how === "failed") await (await mesh.tasks.deadLetters.retry(id)).result();
  },
);
