import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, type Durability, type Flow, type Priority } from "@plexus/core";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import {
  fired,
  gate,
  inTurn,
  silent,
  upTo,
  useMeshes,
} from "../../../../../../test/support/mesh.ts";
import type { TaskHandle } from "../handle.ts";

const meshes = useMeshes();
const Job = z.object({ shop: z.object({ id: z.string() }).optional(), n: z.number() });
const job = (id: string, n = 0) => ({ shop: { id }, n });
const SLOW = { timeout: 20_000, interval: 20 };

function contract(durable: Durability) {
  return agent("shops", { capabilities: { work: { input: Job, output: z.number(), durable } } });
}

const byShop = (flow: Flow) => contract({ flow: { by: "shop.id", ...flow } });

/** Notes for each key how many handlers work at a time. */
function meter() {
  const now = new Map<string, number>();
  const most: Record<string, number> = {};
  const work = async (key: string, during: () => Promise<unknown> = () => sleep(5)) => {
    now.set(key, (now.get(key) ?? 0) + 1);
    most[key] = Math.max(most[key] ?? 0, now.get(key)!);
    await during().finally(() => now.set(key, now.get(key)! - 1));
  };
  return { most, work };
}

const parked = (task: TaskHandle) =>
  vi.waitFor(async () => expect((await task.status()).waitsFor?.code).toBe("RATE_LIMITED"), SLOW);
const results = <T>(tasks: TaskHandle<T>[]) => Promise.all(tasks.map((task) => task.result()));
const failure = (task: TaskHandle) => task.result().catch((error: unknown) => error);

test("the host warns once that direct calls bypass the flow, and not of tasks", async () => {
  const warn = vi.fn<(fields: object, text: string) => void>();
  const mesh = await meshes.join({ log: { ...silent, warn } });
  const Shops = byShop({ concurrency: 1 });
  await mesh.host(Shops, { work: ({ n }) => n });
  const warnings = () =>
    warn.mock.calls.filter(([, text]) => text.includes("shops.work was called directly"));
  await (await mesh.submit(Shops, "work", job("a"))).result();
  expect(warnings()).toHaveLength(0);
  await Promise.all(upTo(3).map((n) => mesh.get(Shops).work(job("a", n))));
  expect(warnings()).toHaveLength(1);
});

