import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, type PlacementName } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, metric, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import type { Mesh } from "../../mesh.ts";

const number = z.number();
const Quote = agent("quote", {
  capabilities: {
    get: { input: number, output: number, idempotent: true, timeout: "2s" },
    buy: { input: number, output: number, timeout: "2s" },
  },
});

type Serve = (input: number) => unknown;

const meshes = useMeshes();
const works: Serve = async (input) => {
  await sleep(2);
  return input;
};
const fails: Serve = () => {
  throw new Error("broken");
};
const never: Serve = () => new Promise(() => undefined);

/** Three instances; what they do may be changed, and what they are asked is counted. */
class Replicas {
  readonly serving: Serve[] = [works, works, works];
  readonly served = [0, 0, 0];

  async host(): Promise<this> {
    await Promise.all(
      upTo(3).map(async (i) => {
        const mesh = await meshes.join();
        const handler = async (input: number): Promise<number> => {
          this.served[i]!++;
          return (await this.serving[i]!(input)) as number;
        };
        const drainTimeout = "100ms"; // some never end
        await mesh.host(Quote, { get: handler, buy: handler }, { drainTimeout });
      }),
    );
    return this;
  }

  /** The share of the calls that each has had since the last time. */
  shares(): number[] {
    const total = this.served.reduce((sum, count) => sum + count, 0);
    const shares = this.served.map((count) => count / total);
    this.served.fill(0);
    return shares;
  }
}

/** Calls without a pause from a few places at once. Returns the codes of those that failed. */
async function call(
  mesh: Mesh,
  what: "get" | "buy",
  each: number,
  placement: PlacementName = "leastOutstanding",
): Promise<string[]> {
  const client = mesh.get(Quote, { placement });
  const failed: string[] = [];
  const one = async (): Promise<void> => {
    for (const n of upTo(each)) {
      await client[what](n).catch((error: unknown) => failed.push((error as MeshError).code));
    }
  };
  await Promise.all(upTo(8).map(one));
  return failed;
}

async function caller(): Promise<Mesh> {
  const mesh = await meshes.join();
  await mesh.agents.waitFor(Quote, { instances: 3 });
  return mesh;
}

test.each(["leastOutstanding", "peakEwma", "roundRobin"] as const)(
  "with %s, an instance that fails at once is asked no more, and idempotent calls do not notice",
  async (placement) => {
    const replicas = await new Replicas().host();
    replicas.serving[0] = fails;
    const mesh = await caller();
    expect(await call(mesh, "get", 100, placement)).toStrictEqual([]);
    expect(replicas.shares()[0]).toBeLessThan(0.05);
    const failed = await call(mesh, "buy", 100, placement);
    expect(new Set(failed)).toStrictEqual(new Set(["AGENT_FAILED"]));
    expect(failed.length).toBeLessThan(40);
    expect(await metric(mesh, "plexus_instances_avoided_total", { reason: "AGENT_FAILED" })).toBe(
      2,
    );
  },
);

test("an instance that hangs costs idempotent calls half a second, and then nothing", async () => {
  const replicas = await new Replicas().host();
  const mesh = await caller();
  await call(mesh, "get", 20);
  replicas.serving[0] = never;
  expect(await call(mesh, "get", 200)).toStrictEqual([]);
  replicas.shares();
  expect(await call(mesh, "get", 100)).toStrictEqual([]);
  expect(replicas.shares()[0]).toBeLessThan(0.02);
});

test("an instance that answers wrongly half the time is avoided, too", async () => {
  const replicas = await new Replicas().host();
  let turn = 0;
  replicas.serving[0] = (input) => (turn++ % 2 === 0 ? input : "nonsense");
  expect(await call(await caller(), "get", 200)).toStrictEqual([]);
  expect(replicas.shares()[0]).toBeLessThan(0.1);
});

test("an instance that is many times slower draws few calls, whatever the placement", async () => {
  const replicas = await new Replicas().host();
  replicas.serving[0] = async (input) => {
    await sleep(200); // far more than a busy machine adds to the others
    return input;
  };
  const mesh = await caller();
  await call(mesh, "get", 60, "roundRobin");
  replicas.shares();
  // On a busy machine the others are slow at times, too.
  const share = async (): Promise<number> => {
    expect(await call(mesh, "get", 200, "roundRobin")).toStrictEqual([]);
    return replicas.shares()[0]!;
  };
  await expect.poll(share, { timeout: 20_000 }).toBeLessThan(0.2);
});

