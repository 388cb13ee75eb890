import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, metric, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../../test/support/time.ts";
import type { Mesh } from "../../../mesh.ts";
import type { TaskContext } from "../../../runtime/handler-context.ts";

const meshes = useMeshes();

const studio = (ackWait: number) =>
  agent("studio", {
    capabilities: {
      film: { input: z.string(), output: z.string(), durable: { ackWait, deliveries: 2 } },
    },
  });

/** Handlers with two paid steps, of which the first lasts until the test ends it. */
function crew() {
  const paid: string[] = [];
  const entered: string[] = [];
  const ends = new Map<string, ReturnType<typeof gate>>();
  const end = (who: string) => ends.get(who) ?? ends.set(who, gate()).get(who)!;
  const of = (who: string) => ({
    async film(_title: string, context: TaskContext) {
      entered.push(who);
      const shot = await context.effect("shoot", async () => {
        paid.push(`${who} shoots`);
        await end(who).opened;
        return who;
      });
      await context.effect("cut", () => void paid.push(`${who} cuts`));
      return shot;
    },
  });
  return { paid, entered, of, finish: (who: string) => end(who).open() };
}

const repeats = (mesh: Mesh, cause?: string) =>
  metric(mesh, "plexus_repeats_total", cause === undefined ? {} : { kind: "task", cause });

/** The first host is in the middle of the first step, behind a network that the test can break; the second is idle. */
async function twoHosts(ackWait: number, drainTimeout?: number) {
  const Studio = studio(ackWait);
  const proxy = await startProxy({ target: meshes.broker.url });
  const [first, second] = [await meshes.join({ servers: proxy.url }), await meshes.join()];
  const work = crew();
  const hosted = await first.host(Studio, work.of("first"), drainTimeout ? { drainTimeout } : {});
  const task = await second.submit(Studio, "film", "Metropolis");
  await expect.poll(() => work.paid).toEqual(["first shoots"]);
  await second.host(Studio, work.of("second"));
  await second.agents.waitFor(Studio, { instances: 2 });
  const dispose = async () => {
    await proxy.heal();
    await first.close();
    await proxy[Symbol.asyncDispose]();
  };
  return { ...work, proxy, first, second, hosted, task, [Symbol.asyncDispose]: dispose };
}

describe("a host that falls silent in the middle of an effect", () => {
  test("keeps the task if it comes back soon, and nothing is paid twice", async () => {
    await using two = await twoHosts(scaled(1_500));
    two.proxy.hold();
    await expect.poll(() => two.entered).toEqual(["first", "second"]);
    await two.proxy.heal();
    await expect.poll(() => metric(two.second, "plexus_tasks_running")).toBe(0);
    two.finish("first");
    expect(await two.task.result()).toBe("first");
    expect(two.paid).toEqual(["first shoots", "first cuts"]);
    expect(await repeats(two.second)).toBe(0);
  });

  test("loses the task if it stays silent; its late result is used, and it begins no further effect", async () => {
    await using two = await twoHosts(scaled(900));
    two.proxy.hold();
    two.finish("first");
    await expect.poll(() => two.paid, { timeout: 15_000 }).toContain("second shoots");
    await two.proxy.heal();
    two.proxy.delay(80); // the returning host must also wait for a slow answer of the second
    await expect.poll(() => metric(two.first, "plexus_tasks_running")).toBe(0);
    two.finish("second");
    expect(await two.task.result()).toBe("first");
    expect(two.paid).toEqual(["first shoots", "second shoots", "second cuts"]);
    expect([await repeats(two.second, "host_lost"), await repeats(two.first)]).toEqual([1, 0]);
  });
});

test("a broker that is away for longer than ackWait costs no handler its task", async () => {
  const Studio = studio(600);
  const hosts = [await meshes.join(), await meshes.join()];
  const end = gate();
  let began = 0;
  const film = async (title: string) => (began++, await end.opened, title);
  for (const host of hosts) await host.host(Studio, { film }, { taskConcurrency: 16 });
  const titles = upTo(20).map(String);
  const tasks = await Promise.all(titles.map((title) => hosts[0]!.submit(Studio, "film", title)));
  await expect.poll(() => began).toBe(20);
  for (const _ of upTo(2)) {
    await meshes.broker.restart({ downMs: 1_000 });
    await sleep(scaled(2_000));
  }
  end.open();
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual(titles);
  expect([began, await repeats(hosts[0]!), await repeats(hosts[1]!)]).toEqual([20, 0, 0]);
});

describe("a drain", () => {
  test("lets begun effects end after its 30 s, and another host continues behind them", async () => {
    await using two = await twoHosts(scaled(3_000));
    const spec = { input: z.null(), output: z.string(), durable: true } as const;
    const Lab = agent("lab", { capabilities: { nested: spec, plain: spec } });
    const end = gate();
    let began = 0;
    const lab = await two.first.host(Lab, {
      nested: (_input, context) =>
        context.effect("all", async () => {
          began++;
          await end.opened;
          return context.effect("part", () => "first");
        }),
      plain: async (_input, { signal }) => (began++, await fired(signal), "first"),
    });
    const nested = await two.second.submit(Lab, "nested", null);
    const plain = await two.second.submit(Lab, "plain", null);
    await expect.poll(() => began).toBe(2);
    await two.second.host(Lab, { nested: () => "second", plain: () => "second" });
    const drained = Promise.all([two.hosted.drain(), lab.drain()]);
    expect(await plain.result()).toBe("second");
    await sleep(scaled(500));
    two.finish("first");
    end.open();
    await drained;
    expect([await two.task.result(), await nested.result()]).toEqual(["first", "first"]);
    expect(two.paid).toEqual(["first shoots", "second cuts"]);
    expect([await repeats(two.second, "drain_timeout"), await repeats(two.second)]).toEqual([1, 1]);
  });

  test("cuts the effect if drainTimeout says so, and the repeat is counted once", async () => {
    await using two = await twoHosts(scaled(3_000), 50);
    two.finish("second");
    await two.hosted.drain();
    expect(await two.task.result()).toBe("second");
    expect([await repeats(two.second, "drain_timeout"), await repeats(two.second)]).toEqual([1, 1]);
  });
});

test("a saturated host leaves tasks with the broker, and takes them once it keeps up", async () => {
  const [Studio, host] = [studio(30_000), await meshes.join()];
  const end = gate();
  let began = 0;
  await host.host(Studio, { film: async (title) => (began++, await end.opened, title) });
  let turns = 0;
  const busy = setInterval(() => {
    turns++;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  }, 1);
  let tasks;
  try {
    await sleep(scaled(1_000));
    tasks = await Promise.all(upTo(100).map((n) => host.submit(Studio, "film", String(n))));
    await sleep(scaled(2_000));
  } finally {
    clearInterval(busy);
  }
  expect(began).toBeLessThanOrEqual(2 * turns);
  await expect.poll(() => began, { timeout: 20_000 }).toBe(100);
  end.open();
  await Promise.all(tasks.map((task) => task.result()));
});
