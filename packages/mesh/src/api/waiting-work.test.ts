import { MeshError, entity, role, topic } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../../../test/support/mesh.ts";
import { startSecured } from "../../../../test/support/secured.ts";
import { scaled } from "../../../../test/support/time.ts";
import { sessionOf } from "../session-of.ts";
import { waitingWork } from "./waiting-work.ts";

const meshes = useMeshes();
const Orders = topic("orders", { schema: z.number(), durable: true });
const put = { input: z.string(), output: z.void() };
const layout = { partitions: 1, state: z.null(), initial: null, events: {}, fold: {} };
const Shelf = entity("shelf", { ...layout, commands: { put, count: put } });

test("a named subscription whose process is lost with an event in hand has no host", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [mesh, lost] = [await meshes.join(), await meshes.join({ servers: proxy.url })];
  const [begun, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const handle = () => (begun.resolve(), ended.promise);
  await lost.subscribe(Orders, handle, { name: "billing", ackWait: scaled(3_000) });
  await mesh.publish(Orders, 1);
  await begun.promise;
  expect(await waitingWork(mesh)).toEqual([]);

  await proxy.cut();
  await expect
    .poll(() => waitingWork(mesh), { timeout: 30_000 })
    .toMatchObject([{ name: "billing", reason: "no host", count: 1 }]);
  ended.resolve();
  await proxy.heal();
});

test("an entity's commands wait for a host, for a service, and for the end of a halt", async () => {
  const mesh = await meshes.join();
  const waits = () => expect.poll(() => waitingWork(mesh), { timeout: 30_000 });
  for (const key of ["ada", "ada", "bob"]) await mesh.get(Shelf, key).put.send(key);
  await waits().toMatchObject([{ name: "shelf", kind: "command", reason: "no host", count: 3 }]);

  await mesh.host(Shelf, {
    put(key) {
      const details = { retryAfterMs: 600_000 };
      if (key === "ada") throw new MeshError("BREAKER_OPEN", "Ada's secret", { details });
    },
    count() {},
  });
  await waits().toMatchObject([{ reason: "provider", count: 2, command: "plexus shards shelf" }]);
  expect(JSON.stringify(await waitingWork(mesh))).not.toContain("secret");

  const sender = await meshes.join();
  await mesh.halt("shelf.count");
  await sender.get(Shelf, "bob").count.send("");
  await waits().toMatchObject([{ reason: "halted", command: "plexus resume shelf.count" }]);
});

test("the commands that a host has executed just before its drain do not wait", async () => {
  const mesh = await meshes.join();
  const host = await mesh.host(Shelf, { put() {}, count() {} });
  // The first command may meet the purge of the host's first sweep.
  for (const key of ["ada", "bob"]) {
    await mesh.get(Shelf, key).put.send(key);
    await mesh.get(Shelf, key).count("");
  }
  await host.drain();
  await expect.poll(() => waitingWork(mesh), { timeout: 5_000 }).toEqual([]);
});

test("a narrow role asks the broker only about the entities that it may read", async () => {
  const Safe = entity("safe", { ...layout, commands: { put } });
  const roles = [
    role("depot", { hosts: [Shelf, Safe], commands: [Shelf, Safe] }),
    role("viewer", { reads: [Shelf] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const depot = await secured.join("depot", "depot");
  await (await depot.host(Shelf, { put() {}, count() {} })).drain();
  await (await depot.host(Safe, { put() {} })).drain();
  await depot.get(Shelf, "a").put.send("");
  await depot.get(Safe, "a").put.send("");

  const viewer = await secured.join("viewer", "viewer");
  const denied: string[] = [];
  sessionOf(viewer).requireOpen().link.refusals.onDenied = ({ subject }) => denied.push(subject);
  expect(await waitingWork(viewer)).toMatchObject([{ name: "shelf", reason: "no host" }]);
  expect(denied.filter((subject) => subject.includes("safe"))).toEqual([]);
});
