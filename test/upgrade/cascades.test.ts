import { topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { startHost } from "./support/processes.ts";

const meshes = useMeshes();
const schema = z.object({ seat: z.number(), text: z.string() });
const Claims = topic("claims.{seat}", { schema, durable: true });
const Doubts = topic("doubts.{seat}", { schema, durable: true });
const Spoken = topic("spoken", {
  schema: z.object({ text: z.string(), at: z.number(), pid: z.number() }),
});
const LONG = { timeout: 120_000 };
const motion = { seat: 0, text: "motion" };

/** Starts three hosts. The one that handles the first event is killed after `killAt` handlers. */
async function debate(killAt: number, ...args: string[]) {
  const mesh = await meshes.join();
  await Promise.all(upTo(3).map(() => startHost(meshes, "debaters", ...args)));
  const [turns, asides] = [[] as { text: string; at: number; pid: number }[], new Set<string>()];
  await mesh.subscribe(Spoken, (turn) => {
    if (turn.text.startsWith("aside")) asides.add(turn.text);
    else if (turns.push(turn) === killAt) process.kill(turns[0]!.pid, "SIGKILL");
  });
  const isOver = async () => {
    const before = turns.length;
    const lags = await Array.fromAsync([Claims, Doubts, Claims], (one) => mesh.topics.lag(one));
    return (
      lags.flat().every((one) => one.pending + one.ackPending === 0) && turns.length === before
    );
  };
  return { mesh, turns, asides, ended: () => expect.poll(isOver, LONG).toBe(true) };
}

test("three hosts continue a cascade through a kill, and a stop ends only it", LONG, async () => {
  const { mesh, turns, asides, ended } = await debate(40);
  await mesh.publish(Claims, motion, { id: "motion" });
  await expect.poll(() => turns.length, LONG).toBeGreaterThan(150);
  const others = upTo(sized(100, 1_000));
  await Promise.all(others.map((n) => mesh.publish(Claims, { seat: n % 16, text: `aside ${n}` })));
  const stoppedAt = Date.now();
  await mesh.tasks.stopCascade("doubts.{seat}#3");
  await ended();
  expect(turns.filter(({ at }) => at > stoppedAt + 2_000)).toEqual([]);
  await expect.poll(() => asides.size).toBe(others.length);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

test(
  "a listener's budget ends a cascade after a kill of the host that began it",
  LONG,
  async () => {
    const { mesh, turns, ended } = await debate(40, "100");
    await mesh.publish(Claims, motion);
    await ended();
    const handled = new Set(turns.map(({ text }) => text)).size;
    expect(handled).toBeLessThanOrEqual(101);
    expect(handled).toBeGreaterThan(50); // what the dead host has just charged counts twice
    for (const { message } of await mesh.tasks.deadLetters.list())
      expect(message).toContain("budget of 100 calls");
  },
);
