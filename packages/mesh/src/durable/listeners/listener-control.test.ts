import { jetstreamManager } from "@nats-io/jetstream";
import { agent, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const ADD = "books.add";

/** Hosts a listener that handles the orders 1 and 2, and is paused with order 3 in its queue. */
async function pausedListener() {
  const mesh = await meshes.join();
  const stream = `shop-${meshes.name}`;
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.add({ name: stream, subjects: [`${stream}.orders`] });
  const Orders = topic("orders", { schema: z.number(), subject: `${stream}.orders`, stream });
  const seen: number[] = [];
  const Books = agent("books", { capabilities: { add: { on: Orders } } });
  await mesh.host(Books, { add: (n) => void seen.push(n) });
  const queued = (ackPending: number) =>
    expect.poll(() => mesh.topics.lag(Orders)).toMatchObject([{ pending: 0, ackPending }]);
  for (const n of [1, 2]) await mesh.publish(Orders, n);
  await queued(0);
  await mesh.topics.pause(Orders, ADD);
  await mesh.publish(Orders, 3);
  await queued(1);
  return { mesh, streams, stream, Orders, seen, queued };
}

test.each([
  { sequence: 1, purge: false, expected: [1, 2, 1, 2, 3] },
  { sequence: 4, purge: false, expected: [1, 2, 3] },
  { sequence: 1, purge: true, expected: [1, 2, 3] },
])(
  "a queued event runs once and in its turn after a rewind to $sequence (purged: $purge)",
  async ({ sequence, purge, expected }) => {
    const { mesh, streams, stream, Orders, seen, queued } = await pausedListener();
    if (purge) await streams.purge(stream);
    await mesh.topics.rewind(Orders, ADD, { sequence });
    await mesh.topics.resume(Orders, ADD);
    await queued(0);
    expect(seen).toEqual(expected);
  },
);

test("a listener still has a lag after the owner of its stream has deleted that", async () => {
  const { mesh, streams, stream, Orders } = await pausedListener();
  await streams.delete(stream);
  expect(await mesh.topics.lag(Orders)).toMatchObject([{ subscription: ADD, ackPending: 1 }]);
});
