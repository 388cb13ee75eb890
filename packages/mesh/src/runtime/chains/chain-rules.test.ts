import { agent, entity, isMeshError, topic } from "@plexus/core";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { metric, silent, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Logger } from "../../base/log.ts";

const meshes = useMeshes();

const Ping = topic("ping", { schema: z.number() });
const Pong = topic("pong", { schema: z.number() });
const Stored = topic("stored", { schema: z.number(), durable: true });
const number = { input: z.number(), output: z.number() };
const Ann = agent("ann", { capabilities: { ask: number, work: { ...number, durable: true } } });
const Bob = agent("bob", { capabilities: { ask: number } });
const Counter = entity("counter", {
  state: z.number(),
  initial: 0,
  commands: { add: number },
  events: { added: z.number() },
  fold: { added: (sum, value) => sum + value },
});

/** A logger that keeps what is an error. */
function listener(): Logger & { readonly errors: object[] } {
  const errors: object[] = [];
  const log = { ...silent, errors, error: (fields: object) => void errors.push(fields) };
  return { ...log, child: () => log };
}

describe("a chain of messages that runs away", () => {
  test("ends by itself when two subscribers trigger each other, and names the loop", async () => {
    const log = listener();
    const mesh = await meshes.join({ log });
    let hops = 0;
    const failures: unknown[] = [];
    const next = (to: typeof Ping) => async (n: number) => {
      hops = n;
      await mesh.publish(to, n + 1).catch((error: unknown) => failures.push(error));
    };
    await mesh.subscribe(Ping, next(Pong));
    await mesh.subscribe(Pong, next(Ping));
    await mesh.publish(Ping, 0);
    await expect.poll(() => failures, { timeout: 20_000 }).toHaveLength(1);
    expect(hops).toBeGreaterThanOrEqual(1_000);
    const [error] = failures;
    expect(isMeshError(error, "BUDGET_EXCEEDED")).toBe(true);
    expect((error as Error).message).toMatch(/^p[io]ng was not sent to: .*: ping → pong → ping\.$/);
    expect(log.errors).toEqual([{ err: error, loop: "ping → pong → ping" }]);
    const loop = { loop: "ping → pong → ping" };
    expect(await metric(mesh, "plexus_cascades_stopped_total", loop)).toBe(1);
  });

  test("is refused to who does not wait, too, and harms no process", async () => {
    const mesh = await meshes.join({ maxHops: 5 });
    const got: number[] = [];
    await mesh.subscribe(Ping, (n) => {
      got.push(n);
      void mesh.publish(Ping, n + 1);
    });
    await mesh.subscribe(Stored, (n) => void mesh.publish(Stored, n + 1), { name: "again" });
    await mesh.publish(Ping, 0);
    await mesh.publish(Stored, 0);
    const stopped = (): Promise<number> => metric(mesh, "plexus_cascades_stopped_total");
    await expect.poll(stopped).toBe(2);
    expect(got).toEqual([0, 1, 2, 3, 4, 5]);
  });

  test("ends before agents that call each other have no slot left for the answer", async () => {
    const mesh = await meshes.join();
    await mesh.host(Ann, { ask: (n) => mesh.get(Bob).ask(n + 1), work: (n) => n });
    await mesh.host(Bob, { ask: (n) => mesh.get(Ann).ask(n + 1) });
    await expect(mesh.get(Ann).ask(0)).rejects.toMatchObject({
      code: "BUDGET_EXCEEDED",
      message: expect.stringContaining("A loop: ann.ask → bob.ask → ann.ask."),
    });
  });

  test("is followed through calls, tasks, stored events, commands and events", async () => {
    const mesh = await meshes.join({ maxHops: 5 });
    const ended = Promise.withResolvers<unknown>();
    await mesh.host(Ann, {
      ask: async (n) => {
        await mesh.submit(Ann, "work", n);
        return n;
      },
      work: async (n) => {
        await mesh.publish(Stored, n);
        return n;
      },
    });
    await mesh.host(Counter, {
      add: async (n) => {
        await mesh.publish(Ping, n);
        return n;
      },
    });
    await mesh.subscribe(Stored, (n) => mesh.get(Counter, "one").add.send(n), { name: "count" });
    await mesh.subscribe(Ping, (n) => mesh.get(Ann).ask(n).catch(ended.resolve));
    await mesh.get(Ann).ask(1);
    const error = await Promise.race([ended.promise, sleep(10_000)]);
    expect(error).toMatchObject({
      code: "BUDGET_EXCEEDED",
      details: { chain: ["ann.work", "stored", "counter.add", "ping", "ann.ask", "ann.work"] },
    });
  });

  test("begins anew where a message is detached", async () => {
    const mesh = await meshes.join({ maxHops: 1 });
    const got: number[] = [];
    await mesh.host(Ann, {
      ask: (n) => n,
      work: async (n) => {
        got.push(n);
        if (n < 5) await mesh.publish(Ping, n, { detached: true });
        return n;
      },
    });
    await mesh.subscribe(Ping, (n) => mesh.submit(Ann, "work", n + 1, { detached: true }));
    await mesh.publish(Ping, 0);
    await expect.poll(() => got).toEqual([1, 2, 3, 4, 5]);
  });

  test("ends at a stated maxHops however long its handlers take", async () => {
    const mesh = await meshes.join({ maxHops: 2 });
    const got: number[] = [];
    await mesh.subscribe(Ping, async (n) => {
      got.push(n);
      await sleep(210);
      await mesh.publish(Ping, n + 1);
    });
    await mesh.publish(Ping, 0);
    await expect.poll(() => metric(mesh, "plexus_cascades_stopped_total")).toBe(1);
    expect(got).toEqual([0, 1, 2]);
  });

  test("begins anew after a task's delay", async () => {
    const mesh = await meshes.join({ maxHops: 2 });
    const got: number[] = [];
    await mesh.host(Ann, { ask: (n) => n, work: (n) => mesh.publish(Ping, n + 1).then(() => n) });
    await mesh.subscribe(Ping, async (n) => {
      got.push(n);
      if (n < 6) await mesh.submit(Ann, "work", n, { delay: 150 });
    });
    await mesh.publish(Ping, 0);
    await expect.poll(() => got).toEqual([0, 1, 2, 3, 4, 5, 6]);
  });

  test.each([0, -1, 1.5, Number.NaN])("has no bound of %s", async (maxHops) => {
    await expect(meshes.join({ maxHops })).rejects.toMatchObject({ code: "INVALID_INPUT" });
  });
});
