import { setTimeout as sleep } from "node:timers/promises";
import { agent, topic } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../support/mesh.ts";
import { start } from "./processes.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Numbers = topic("numbers", { schema: z.number(), durable: { partitions: 4 }, key: String });
const patient = { timeout: 20_000 };

async function releasedMember(handled: number[]) {
  const program = start(meshes, NINTH_RELEASE, "subscriber");
  void (async () => {
    for await (const line of program.lines())
      if (line.startsWith("handled ")) handled.push(Number(line.split(" ")[1]));
  })();
  await program.waitForLine("ready", 60_000);
  return program;
}

describe.skipIf(!hasRelease)("a subscriber of 0.9.0", { timeout: 120_000 }, () => {
  test("skips no event beside a full member of today", async () => {
    const mesh = await meshes.join();
    const [handled, end] = [[] as number[], gate()];
    const options = { name: "count", concurrency: 1, maxDeliveries: 1 };
    await mesh.subscribe(Numbers, (n) => (handled.push(n), end.opened), options);
    await sleep(500); // an idle member soon pulls from all partitions
    await Promise.all(upTo(20).map((n) => mesh.publish(Numbers, n)));
    await using _ = await releasedMember(handled);
    await sleep(2_000); // longer than an event waits for a slot
    end.open();
    await expect.poll(() => handled.toSorted((a, b) => a - b), patient).toEqual(upTo(20));
  });

  test("is replaced by a listener while it works, and each event is handled once", async () => {
    const mesh = await meshes.join();
    const handled: number[] = [];
    await using _ = await releasedMember(handled);
    await Promise.all(upTo(299).map((n) => mesh.publish(Numbers, n)));
    await expect.poll(() => handled.length, patient).toBeGreaterThan(0);
    const on = { topic: Numbers, replaces: "count" };
    const Counter = agent("counter", { capabilities: { count: { on } } });
    await mesh.host(Counter, { count: (n) => void handled.push(n) });
    await mesh.publish(Numbers, 299);
    await expect.poll(() => handled.toSorted((a, b) => a - b), patient).toEqual(upTo(300));
  });
});
