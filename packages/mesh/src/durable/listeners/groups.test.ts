import { MeshError, agent, currentWork, sleep, topic, type Flow, type Gather } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import { EventReader } from "./event-reader.ts";

const meshes = useMeshes();

const Alert = z.object({ service: z.string(), n: z.number(), text: z.string().optional() });
const Alerts = topic("alerts.{service}", { schema: Alert, durable: true });
const gathering = (gather: true | Gather) =>
  agent("oncall", { capabilities: { read: { on: { topic: Alerts, from: "all", gather } } } });
const single = (flow?: Flow) =>
  agent("oncall", {
    capabilities: { read: { on: { topic: Alerts, from: "all" }, durable: flow ? { flow } : true } },
  });
const publish = (mesh: Mesh, numbers: number[], more = {}, options = {}) =>
  Promise.all(
    numbers.map((n) =>
      mesh.publish(Alerts, { service: "db", n, ...more }, { id: `e-${n}`, ...options }),
    ),
  );

function runs() {
  const seen: number[][] = [];
  return { seen, read: (alerts: { n: number }[]) => void seen.push(alerts.map(({ n }) => n)) };
}

test("a group ends at its number, its bytes, another tenant and an event that does not parse", async () => {
  const [mesh, { seen, read }] = [await meshes.join(), runs()];
  await publish(mesh, upTo(5));
  await publish(mesh, [5, 6], {}, { tenant: "acme" });
  await publish(mesh, [7]);
  await mesh.publish(await mesh.topics.get(Alerts.name), { service: "db", n: "bad" });
  await publish(mesh, [8, 9, 10], { text: "x".repeat(200_000) });
  await mesh.host(
    agent("oncall", {
      capabilities: {
        read: {
          on: { topic: Alerts, from: "all", gather: { events: 4 }, afterDeadLetter: "wait" },
        },
      },
    }),
    { read },
  );
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
  await mesh.tasks.bulk("discard", await mesh.tasks.eligible("discard"));
  await expect.poll(() => seen).toEqual([[0, 1, 2, 3], [4], [5, 6], [7], [8, 9], [10]]);
  expect((await mesh.tasks.search({ text: "e-2" })).tasks).toMatchObject([
    { state: "completed", handles: { ids: ["e-0", "e-1", "e-2", "e-3"] } },
  ]);
});

test("a backlog is read to its end before its groups are made", async () => {
  const [mesh, { seen, read }] = [await meshes.join(), runs()];
  await Promise.all(upTo(1_500).map((n) => publish(mesh, [n], { service: `s${n % 3}` })));
  await mesh.host(gathering({ events: 500 }), { read });
  await expect.poll(() => seen.map(({ length }) => length)).toEqual([500, 500, 500]);
});

test("each attempt and the retry of a dead letter see the same group", async () => {
  const [mesh, { seen, read }] = [await meshes.join(), runs()];
  await publish(mesh, [0, 1]);
  await mesh.host(gathering(true), {
    async read(alerts) {
      read(alerts);
      if (seen.length === 1) await publish(mesh, [2, 3]);
      if (seen.length <= 2)
        throw new MeshError("INVALID_INPUT", "No.", { retryable: seen.length === 1 });
    },
  });
  await expect.poll(() => seen).toHaveLength(3);
  await mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry"));
  await expect
    .poll(() => seen)
    .toEqual([
      [0, 1],
      [0, 1],
      [2, 3],
      [0, 1],
    ]);
});

test("a quiet time holds a group back until it is full or has waited long enough", async () => {
  const [mesh, { seen, read }] = [await meshes.join(), runs()];
  const hosted = await mesh.host(gathering({ quiet: "1h", events: 3 }), { read });
  await inTurn(upTo(4), async (n) => (await publish(mesh, [n]), sleep(30)));
  await expect.poll(() => seen).toEqual([[0, 1, 2]]);
  await hosted.drain();
  await mesh.host(gathering({ quiet: "500ms" }), { read });
  await expect.poll(() => seen).toEqual([[0, 1, 2], [3]]);
});