describe("concurrency", () => {
  test("holds for each key over hosts and priorities, and a full key holds up no other", async () => {
    const Shops = byShop({ concurrency: 2 });
    const { most, work } = meter();
    const held = gate();
    const [mesh, other] = [await meshes.join(), await meshes.join()];
    for (const host of [mesh, other]) {
      const handler = async ({ shop, n }: z.infer<typeof Job>) => {
        await work(shop!.id, shop!.id === "big" ? () => held.opened : undefined);
        return n;
      };
      await host.host(Shops, { work: handler }, { taskConcurrency: 3 });
    }
    const priorities: Priority[] = ["high", "normal", "low"];
    const submit = (id: string, n: number) =>
      mesh.submit(Shops, "work", job(id, n), { priority: priorities[n % 3]! });
    const big = await Promise.all(upTo(40).map((n) => submit("big", n)));
    const small = await Promise.all(upTo(9).map((n) => submit("small", n)));
    expect(await results(small)).toEqual(upTo(9));
    await vi.waitFor(() => expect(most["big"]).toBe(2), SLOW);
    held.open();
    expect(await results(big)).toEqual(upTo(40));
    expect(most["big"]).toBe(2);
    expect(most["small"]).toBeLessThanOrEqual(2);
  });

  test("waiting tasks keep their order, share by priority, and can be canceled or miss a deadline", async () => {
    const Shops = byShop({ concurrency: 1 });
    const mesh = await meshes.join();
    const [held, began] = [gate(), [] as number[]];
    await mesh.host(Shops, { work: ({ n }) => (began.push(n), held.opened.then(() => n)) });
    await mesh.submit(Shops, "work", job("a", -1));
    await vi.waitFor(() => expect(began).toEqual([-1]), SLOW);
    const tasks: TaskHandle<number>[] = [];
    await inTurn(upTo(20), async (n) => {
      const priority = n < 2 ? "low" : "high";
      tasks.push(await mesh.submit(Shops, "work", job("a", n), { priority }));
      await parked(tasks[n]!);
    });
    const late = await mesh.submit(Shops, "work", job("a", 99), { deadline: 300 });
    expect(await failure(late)).toMatchObject({ code: "DEADLINE_EXCEEDED" });
    expect(await tasks[5]!.status()).not.toHaveProperty("dueAt");
    expect(await tasks.splice(5, 1)[0]!.cancel()).toBe(true);
    held.open();
    await results(tasks);
    expect(began.filter((n) => n >= 2)).toEqual(upTo(20).filter((n) => n >= 2 && n !== 5));
    expect(began.indexOf(0)).toBeGreaterThan(began.indexOf(2));
    expect(began.indexOf(0)).toBeLessThan(began.indexOf(19));
  });

  test("a task keeps its place between attempts, and loses it when it is canceled there", async () => {
    const Shops = byShop({ concurrency: 1 });
    const mesh = await meshes.join();
    const notNow = new MeshError("RATE_LIMITED", "Later.", { details: { retryAfterMs: 600_000 } });
    await mesh.host(Shops, { work: ({ n }) => (n === 0 ? Promise.reject(notNow) : n) });
    const first = await mesh.submit(Shops, "work", job("a", 0));
    await vi.waitFor(async () => expect(await first.status()).toHaveProperty("dueAt"), SLOW);
    const second = await mesh.submit(Shops, "work", job("a", 1));
    await parked(second);
    const ofTenant = await mesh.submit(Shops, "work", job("a", 2), { tenant: "acme" });
    expect(await ofTenant.result()).toBe(2);
    expect((await second.status()).state).toBe("submitted");
    await first.cancel();
    expect(await second.result()).toBe(1);
  });

  test.each(["loses its flow", "is isolated"])(
    "tasks that wait go on when the agent %s",
    async (change) => {
      const Shops = byShop({ concurrency: 1 });
      const mesh = await meshes.join();
      const began = gate();
      const work = (_: unknown, { signal }: { signal: AbortSignal }) => (
        began.open(),
        fired(signal).then(() => 0)
      );
      const old = await mesh.host(Shops, { work }, { drainTimeout: 1 });
      const tasks = [await mesh.submit(Shops, "work", job("a", 0))];
      await began.opened;
      for (const n of [1, 2]) tasks.push(await mesh.submit(Shops, "work", job("a", n)));
      await Promise.all(tasks.slice(1).map(parked));
      await old[Symbol.asyncDispose]();
      const isolated = change === "is isolated";
      const next = await meshes.join({ isolated });
      if (isolated) await vi.waitFor(() => next.isolate({ agents: ["shops"] }), SLOW);
      await next.host(isolated ? Shops : contract({}), { work: ({ n }) => n });
      expect(await results(tasks.map(({ id }) => next.tasks.get(id)))).toEqual([0, 1, 2]);
    },
  );

  test.each<[string, Durability]>([
    ["flow", { flow: { concurrency: 1 } }],
    ["tenantConcurrency", { tenantConcurrency: 1 }],
  ])("with %s, parents lend the only place to children of any priority", async (_, durable) => {
    const Shops = contract(durable);
    const mesh = await meshes.join();
    const { most, work } = meter();
    const priorities: Priority[] = ["high", "normal", "low"];
    const submit = (n: number, k: number) =>
      mesh.submit(Shops, "work", { n }, { tenant: "acme", priority: priorities[(n + k) % 3]! });
    await mesh.host(Shops, {
      async work({ n }) {
        await work("acme");
        if (n === 0) return 1;
        const leaves = await results(await Promise.all(upTo(2).map((k) => submit(n - 1, k))));
        await work("acme");
        return leaves[0]! + leaves[1]!;
      },
    });
    expect(await results(await Promise.all(upTo(2).map((k) => submit(2, k))))).toEqual([4, 4]);
    expect(most).toEqual({ acme: 1 });
  });
});

test("a throttle lets the limit begin at once, and the others a period later", async () => {
  const Shops = byShop({ throttle: { limit: 3, per: 400 } });
  const mesh = await meshes.join();
  await mesh.host(Shops, { work: () => Date.now() });
  const submitted = Date.now();
  const tasks = await Promise.all(upTo(10).map((n) => mesh.submit(Shops, "work", job("a", n))));
  const starts = (await results(tasks)).toSorted((a, b) => a - b);
  const periods = starts.map((at) => Math.floor((at - submitted) / 400));
  for (const n of upTo(10)) expect(periods[n]).toBeGreaterThanOrEqual(Math.floor(n / 3));

  const Hourly = agent("hourly", {
    capabilities: {
      work: {
        input: z.null(),
        output: z.null(),
        durable: { flow: { throttle: { limit: 3, per: "1h" } } },
      },
    },
  });
  let ran = 0;
  await mesh.host(Hourly, { work: () => (ran++, null) });
  const six = await Promise.all(upTo(6).map(() => mesh.submit(Hourly, "work", null)));
  await vi.waitFor(async () => {
    const all = await Promise.all(six.map((task) => task.status()));
    const ways = all.map((one) => one.waitsFor?.code ?? (one.dueAt ? "due" : one.state));
    const expected = ["RATE_LIMITED", "RATE_LIMITED", "completed", "completed", "completed", "due"];
    expect(ways.toSorted()).toEqual(expected);
  }, SLOW);
  expect(ran).toBe(3);
});

