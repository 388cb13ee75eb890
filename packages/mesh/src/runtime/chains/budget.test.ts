import { agent, topic } from "@plexus/core";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { gate, metric, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();

const number = { input: z.number(), output: z.number() };
const Lead = agent("lead", { capabilities: { plan: number, work: { ...number, durable: true } } });
const Hand = agent("hand", { capabilities: { dig: number, note: number } });
const Noted = topic("noted", { schema: z.number() });

/** A lead that asks as many hands as it is told, all at once; each hand sends one more message. `handled` counts all of them. */
async function crew(): Promise<{ readonly mesh: Mesh; handled: number }> {
  const [lead, hands, mesh] = await Promise.all([meshes.join(), meshes.join(), meshes.join()]);
  const seen = { mesh, handled: 0 };
  const plan = async (n: number): Promise<number> => {
    await Promise.allSettled(upTo(n).map((at) => lead.get(Hand).dig(at)));
    return n;
  };
  await lead.host(Lead, { plan, work: plan });
  await hands.host(Hand, {
    dig: (n) => {
      seen.handled++;
      return hands.get(Hand).note(n);
    },
    note: (n) => {
      seen.handled++;
      return n;
    },
  });
  await Promise.all([
    lead.agents.waitFor(Hand),
    mesh.agents.waitFor(Hand),
    mesh.agents.waitFor(Lead),
  ]);
  return seen;
}

describe("the budget of a request", () => {
  test.each([
    [0, 0],
    [1, 1],
    [60, 60],
    [80, 80],
    [81, 80],
  ])("of %i calls is used up, and never more, by processes at once: %i", async (calls, handled) => {
    const seen = await crew();
    await seen.mesh.get(Lead).plan(40, { budget: { calls } });
    expect(seen.handled).toBe(handled);
  });

  test("is that of a task, too", async () => {
    const seen = await crew();
    const task = await seen.mesh.submit(Lead, "work", 5, { budget: { calls: 3 } });
    await task.result();
    expect(seen.handled).toBe(3);
  });

  test("of hops ends a chain, with an error that shows its way", async () => {
    const { mesh } = await crew();
    await mesh.host(agent("chief", { capabilities: { ask: number } }), {
      ask: (n) => mesh.get(Hand).dig(n),
    });
    const { ask } = mesh.get(agent("chief", { capabilities: { ask: number } }));
    expect(await ask(1, { budget: { hops: 2 } })).toBe(1);
    await expect(ask(1, { budget: { hops: 1 } })).rejects.toMatchObject({
      code: "BUDGET_EXCEEDED",
      message: expect.stringContaining("The way: chief.ask → hand.dig → hand.note."),
      details: { chain: ["chief.ask", "hand.dig", "hand.note"] },
    });
  });

  test("holds within the budget of a request that it is part of", async () => {
    const seen = await crew();
    const { mesh } = seen;
    const Chief = agent("chief", { capabilities: { ask: number } });
    await mesh.host(Chief, {
      ask: (n) => mesh.get(Lead).plan(n, { budget: { calls: 5 } }),
    });
    await mesh.get(Chief).ask(10, { budget: { calls: 100 } });
    expect(seen.handled).toBe(5);
    // One of the four is the call to the lead.
    await mesh.get(Chief).ask(10, { budget: { calls: 4 } });
    expect(seen.handled).toBe(5 + 3);
  });

  test("counts events, and refuses them to who does not wait without harm", async () => {
    const mesh = await meshes.join();
    const got: number[] = [];
    await mesh.subscribe(Noted, (n) => {
      got.push(n);
      if (n === 0) for (const next of upTo(10)) void mesh.publish(Noted, next + 1);
    });
    await mesh.publish(Noted, 0, { budget: { calls: 4 } });
    const stopped = (): Promise<number> => metric(mesh, "plexus_cascades_stopped_total");
    await expect.poll(stopped).toBe(6);
    await expect.poll(() => got).toEqual([0, 1, 2, 3, 4]);
  });

  test("of time ends what goes on for too long", async () => {
    const mesh = await meshes.join();
    const ended = Promise.withResolvers<unknown>();
    let hops = 0;
    await mesh.subscribe(Noted, async (n) => {
      hops = n;
      await sleep(20);
      await mesh.publish(Noted, n + 1).catch(ended.resolve);
    });
    await mesh.publish(Noted, 0, { budget: { time: 200 } });
    expect(await ended.promise).toMatchObject({ code: "BUDGET_EXCEEDED" });
    expect(hops).toBeGreaterThan(0);
  });

  test("of time refuses the calls of a handler that has taken longer, and says so", async () => {
    const mesh = await meshes.join();
    await mesh.host(Lead, {
      plan: async (n) => {
        await sleep(100);
        return mesh.get(Lead).work(n);
      },
      work: (n) => n,
    });
    const late = mesh.get(Lead).plan(1, { budget: { time: 50 } });
    await expect(late).rejects.toMatchObject({
      code: "BUDGET_EXCEEDED",
      message: expect.stringContaining("budget of time is used up"),
      details: { chain: ["lead.plan", "lead.work"] },
    });
  });

  test("is refused once the process that kept its it", async () => {
    const [mesh, hands, lead] = await Promise.all([meshes.join(), meshes.join(), meshes.join()]);
    const begun = Promise.withResolvers<void>();
    const gone = Promise.withResolvers<void>();
    const ended = Promise.withResolvers<unknown>();
    await lead.host(Lead, { plan: (n) => lead.publish(Noted, n).then(() => n), work: (n) => n });
    await hands.subscribe(Noted, async (n) => {
      begun.resolve();
      await gone.promise;
      await hands.publish(Noted, n).catch(ended.resolve);
    });
    await mesh.get(Lead).plan(1, { budget: { calls: 10 } });
    await begun.promise;
    await lead.close();
    gone.resolve();
    expect(await ended.promise).toMatchObject({
      code: "BUDGET_EXCEEDED",
      message: expect.stringContaining("the process that kept its"),
    });
  });

  test.each<[string, object]>([
    ["-1 calls", { calls: -1 }],
    ["half a hop", { hops: 0.5 }],
    ["money that is no number", { usd: Number.NaN }],
    ["something unknown", { call: 5 }],
  ])("cannot be %s", async (_, budget) => {
    const { mesh } = await crew();
    await expect(mesh.get(Lead).plan(1, { budget })).rejects.toMatchObject({
      code: "INVALID_INPUT",
    });
  });
});

describe("a repeated execution", () => {
  const durable = { retry: { first: "10ms" } } as const;
  const Scribe = agent("scribe", {
    capabilities: { begin: { ...number, durable }, copy: { ...number, durable } },
  });

  /** Hosts a task that makes three calls and submits one task, and then does `last`. */
  async function scribe(last: (signal: AbortSignal) => unknown) {
    const mesh = await meshes.join();
    await mesh.host(Hand, { dig: (n) => n, note: (n) => n });
    const handlers = {
      begin: async (n: number) => (await mesh.submit(Scribe, "copy", n, { key: "one" })).result(),
      async copy(n: number, { signal }: { signal: AbortSignal }) {
        await mesh.submit(Lead, "work", n, { key: "one" });
        for (const at of upTo(3)) await mesh.get(Hand).dig(at);
        await last(signal);
        return n;
      },
    };
    return { mesh, hosted: await mesh.host(Scribe, handlers, { drainTimeout: "50ms" }) };
  }

  test("does not spend the budget again after a deploy", async () => {
    const reached = gate();
    const old = await scribe((signal) => (reached.open(), sleep(60_000, 0, { signal })));
    const task = await old.mesh.submit(Scribe, "copy", 1, { budget: { calls: 4 } });
    await reached.opened;
    await scribe(() => undefined);
    await old.hosted.drain();
    expect(await task.result()).toBe(1);
  });

  test("does not spend an inherited budget again in a retry", async () => {
    let failures = 2;
    const { mesh } = await scribe(() => {
      if (failures-- > 0) throw new Error("The ink is dry.");
    });
    const task = await mesh.submit(Scribe, "begin", 1, { budget: { calls: 5 } });
    expect(await task.result()).toBe(1);
  });

  test("is still bounded by the budget", async () => {
    const mesh = await meshes.join();
    let calls = 0;
    await mesh.host(Hand, { dig: () => calls++, note: (n) => n });
    await mesh.host(Scribe, {
      begin: async (n) => (await mesh.submit(Scribe, "copy", n)).result(),
      async copy(n, { attempt }) {
        if (attempt === 1) throw new Error("The ink is dry.");
        for (;;) await mesh.get(Hand).dig(n);
      },
    });
    const task = await mesh.submit(Scribe, "begin", 1, { budget: { calls: 4 } });
    await expect(task.result()).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
    expect(calls).toBe(4);
  });
});
