import { agent, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import { DroppedEvents } from "../listeners/dropped-events.ts";

const meshes = useMeshes();

const schema = z.object({ customer: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });
const Triage = agent("triage", { capabilities: { sort: { on: Tickets } } });
const SORT = "triage.sort";

const publish = (mesh: Mesh, ...ids: string[]) =>
  inTurn(ids, (id) => mesh.publish(Tickets, { customer: "k-1" }, { id }));

/** A search that returns the states of its tasks, and the outcomes of its events. */
function found(mesh: Mesh, text: string, field: "outcome" | "reason" = "outcome") {
  return async () => {
    const { tasks, events = [], incomplete = [] } = await mesh.tasks.search({ text });
    return [...tasks.map(({ state }) => state), ...events.map((one) => one[field]), ...incomplete];
  };
}

test("an event is found while it waits, after a skip, and after a rewind", async () => {
  const [mesh, release] = [await meshes.join(), gate()];
  await mesh.host(Triage, { sort: () => release.opened });
  await publish(mesh, "e-1", "é 2", "e-3");
  await expect.poll(found(mesh, "k-1")).toEqual(["working", "waiting", "waiting"]);
  await expect
    .poll(found(mesh, "é 2", "reason"))
    .toEqual(["Another event of its key has not ended."]);
  for (const other of [{ agent: "other" }, { capability: "other" }, { state: "working" } as const])
    expect((await mesh.tasks.search({ text: "k-1", ...other })).events).toBeUndefined();
  await mesh.topics.pause(Tickets, SORT);
  await expect.poll(found(mesh, "e-3", "reason")).toEqual(["The listener is paused."]);
  await mesh.topics.skip(Tickets, SORT, { sequence: 2 });
  await mesh.topics.resume(Tickets, SORT);
  release.open();
  await expect.poll(found(mesh, "k-1")).toEqual(["completed", "completed", "skipped"]);
  await expect.poll(found(mesh, "é 2")).toEqual(["skipped"]);
  await mesh.topics.rewind(Tickets, SORT, "all");
  await expect.poll(found(mesh, "é 2")).toEqual(["completed"]);
  expect(await found(mesh, "k-1")()).toContainEqual(expect.stringContaining("remembers 0 of 1"));
});

test("without a host, the events that a listener selects are found in the topic", async () => {
  const mesh = await meshes.join();
  const on = { topic: Tickets, where: { customer: "k-1" } };
  await (
    await mesh.host(agent("triage", { capabilities: { sort: { on } } }), { sort() {} })
  ).drain();
  await publish(mesh, "e-1", "e-2");
  await mesh.publish(Tickets, { customer: "k-2" }, { id: "e-3" });
  await expect.poll(found(mesh, "e-1", "reason")).toEqual(["The listener has no host."]);
  await expect.poll(found(mesh, "e-3")).toEqual([]);
  await mesh.topics.skip(Tickets, SORT, { key: "k-1", sequence: 1 });
  await expect.poll(found(mesh, "k-1")).toEqual(["waiting", "skipped"]);
});

test.each([{}, { subject: "shop.alerts" }])(
  "a debounced event is found by a computed key (%o)",
  async (place) => {
    const mesh = await meshes.join();
    const on = topic("alerts", { schema, durable: true, key: (one) => one.customer, ...place });
    const durable = { flow: { by: "customer", debounce: 50 } } as const;
    const Oncall = agent("oncall", { capabilities: { read: { on, durable } } });
    await (await mesh.host(Oncall, { read() {} })).drain();
    for (const id of ["e-1", "e-2"]) await mesh.publish(on, { customer: "k-1" }, { id });
    await expect.poll(found(mesh, "e-1")).toEqual(["waiting"]);
    await expect.poll(found(mesh, "k-1")).toEqual(["waiting", "waiting"]);
    await mesh.host(Oncall, { read() {} });
    await expect.poll(found(mesh, "k-1")).toEqual(["completed", "debounced"]);
    await expect.poll(found(mesh, "e-1")).toEqual(["debounced"]);
  },
);

test("an event whose result has expired is unknown, even if a later skip covers it", async () => {
  const [mesh, handled] = [await meshes.join({ tasks: { results: "1s" } }), gate()];
  await mesh.host(Triage, { sort: () => handled.open() });
  await publish(mesh, "e-1");
  await handled.opened;
  await mesh.topics.skip(Tickets, SORT, "all");
  await expect.poll(found(mesh, "e-1")).toEqual(["unknown"]);
});

test("a waiting event that the topic has deleted is expired", async () => {
  const [mesh, release] = [await meshes.join(), gate()];
  const on = topic("tickets.{customer}", { schema, durable: { deleteUnhandledAfter: "3s" } });
  await mesh.host(agent("triage", { capabilities: { sort: { on } } }), {
    sort: () => release.opened,
  });
  await inTurn(upTo(2), () => mesh.publish(on, { customer: "k-1" }));
  await expect.poll(found(mesh, "k-1")).toEqual(["working", "waiting"]);
  await expect.poll(found(mesh, "k-1"), { timeout: 10_000 }).toEqual(["working", "expired"]);
  release.open();
});

test("a search says what it has left out, and the next one reads on", async () => {
  const mesh = await meshes.join();
  await (await mesh.host(Triage, { sort() {} })).drain();
  await Promise.all(upTo(600).map((n) => publish(mesh, `e-${n}`)));
  expect(await mesh.tasks.search({ text: "k-1", within: 0, limit: 1 })).toMatchObject({
    reading: true,
    events: [{ sequence: 600 }],
    incomplete: [expect.stringContaining("newest 500 events"), expect.stringContaining("listed")],
  });
  await expect.poll(found(mesh, "e-0")).toEqual(["waiting"]);
});

test("a listener forgets its oldest dropped events first", () => {
  const dropped = new DroppedEvents();
  for (const n of upTo(4)) dropped.add(["dropped", 1, [n], "skipped"]);
  dropped.trim(dropped.bytes / 2);
  expect(dropped.records.map((one) => one[2])).toEqual([[2], [3]]);
});