test("a debounce runs the newest task of a burst, also of one that has waited for a host", async () => {
  const Shops = byShop({ debounce: "1500ms" });
  const mesh = await meshes.join();
  const tasks: TaskHandle<number>[] = [];
  await inTurn(upTo(5), async (n) => tasks.push(await mesh.submit(Shops, "work", job("a", n))));
  const alone = await mesh.submit(Shops, "work", job("b", 7));
  const ran: number[] = [];
  await mesh.host(Shops, { work: ({ n }) => (ran.push(n), n) });
  const last = tasks.pop()!;
  expect(await results([last, alone])).toEqual([4, 7]);
  for (const task of tasks) {
    expect(await failure(task)).toMatchObject({ code: "CANCELED", details: { flow: "debounce" } });
  }
  expect(await (await mesh.submit(Shops, "work", job("a", 8))).result()).toBe(8);
  expect(ran.toSorted((a, b) => a - b)).toEqual([4, 7, 8]);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

describe("a singleton", () => {
  test("skips newcomers while its task is open, and none that follows the result", async () => {
    const Shops = byShop({ singleton: "skip" });
    const mesh = await meshes.join();
    const [began, held] = [gate(), gate()];
    await mesh.host(Shops, { work: ({ n }) => (began.open(), held.opened.then(() => n)) });
    const first = await mesh.submit(Shops, "work", job("a", 0));
    await began.opened;
    expect(await failure(await mesh.submit(Shops, "work", job("a", 1)))).toMatchObject({
      code: "CANCELED",
      details: { flow: "singleton", task: first.id },
    });
    held.open();
    await first.result();
    await inTurn(upTo(20), async (n) => {
      expect(await (await mesh.submit(Shops, "work", job("a", n))).result()).toBe(n);
    });
  });

  test("cancels older tasks, and begins the newest when the running handler has returned", async () => {
    const Shops = byShop({ singleton: "cancel" });
    const mesh = await meshes.join();
    const [began, aborted, returns, ran] = [gate(), gate(), gate(), [] as number[]];
    await mesh.host(Shops, {
      async work({ n }, { signal }) {
        ran.push(n);
        began.open();
        if (n === 0) await fired(signal).then(() => (aborted.open(), returns.opened));
        return n;
      },
    });
    const tasks = [await mesh.submit(Shops, "work", job("a", 0))];
    await began.opened;
    await inTurn([1, 2], async (n) => {
      tasks.push(await mesh.submit(Shops, "work", job("a", n)));
      await parked(tasks[n]!);
    });
    await aborted.opened;
    expect(ran).toEqual([0]);
    returns.open();
    expect(await Promise.all(tasks.map(failure))).toMatchObject([
      { code: "CANCELED" },
      { code: "CANCELED" },
      2,
    ]);
    expect(ran).toEqual([0, 2]);
  });
});

test("a task without the field of the key is rejected", async () => {
  const Shops = byShop({ concurrency: 1 });
  const mesh = await meshes.join();
  await mesh.host(Shops, { work: ({ n }) => n });
  const task = await mesh.submit(Shops, "work", { n: 1 });
  await expect(task.result()).rejects.toThrow("is by shop.id, which this task lacks");
  expect((await task.status()).state).toBe("rejected");
});

test.each<[unknown, string]>([
  [{ flow: { by: "shops", concurrency: 1 } }, "the input has no such field"],
  [{ flow: { by: "n.id", concurrency: 1 } }, "the input has no such field"],
  [{ flow: { by: () => "a", concurrency: 1 } }, "the name of a field"],
  [{ flow: { by: "n" } }, "needs one of"],
  [{ flow: { concurency: 1 } }, "has no option concurency"],
  [{ flow: { concurrency: 1_001 } }, "1 to 1000"],
  [{ flow: { throttle: 5 } }, "a throttle such as"],
  [{ flow: { debounce: { wait: "1m", atMost: "1s" } } }, "below its wait"],
  [{ flow: { singleton: true } }, '"skip" or "cancel"'],
  [{ flow: { singleton: "skip", concurrency: 2 } }, "both singleton and concurrency"],
  [{ flow: { concurrency: 1 }, tenantConcurrency: 1 }, "not both"],
])("the contract refuses %j", (durable, text) => {
  expect(() => contract(durable as Durability)).toThrow(text);
});
