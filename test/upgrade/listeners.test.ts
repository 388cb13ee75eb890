import { setTimeout as sleep } from "node:timers/promises";
import { agent, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../support/mesh.ts";
import { start } from "./processes.ts";
import { FIFTH_RELEASE, type Release, hasRelease } from "./released-build.ts";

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
});
