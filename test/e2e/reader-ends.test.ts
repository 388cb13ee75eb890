import { jetstreamManager } from "@nats-io/jetstream";
import { journal, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { Feeds } from "../../packages/gateway/src/facade/feeds.ts";
import { startShared } from "../support/cli.ts";
import { gate, upTo, useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
const Notes = topic("notes", { schema: z.number(), durable: true });
const Ledger = journal("ledger", { events: { booked: z.number() } });
const ignore = (): void => undefined;
const hang = (_: unknown, { signal }: { signal: AbortSignal }) =>
  new Promise((_resolve, reject) => signal.addEventListener("abort", reject));

/** A topic in a stream of its owner's, which no reader can bring back. */
async function ownedTopic(events: number) {
  const [mesh, nats] = [await meshes.join(), await meshes.nats()];
  const stream = `shop-${meshes.name}`;
  const { streams } = await jetstreamManager(nats);
  await streams.add({ name: stream, subjects: [stream] });
  await Promise.all(upTo(events).map((n) => nats.request(stream, String(n))));
  const Orders = topic("orders", { schema: z.number(), subject: stream, stream });
  return { mesh, Orders, remove: () => streams.delete(stream) };
}

test("a replay that fails for good handles what has arrived, and then rejects", async () => {
  const { mesh, Orders, remove } = await ownedTopic(600); // more than a reader requests at a time
  const [held, got] = [gate(), [] as number[]];
  const replay = await mesh.subscribe(Orders, (n) => (got.push(n), held.opened), { from: "all" });
  const resumed = gate();
  const leave = await new Feeds(mesh).resume(
    Orders,
    {},
    0,
    () => held.opened,
    () => resumed.open(),
  );
  await expect.poll(() => got).toEqual([0]);
  await remove();
  held.open();
  await expect(replay.caughtUp).rejects.toThrow("shop-");
  await expect(replay.ended).rejects.toThrow("shop-");
  expect(got).toEqual(upTo(got.length));
  await resumed.opened;
  leave();
});

test("plexus topic replay fails when its reader does", async () => {
  const { mesh, Orders, remove } = await ownedTopic(1);
  await (await mesh.subscribe(Orders, ignore, { from: "all" })).unsubscribe();
  const where = ["--server", meshes.broker.url, "--mesh", meshes.name];
  const command = startShared(["topic", "replay", "orders", "--follow", "--json", ...where]);
  await command.waitForLine(/"sequence":1/);
  await remove();
  expect((await command.exited).code).toBeGreaterThan(0);
});

test("every reader has ended once its mesh has closed, and one that was behind says so", async () => {
  const mesh = await meshes.join();
  for (const n of upTo(2)) {
    await mesh.publish(Notes, n);
    await mesh.journal(Ledger).append("a", { type: "booked", data: n });
  }
  const behind = [
    await mesh.subscribe(Notes, hang, { from: "all", drainTimeout: 1 }),
    await mesh.journal(Ledger).follow(hang, { drainTimeout: 1 }),
    await mesh.journal(Ledger).follow(hang, { name: "audit", drainTimeout: 1 }),
  ];
  const counting = { name: "count", initial: 0, on: { booked: (n: number) => n + 1 } };
  const current = [
    await mesh.subscribe(Notes, ignore),
    await mesh.subscribe(Notes, ignore, { name: "archive", from: "all" }),
    await mesh.project(Ledger, counting),
    await mesh.project(Ledger, { ...counting, store: "bucket" }),
  ];
  await Promise.all(current.map(({ caughtUp }) => caughtUp));
  await mesh.close();
  for (const { ended } of [...behind, ...current]) await expect(ended).resolves.toBeUndefined();
  for (const { caughtUp } of behind)
    await expect(caughtUp).rejects.toMatchObject({ code: "CANCELED" });
});
