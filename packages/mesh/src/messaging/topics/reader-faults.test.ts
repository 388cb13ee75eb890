import { topic } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 20_000 };

const Numbers = topic("numbers", { schema: z.number(), durable: true });

/** Asks the broker for what it tells of the only consumer of the topic. */
async function consumer(): Promise<{ name: string; delivered: { consumer_seq: number } }> {
  const nats = await meshes.nats();
  const list = await nats.request(`$JS.API.CONSUMER.LIST.${meshes.name}-evt-numbers`);
  return list.json<{ consumers: [Awaited<ReturnType<typeof consumer>>] }>().consumers[0];
}

test("a replay gets what was on its way when its connection broke, though nothing comes behind it", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [mesh, reader] = [await meshes.join(), await meshes.join({ servers: proxy.url })];
  await mesh.publish(Numbers, 0);
  const got: number[] = [];
  const replay = await reader.subscribe(Numbers, (n) => void got.push(n), { from: "all" });
  await replay.caughtUp;
  proxy.hold("toClient");
  await inTurn([1, 2, 3], (n) => mesh.publish(Numbers, n));
  await expect.poll(async () => (await consumer()).delivered.consumer_seq).toBe(4);
  await proxy.cut();
  await proxy.heal();
  await expect.poll(() => got, PATIENT).toEqual(upTo(4));
});

test("a replay goes on with the stream that follows one which the broker has lost", async () => {
  const [mesh, nats] = [await meshes.join(), await meshes.nats()];
  await inTurn(upTo(5), (n) => mesh.publish(Numbers, n));
  const got: number[] = [];
  const replay = await mesh.subscribe(Numbers, (n) => void got.push(n), { from: "all" });
  await replay.caughtUp;
  await nats.request(`$JS.API.STREAM.DELETE.${meshes.name}-evt-numbers`);
  await inTurn([5, 6], (n) => mesh.publish(Numbers, n));
  await expect.poll(() => got, PATIENT).toEqual(upTo(7));
});

test("a replay that begins again has not caught up before its handler has", async () => {
  const mesh = await meshes.join();
  await inTurn(upTo(3), (n) => mesh.publish(Numbers, n));
  const held = gate();
  const got: number[] = [];
  const replay = await mesh.subscribe(
    Numbers,
    async (n) => {
      await held.opened;
      got.push(n);
    },
    { from: "all" },
  );
  await expect.poll(async () => (await consumer()).delivered.consumer_seq).toBe(3);
  const before = await consumer();
  const nats = await meshes.nats();
  await nats.request(`$JS.API.CONSUMER.DELETE.${meshes.name}-evt-numbers.${before.name}`);
  await expect.poll(async () => (await consumer())?.name ?? before.name).not.toBe(before.name);
  let caughtUp = false;
  void replay.caughtUp.then(() => (caughtUp = true));
  await new Promise((resolve) => setTimeout(resolve, 100));
  expect(caughtUp).toBe(false);
  held.open();
  await replay.caughtUp;
  expect(got).toEqual(upTo(3));
});
