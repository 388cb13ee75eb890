import { agent, sleep, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();

const Ticket = z.object({ customer: z.string(), n: z.number() });
const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
type Ticket = z.infer<typeof Ticket>;
const Triage = agent("triage", { capabilities: { sort: { on: Tickets } } });
const SORT = "triage.sort";

const SELECTIONS = [
  { name: "all", which: () => "all" as const, left: [] },
  { name: "a key", which: () => ({ key: "a" }), left: [1, 3, 5] },
  { name: "a sequence", which: () => ({ sequence: 3 }), left: [3, 4, 5] },
  {
    name: "an age and a key",
    which: (before: number) => ({ before, key: "b" }),
    left: [0, 2, 4, 5],
  },
];

test.each(
  SELECTIONS.flatMap((one) => [true, false].map((isHosted) => Object.assign({ isHosted }, one))),
)(
  "a skip by $name covers what it has counted (hosted: $isHosted)",
  async ({ which, left, isHosted }) => {
    const [mesh, seen] = [await meshes.join(), [] as number[]];
    const host = () => mesh.host(Triage, { sort: ({ n }) => seen.push(n) });
    const publish = (n: number) => mesh.publish(Tickets, { customer: "ab"[n % 2]!, n });
    const first = await host();
    await (isHosted ? mesh.topics.pause(Tickets, SORT) : first.drain());
    for (const n of upTo(4)) await publish(n);
    const before = await sleep(20).then(Date.now);
    await sleep(20);
    for (const n of [4, 5]) await publish(n);
    const selection = which(before);
    const isUnknown = !isHosted && typeof selection === "object" && "key" in selection;
    const count = { events: isUnknown ? 0 : 6 - left.length, ...(isHosted && { unread: 0 }) };
    await expect
      .poll(() => mesh.topics.skip(Tickets, SORT, selection, { dryRun: true }))
      .toMatchObject(count);
    expect(await mesh.topics.skip(Tickets, SORT, selection)).toMatchObject(count);
    await publish(6);
    await (isHosted ? mesh.topics.resume(Tickets, SORT) : host());
    await expect
      .poll(() => mesh.topics.lag(Tickets))
      .toMatchObject([{ pending: 0, ackPending: 0 }]);
    expect(seen.toSorted((a, b) => a - b)).toEqual([...left, 6]);
  },
);

test("a skip lets a running handler finish, and a rewind brings the events back", async () => {
  const [mesh, seen, release] = [await meshes.join(), [] as number[], gate()];
  await mesh.host(Triage, { sort: ({ n }) => (seen.push(n), release.opened) });
  for (const n of upTo(3)) await mesh.publish(Tickets, { customer: "a", n });
  await expect.poll(() => seen).toEqual([0]);
  expect(await mesh.topics.skip(Tickets, SORT, "all")).toMatchObject({ events: 2 });
  await mesh.publish(Tickets, { customer: "a", n: 3 });
  release.open();
  await expect
    .poll(() => mesh.topics.lag(Tickets))
    .toMatchObject([{ pending: 0, ackPending: 0, skipped: 2 }]);
  await mesh.topics.rewind(Tickets, SORT, { sequence: 2 });
  await expect.poll(() => seen).toEqual([0, 3, 1, 2, 3]);
});

test("a skip refuses a vague selection and a named subscription", async () => {
  const mesh = await meshes.join();
  await mesh.host(Triage, { sort() {} });
  await mesh.subscribe(Tickets, () => undefined, { name: "named" });
  const invalid = { code: "INVALID_INPUT" };
  for (const which of [
    {},
    { key: undefined },
    { keys: "a" },
    { before: "1h" },
    { sequence: -1 },
    null,
  ])
    await expect(mesh.topics.skip(Tickets, SORT, which as never)).rejects.toMatchObject(invalid);
  await expect(mesh.topics.skip(Tickets, "named", "all")).rejects.toMatchObject(invalid);
});
