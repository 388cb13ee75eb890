import { journal, keepWaiting, sleep, topic, currentWork } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { metric, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const patient = { timeout: 30_000 };
const Echo = topic("echo", { schema: z.number() });
const Steps = journal("steps", { events: { taken: z.number() } });

/** Waits as a model call does. */
const think = (ms: number) => sleep(ms).finally(keepWaiting(currentWork()));

test("a wait for a model is no rest, so a loop ends at the maxHops that is set", async () => {
  const mesh = await meshes.join({ maxHops: 3 });
  const got: number[] = [];
  await mesh.subscribe(Echo, async (n) => {
    got.push(n);
    await think(210);
    await mesh.publish(Echo, n + 1);
  });
  await mesh.publish(Echo, 0);
  await expect.poll(() => metric(mesh, "plexus_cascades_stopped_total"), patient).toBe(1);
  expect(got).toEqual([0, 1, 2, 3]);
});

test("without a bound, a loop of plain subscribers is reported and goes on", async () => {
  const mesh = await meshes.join();
  let last = 0;
  await mesh.subscribe(Echo, async (n) => {
    await think(0);
    if ((last = n) < 110) await mesh.publish(Echo, n + 1);
  });
  await mesh.publish(Echo, 0);
  await expect.poll(() => last, patient).toBe(110);
  expect(await metric(mesh, "plexus_slow_loops_total", { loop: "echo → echo" })).toBe(1);
});

test("with a bound, the looping follower waits as a dead letter, and its retry skips nothing", async () => {
  const mesh = await meshes.join({ maxHops: 3 });
  const steps = mesh.journal(Steps);
  const got: number[] = [];
  const step = async ({ data }: { data: number }) => {
    if (data < 5) await steps.append("k", { type: "taken", data: data + 1 });
    got.push(data);
  };
  await steps.follow(step, { name: "walker" });
  await steps.append("k", { type: "taken", data: 0 });
  const { deadLetters } = mesh.tasks;
  await expect.poll(() => deadLetters.list(), patient).toHaveLength(1);
  const [letter] = await deadLetters.list();
  expect(letter!.message).toContain("A loop: steps → steps");
  expect(got).not.toContain(5);
  await deadLetters.retry(letter!.id);
  await expect.poll(() => got, patient).toEqual([0, 1, 2, 3, 4, 5]);
});
