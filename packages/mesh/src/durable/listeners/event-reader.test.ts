import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { agent, topic } from "@plexus/core";
import { beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { ReleaseWatch } from "../releases/release-check.ts";

const PATIENT = { timeout: 60_000 };
const BYTES = 200_000;
const meshes = useMeshes();
const schema = z.object({ owner: z.string(), n: z.number(), text: z.string() });
const Scans = topic("scans.{owner}", { schema, durable: true });
const Reader = agent("reader", { capabilities: { read: { on: Scans } } });

// These tests count the dispatcher's reads. A starting host's check of open work makes its own.
beforeEach(() => void vi.spyOn(ReleaseWatch.prototype, "start").mockReturnValue());

async function sentBytes(): Promise<number> {
  const answer = await fetch(`${meshes.broker.monitorUrl}/varz`);
  return ((await answer.json()) as { out_bytes: number }).out_bytes;
}

// The dispatcher's cache holds about 165 of these events.
test.each([
  { events: 40, cached: 40 },
  { events: 240, cached: 160 },
])(
  "the broker sends $cached of $events large events twice, and the others three times",
  async ({ events, cached }) => {
    const [mesh, release] = [await meshes.join(), gate()];
    const handled: number[] = [];
    await mesh.host(Reader, {
      async read({ n }) {
        await release.opened;
        handled.push(n);
      },
    });
    const before = await sentBytes();
    const text = "x".repeat(BYTES);
    await inTurn(upTo(events), (n) => mesh.publish(Scans, { owner: `o${n % 20}`, n, text }));
    await expect.poll(sentBytes, PATIENT).toBeGreaterThan(before + events * BYTES);
    release.open();
    await expect.poll(() => handled.length, PATIENT).toBe(events);
    expect(handled.toSorted((a, b) => a - b)).toEqual(upTo(events));
    const copies = Math.floor(((await sentBytes()) - before) / BYTES);
    expect(copies).toBeLessThanOrEqual(3 * events - cached + 5); // the others are small messages
  },
);

test("a host keeps only a part of the small events behind a slow handler, and fetches the others", async () => {
  const [mesh, nats, release] = [await meshes.join(), await meshes.nats(), gate()];
  const Gatherer = agent("gatherer", {
    capabilities: { read: { on: { topic: Scans, gather: true } } },
  });
  const handled: number[] = [];
  await mesh.host(Gatherer, {
    async read(scans) {
      handled.push(...scans.map(({ n }) => n));
      await release.opened;
    },
  });
  const publish = (n: number) => mesh.publish(Scans, { owner: "a", n, text: "x".repeat(3_500) });
  await publish(0);
  await expect.poll(() => handled, PATIENT).toEqual([0]);
  await sleep(1_100);
  // They take 10 MB in the cache, of which a slow key may fill 8.
  await inTurn(upTo(2_000), (n) => publish(n + 1));
  const { streams } = await jetstreamManager(nats);
  const stream = await streams.find(`${meshes.name}.evt.scans.a`);
  const fetches = nats.subscribe(`$JS.API.STREAM.MSG.GET.${stream}`);
  await nats.flush();
  release.open();
  await expect.poll(() => handled, PATIENT).toEqual(upTo(2_001));
  await nats.flush();
  expect(fetches.getReceived()).toBeGreaterThan(10);
  expect(fetches.getReceived()).toBeLessThan(1_000);
});

test("the broker sends large events at most three times if their topic has a gap", async () => {
  const [mesh, release] = [await meshes.join(), gate()];
  const Gatherer = agent("gatherer", {
    capabilities: { read: { on: { topic: Scans, gather: true } } },
  });
  let handled = 0;
  await mesh.host(Gatherer, {
    async read(scans) {
      handled += scans.length;
      await release.opened;
    },
  });
  await inTurn(["a", "b", "c"], (owner) => mesh.publish(Scans, { owner, n: 0, text: "" }));
  await expect.poll(() => handled, PATIENT).toBe(3);
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.deleteMessage(await streams.find(`${meshes.name}.evt.scans.a`), 2, false);
  const before = await sentBytes();
  const text = "x".repeat(BYTES);
  await inTurn(upTo(20), (n) => mesh.publish(Scans, { owner: "a", n, text }));
  release.open();
  await expect.poll(() => handled, PATIENT).toBe(23);
  expect(Math.floor(((await sentBytes()) - before) / BYTES)).toBeLessThanOrEqual(3 * 20 + 2);
});

test.each([
  { which: "oldest", deleted: [1, 2] },
  { which: "middle", deleted: [2] },
])("a cached large event that is deleted as the $which is not handled", async ({ deleted }) => {
  const [mesh, release] = [await meshes.join(), gate()];
  const handled: number[] = [];
  await mesh.host(Reader, {
    async read({ n }) {
      handled.push(n);
      await release.opened;
    },
  });
  const text = "x".repeat(5_000);
  await inTurn([1, 2, 3], (n) => mesh.publish(Scans, { owner: "a", n, text }));
  await mesh.publish(Scans, { owner: "b", n: 4, text });
  await expect.poll(() => handled, PATIENT).toHaveLength(2); // so the dispatcher has read all four
  const { streams } = await jetstreamManager(await meshes.nats());
  const stream = await streams.find(`${meshes.name}.evt.scans.a`);
  await inTurn(deleted, (sequence) => streams.deleteMessage(stream, sequence, false));
  release.open();
  await expect.poll(() => handled.toSorted((a, b) => a - b), PATIENT).toEqual([1, 3, 4]);
});
