import { setTimeout as sleep } from "node:timers/promises";
import { topic } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { asNode, asTasks, scheduleOf, tryPools } from "./replay/pools.ts";

const meshes = useMeshes();
const SLOW = 900_000;
const schedules = (length: number) => Array.from({ length }, (_, seed) => scheduleOf(seed));

/** Hand-written workers that state no input, and wait for something before their effect, look exactly like independent loops. */
function needsStrictReplay({ pool, mark, delaysBefore, asks }: ReturnType<typeof scheduleOf>) {
  return pool === "workers" && mark === "nothing" && (delaysBefore || asks !== "never");
}

test(
  "no item of a pool in a node gets the result, the key or the answer of another",
  async () => {
    const all = schedules(sized(48, 1_000)).filter((one) => !needsStrictReplay(one));
    const tally = await tryPools(all, asNode);
    expect(tally.wrong).toEqual([]);
    expect(Math.min(tally.kills, tally.answers, tally.stopped)).toBeGreaterThan(0);
  },
  SLOW,
);

test(
  "a strict replay also stops the workers that look like independent loops",
  async () => {
    vi.stubEnv("PLEXUS_STRICT_REPLAY", "1");
    const tally = await tryPools(schedules(sized(240, 1_000)).filter(needsStrictReplay), asNode);
    vi.unstubAllEnvs();
    expect(tally.wrong).toEqual([]);
    expect(tally.stopped).toBeGreaterThan(0);
  },
  SLOW,
);

test(
  "no item of a pool in a task gets the result or the key of another",
  async () => {
    const all = schedules(sized(16, 160)).filter((one) => !needsStrictReplay(one));
    const tally = await tryPools(all, await asTasks(await meshes.join()));
    expect(tally.wrong).toEqual([]);
    expect(tally.kills).toBeGreaterThan(0);
  },
  SLOW,
);

test("a named subscription matches records by their input", async () => {
  const mesh = await meshes.join();
  const Carts = topic("carts", { schema: z.array(z.string()), durable: true });
  const packed = Promise.withResolvers<string[]>();
  await using _ = await mesh.subscribe(
    Carts,
    async (items, context) => {
      const labels = [];
      for (const input of context.deliveries === 1 ? items : items.toReversed()) {
        await sleep(1);
        labels.push(
          await context.effect("pack", () => `${input} ${context.deliveries}`, { input }),
        );
      }
      if (context.deliveries === 1) throw new Error("The belt has stopped.");
      packed.resolve(labels);
    },
    { name: "packers" },
  );
  await mesh.publish(Carts, ["tea", "jam"]);
  expect(await packed.promise).toEqual(["jam 1", "tea 1"]);
});