test("an instance that works again is back in use soon", async () => {
  const replicas = await new Replicas().host();
  replicas.serving[0] = fails;
  const mesh = await caller();
  await call(mesh, "get", 100);
  replicas.serving[0] = works;
  const recovered = performance.now();
  do {
    replicas.shares();
    await call(mesh, "get", 10);
  } while (replicas.served[0]! < 10);
  expect(performance.now() - recovered).toBeLessThan(sized(15_000, 5_000));
});

test("an instance tells that it fails, and newcomers avoid it from their first call on", async () => {
  const replicas = await new Replicas().host();
  replicas.serving[0] = fails;
  const mesh = await caller();
  await call(mesh, "buy", 100);
  const failing = () => mesh.agents("quote").filter((one) => one.failing);
  await vi.waitUntil(() => failing().length === 1, 15_000);
  const [{ instance, failing: told } = {} as never] = failing();
  expect(told).toStrictEqual({ buy: { code: "AGENT_FAILED", since: expect.any(Number) } });
  const { failing: inside } = await mesh.agents.inspect(instance);
  expect(inside).toMatchObject({ buy: { code: "AGENT_FAILED", message: "Error: broken" } });

  const newcomer = await caller();
  replicas.shares();
  await call(newcomer, "buy", 1);
  expect(replicas.served[0]).toBe(0);

  replicas.serving[0] = works;
  await vi.waitUntil(async () => {
    await call(newcomer, "buy", 10);
    return failing().length === 0;
  }, 15_000);
});

test.each<[string, Serve, string]>([
  ["wrong answers", () => "nonsense", "INVALID_OUTPUT"],
  ["hanging handlers", never, "TIMEOUT"],
])("an instance notices its own %s", async (_, serve, code) => {
  const [host, mesh] = [await meshes.join(), await meshes.join()];
  const handler = serve as (input: number) => number;
  await host.host(Quote, { get: handler, buy: handler }, { drainTimeout: "100ms" });
  await mesh.agents.waitFor(Quote);
  const { buy } = mesh.get(Quote);
  await Promise.all(upTo(5).map((n) => buy(n, { timeout: "2s" }).catch(() => undefined)));
  const told = () => mesh.agents("quote")[0]?.failing?.["buy"]?.code;
  await expect.poll(told).toBe(code);
});

test("an instance whose slots are all held by canceled handlers is asked for nothing, until one ends", async () => {
  const [first, second] = [await meshes.join(), await meshes.join()];
  const end = gate();
  const hang = async (input: number): Promise<number> => {
    await end.opened;
    return input;
  };
  const options = { concurrency: 2, drainTimeout: "100ms" } as const;
  const { info } = await first.host(Quote, { get: hang, buy: hang }, options);
  const mesh = await meshes.join();
  const client = mesh.get(Quote);
  await Promise.allSettled(upTo(2).map((n) => client.get(n, { timeout: "2s" })));
  const failing = () =>
    Object.keys(
      mesh.agents("quote").find(({ instance }) => instance === info.instance)?.failing ?? {},
    );
  await expect.poll(failing).toStrictEqual(["get", "buy"]);
  await second.host(Quote, { get: (input) => input, buy: (input) => input });
  await mesh.agents.waitFor(Quote, { instances: 2 });
  expect(await Promise.all(upTo(8).map((n) => client.buy(n)))).toStrictEqual(upTo(8));
  end.open();
  await expect.poll(failing).toStrictEqual([]);
});

test("where every instance fails, none is closed", async () => {
  const replicas = await new Replicas().host();
  replicas.serving.fill(fails);
  const mesh = await caller();
  expect(await call(mesh, "buy", 50)).toHaveLength(400);
  for (const share of replicas.shares()) expect(share).toBeGreaterThan(0.15);
  replicas.serving.fill(works);
  expect(await call(mesh, "buy", 10)).toStrictEqual([]);
});

test("what is not the instance's fault is not held against it", async () => {
  const replicas = await new Replicas().host();
  replicas.serving[0] = () => {
    throw new MeshError("CONFLICT", "Another process has bought it.");
  };
  const mesh = await caller();
  await call(mesh, "buy", 50);
  expect(replicas.shares()[0]).toBeGreaterThan(0.2);
  const client = mesh.get(Quote);
  await Promise.all(
    upTo(60).map(async (n) => {
      const bad = n % 2 === 0 ? client.buy("three" as never) : client.buy(n, { timeout: "1s" });
      await bad.catch(() => undefined);
    }),
  );
  expect(await metric(mesh, "plexus_instances_avoided_total")).toBe(0);
});