test("a deploy that adds gather takes the queued single event, and a pause makes one group", async () => {
  const [mesh, { seen, read }] = [await meshes.join(), runs()];
  await mesh.queues.pause("oncall.read");
  const old = await mesh.host(single(), { read() {} });
  await publish(mesh, [0]);
  await expect.poll(() => mesh.topics.lag(Alerts)).toMatchObject([{ ackPending: 1 }]);
  await old.drain();
  await mesh.host(gathering(true), { read });
  await inTurn([1, 2], (n) => publish(mesh, [n], { service: "web" }).then(() => sleep(100)));
  await mesh.queues.resume("oncall.read");
  await expect.poll(() => seen.toSorted((a, b) => a[0]! - b[0]!)).toEqual([[0], [1, 2]]);
});

test.each([
  { by: "service", expected: [4] },
  { by: ["service", "text"], expected: [3, 4] },
])("a debounce by $by hands over the last event of each burst", async ({ by, expected }) => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  for (const n of upTo(5)) await publish(mesh, [n], { text: `${n % 2}` });
  await mesh.host(single({ by, debounce: "300ms" }), { read: ({ n }) => seen.push(n) });
  await expect.poll(() => seen).toEqual(expected);
  expect(await mesh.topics.lag(Alerts)).toMatchObject([{ skipped: 5 - expected.length }]);
});

test("a debounce hands over the newest event after atMost, although the burst goes on", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  const flow = { by: "service", debounce: { wait: "2s", atMost: "2s" } } as const;
  await mesh.host(single(flow), { read: ({ n }) => seen.push(n) });
  let n = 0;
  await expect.poll(() => publish(mesh, [n++]).then(() => seen.length)).toBeGreaterThan(0);
  expect(seen[0]).toBeGreaterThan(0);
});

test("the events of other flow keys do not prolong a debounce", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  await mesh.host(single({ by: ["service", "text"], debounce: "2s" }), {
    read: ({ n }) => seen.push(n),
  });
  await publish(mesh, [0], { text: "noisy" });
  await publish(mesh, [1], { text: "calm" });
  let n = 2;
  await expect.poll(() => publish(mesh, [n++], { text: "noisy" }).then(() => seen)).toContain(1);
});

test("tenants take turns", async () => {
  const [mesh, order, release] = [await meshes.join(), [] as unknown[], gate()];
  await mesh.host(
    single(),
    { read: () => (order.push(currentWork().tenant), release.opened.then(() => sleep(20))) },
    { taskConcurrency: 1 },
  );
  await Promise.all(
    upTo(60).map((n) => publish(mesh, [n], { service: `s${n}` }, { tenant: "big" })),
  );
  await publish(mesh, [99], {}, { tenant: "small" });
  await expect.poll(() => mesh.topics.lag(Alerts)).toMatchObject([{ ackPending: 61 }]);
  release.open();
  await expect.poll(() => order).toContain("small");
  expect(order.indexOf("small")).toBeLessThan(40);
  await expect(publish(mesh, [100], {}, { tenant: "" })).rejects.toThrow("a tenant is");
});

test("10,000 keys in their quiet time stop no other key", async () => {
  const [mesh, started] = [await meshes.join(), Promise.withResolvers<number[]>()];
  const Numbers = topic("numbers", { schema: z.number(), durable: true, key: String });
  const on = { topic: Numbers, gather: { quiet: "1h", events: 2 } } as const;
  await mesh.host(agent("sums", { capabilities: { add: { on } } }), { add: started.resolve });
  await Promise.all(upTo(10_000).map((n) => mesh.publish(Numbers, n)));
  for (const n of [-1, -1]) await mesh.publish(Numbers, n);
  expect(await started.promise).toEqual([-1, -1]);
});

test("debounced events leave the dispatcher's cache", async () => {
  using forget = vi.spyOn(EventReader.prototype, "forget");
  const [mesh, handled] = [await meshes.join(), gate()];
  await publish(mesh, upTo(4));
  await mesh.host(single({ by: "service", debounce: "100ms" }), { read: () => handled.open() });
  await handled.opened;
  expect(forget.mock.calls.flat()).toEqual([1, 2, 3, 4]);
});
