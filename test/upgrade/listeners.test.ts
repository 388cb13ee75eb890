import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../support/mesh.ts";
import { start } from "./processes.ts";
import { FIFTH_RELEASE, NINTH_RELEASE, type Release, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Entry = z.object({ account: z.string(), n: z.number() });
const Entries = topic("entries.{account}", { schema: Entry, durable: true });
const Ledger = agent("ledger", { capabilities: { book: { on: Entries } } });
const patient = { timeout: 30_000 };
const publish = (mesh: Mesh, numbers: number[]) =>
  Promise.all(numbers.map((n) => mesh.publish(Entries, { account: "a", n })));

async function releasedHost(release: Release, handled: number[], ...args: string[]) {
  const program = start(meshes, release, "listener", ...args);
  void (async () => {
    for await (const line of program.lines())
      if (line.startsWith("handled ")) handled.push(Number(line.split(" ")[1]));
  })();
  await program.waitForLine("ready", 60_000);
  const stop = () => (program.kill("SIGTERM"), program.exited);
  return Object.assign(program, { stopGently: stop });
}

describe.skipIf(!hasRelease)("a listener", { timeout: 120_000 }, () => {
  test("of 0.5.0 leaves dead letters whose retries wait for their key at today's host", async () => {
    const [mesh, steps, release] = [await meshes.join(), [] as unknown[], gate()];
    await using old = await releasedHost(FIFTH_RELEASE, [], "broken");
    await publish(mesh, upTo(4));
    await expect.poll(() => mesh.tasks.deadLetters.list(), patient).toHaveLength(4);
    await old.stopGently();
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

  test("of 0.9.0 shares the events with today's host, and continues after its groups and skips", async () => {
    const [mesh, handled] = [await meshes.join(), [] as number[]];
    const on = { topic: Entries, gather: true } as const;
    await using old = await releasedHost(NINTH_RELEASE, handled);
    const hosted = await mesh.host(agent("ledger", { capabilities: { book: { on } } }), {
      book: (entries) => void handled.push(...entries.map(({ n }) => n)),
    });
    await publish(mesh, upTo(20));
    await expect.poll(() => handled.length, patient).toBe(20);
    await old.stopGently();
    await mesh.topics.pause(Entries, "ledger.book");
    await publish(mesh, [-1, -1]);
    await mesh.topics.skip(Entries, "ledger.book", "all");
    await publish(mesh, [20, 21, 22]);
    await mesh.topics.resume(Entries, "ledger.book");
    await expect.poll(() => handled.length, patient).toBe(23);
    await hosted.drain();
    await publish(mesh, [23]);
    await using _ = await releasedHost(NINTH_RELEASE, handled);
    await expect.poll(() => handled.toSorted((a, b) => a - b), patient).toEqual(upTo(24));
    const { events } = await mesh.tasks.search({ text: "a" });
    expect(events).toContainEqual(expect.objectContaining({ sequence: 22, outcome: "skipped" }));
  });

  test("of 0.9.0 is renamed by today's, and after a rollback repeats no event", async () => {
    const [mesh, handled] = [await meshes.join(), [] as number[]];
    const on = { topic: Entries, replaces: "ledger.book" };
    await using old = await releasedHost(NINTH_RELEASE, handled);
    const renamed = await mesh.host(agent("ledger", { capabilities: { post: { on } } }), {
      post({ n }) {
        if (n === 50)
          throw new MeshError("RATE_LIMITED", "Later.", { details: { retryAfterMs: 600_000 } });
        handled.push(n);
      },
    });
    await publish(mesh, upTo(60));
    await expect.poll(() => handled.length, patient).toBeGreaterThan(0);
    await old.stopGently();
    await expect.poll(() => handled.length, patient).toBeGreaterThanOrEqual(50);
    await renamed.drain();
    await using _ = await releasedHost(NINTH_RELEASE, handled);
    await mesh.topics.remove(Entries, "ledger.post"); // gives the postponed task back
    await expect.poll(() => handled.toSorted((a, b) => a - b), patient).toEqual(upTo(60));
  });
});
