import { setTimeout as sleep } from "node:timers/promises";
import { agent, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";

const meshes = useMeshes();
const Entry = z.object({ account: z.string(), n: z.number() });
const entries = (make: typeof topic) => make("entries.{account}", { schema: Entry, durable: true });
const Entries = entries(topic);
const Ledger = agent("ledger", { capabilities: { book: { on: Entries } } });
const patient = { timeout: 30_000 };
const publish = (mesh: Mesh, numbers: number[], to = Entries) =>
  inTurn(numbers, (n) => mesh.publish(to, { account: "a", n }));

test("the retries of dead letters of 0.5.0 wait for their key at today's host", async () => {
  await openStore(meshes, "0.5.0", "dead-events", async (old) => {
    const host = await old.host("listener", "broken");
    const mesh = await old.join();
    await publish(mesh, upTo(4), entries(old.core.topic));
    await expect.poll(() => mesh.tasks.deadLetters.list(), patient).toHaveLength(4);
    await host.kill("SIGTERM");
  });
  const [mesh, steps, release] = [await meshes.join(), [] as unknown[], gate()];
  await mesh.host(Ledger, {
    book: ({ n }) => (
      steps.push(n),
      release.opened.then(() => sleep(10)).then(() => steps.push("end"))
    ),
  });
  await publish(mesh, [9]);
  await expect.poll(() => steps, patient).toEqual([9]);
  await mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry"));
  await expect.poll(() => mesh.topics.lag(Entries), patient).toMatchObject([{ ackPending: 5 }]);
  release.open();
  await expect.poll(() => steps, patient).toEqual([9, 0, 1, 2, 3].flatMap((n) => [n, "end"]));
});

test.for([
  ["0.9.0", "ledger.book"],
  ["0.9.0", "count"],
  ["0.10.0", "ledger.book"],
  ["0.10.0", "count"],
] as const)(
  "a listener continues where %s has left the %s that it replaces",
  async ([release, replaces]) => {
    await openStore(meshes, release, "positions", async (old) => {
      const [mesh, to, counted] = [await old.join(), entries(old.core.topic), [] as number[]];
      const host = await old.host("listener");
      const count = await mesh.subscribe(to, ({ n }) => void counted.push(n), { name: "count" });
      await publish(mesh, upTo(5), to);
      await host.waitForLine("handled 4");
      await expect.poll(() => counted, patient).toHaveLength(5);
      await Promise.all([host.kill("SIGTERM"), count.unsubscribe()]);
      await publish(mesh, [5, 6], to);
    });
    const [mesh, handled] = [await meshes.join(), [] as number[]];
    const on = { topic: Entries, replaces };
    await mesh.host(agent("ledger", { capabilities: { post: { on } } }), {
      post: ({ n }) => void handled.push(n),
    });
    await publish(mesh, [7]);
    await expect.poll(() => handled, patient).toEqual([5, 6, 7]);
  },
);
