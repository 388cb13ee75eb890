import { jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import { agent, canaryTakes, mapConcurrently, role, sleep, currentWork } from "@plexus/core";
import { connect, type Mesh, type SubmitOptions } from "@plexus/mesh";
import { startCluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, silent, upTo, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { sized } from "../support/size.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 60_000, interval: 200 };
const LONG = { timeout: sized(120_000, 900_000) };
const job = { input: z.number(), output: z.number() };
const mill = (tenantConcurrency = Infinity, version = "1.0.0") =>
  agent("mill", { version, capabilities: { grind: { ...job, durable: { tenantConcurrency } } } });
const Mill = mill();

const submitAll = (mesh: Mesh, count: number, options: (n: number) => SubmitOptions) =>
  mapConcurrently(upTo(count), 64, (n) => mesh.submit(Mill, "grind", n, options(n)));
const results = (tasks: readonly { result(): Promise<number> }[]) =>
  mapConcurrently(tasks, 64, (task) => task.result());
const each = (n: number) => ({ tenant: `farm ${n}` });

async function queue() {
  const { streams } = await jetstreamManager(await meshes.nats());
  const name = `${meshes.name}-tasks`;
  return {
    state: async () => (await streams.info(name)).state,
    limit: (consumers: number) =>
      streams.update(name, { max_consumers: consumers } as Partial<StreamConfig>),
  };
}

/** Fills the stream's consumers with the shared lanes, the host's own lane and a pool, so that no tenant gets a lane. */
async function onlyPool(mesh: Mesh): Promise<void> {
  await mesh.submit(Mill, "grind", -9, { placement: "roundRobin", priority: "high" });
  await (await queue()).limit(5);
  await submitAll(mesh, 12, (n) => ({ ...each(n), delay: "1h" }));
  const { consumers } = await jetstreamManager(await meshes.nats());
  await expect
    .poll(() => consumers.info(`${meshes.name}-tasks`, "mill~grind~pool+normal"), PATIENT)
    .toBeDefined();
}

test(
  "more tenants than consumers wait for a first host, pass a flood, and leave nothing",
  LONG,
  async () => {
    const [one, two, client] = [await meshes.join(), await meshes.join(), await meshes.join()];
    const [tenants, flooded] = [sized(1_020, 20_000), sized(1_000, 10_000)];
    const early = await submitAll(client, tenants / 2, each);
    const flood = await submitAll(client, flooded, () => ({ tenant: "a flood" }));
    const late = await submitAll(client, tenants / 2, (n) => ({ tenant: `late ${n}`, delay: 1 }));
    const { state } = await queue();
    expect((await state()).consumer_count).toBeLessThanOrEqual(300);
    const ran: (string | undefined)[] = [];
    const othersDone = gate();
    // The flood's tasks are slow until the others have ended, so the slots and not the broker decide the order.
    for (const host of [one, two]) {
      await host.host(
        Mill,
        {
          async grind(n) {
            const tenant = currentWork().tenant;
            ran.push(tenant);
            if (tenant === "a flood") await Promise.race([sleep(2_000), othersDone.opened]);
            return n;
          },
        },
        { taskConcurrency: 8 },
      );
    }
    await results([...early, ...late]);
    expect(ran.length - tenants).toBeLessThan(flooded);
    othersDone.open();
    await results(flood);
    expect(ran).toHaveLength(tenants + flooded);
    expect(new Set(ran).size).toBe(tenants + 1);
    await expect.poll(state, PATIENT).toMatchObject({ consumer_count: 3, messages: 0 });
    expect(await (await client.tasks.submitByName("mill", "grind", 7, each(0))).result()).toBe(7);
  },
);

test(
  "in the pool, a backlog runs in order, shows in the balance, and lets a newcomer pass",
  LONG,
  async () => {
    const mesh = await meshes.join();
    const door = gate();
    const ran: number[] = [];
    await mesh.host(
      Mill,
      { grind: async (n) => (ran.push(n), await door.opened, n) },
      { taskConcurrency: 1 },
    );
    await onlyPool(mesh);
    const tasks = await mapConcurrently(upTo(60), 1, (n) => mesh.submit(Mill, "grind", n, each(1)));
    await sleep(1_500); // time in which a pool without a bound would take the whole backlog
    tasks.push(await mesh.submit(Mill, "grind", -1, each(2)));
    const open = async () =>
      (await mesh.agents.balance(Mill)).lanes.reduce(
        (sum, one) => sum + one.waiting + one.working,
        0,
      );
    await expect.poll(open, PATIENT).toBe(61);
    door.open();
    await results(tasks);
    expect(ran.indexOf(-1)).toBeLessThan(20);
    expect(ran.filter((n) => n >= 0)).toEqual(upTo(60));
  },
);

test(
  "in the pool, a tenant keeps its limit, its retries and the children of its tasks",
  LONG,
  async () => {
    const mesh = await meshes.join();
    let [running, most] = [0, 0];
    await mesh.host(mill(2), {
      async grind(n, { attempt }) {
        if (n >= 100) return (await mesh.submit(Mill, "grind", n - 100, each(1))).result();
        most = Math.max(most, ++running);
        await sleep(20);
        running--;
        if (n === 5 && attempt === 1) throw new Error("jammed");
        return n;
      },
    });
    await onlyPool(mesh);
    expect(await results(await submitAll(mesh, 12, () => each(1)))).toEqual(upTo(12));
    expect(most).toBeLessThanOrEqual(2);
    const parents = await Promise.all(
      upTo(3).map((n) => mesh.submit(Mill, "grind", 100 + n, each(1))),
    );
    expect(await results(parents)).toEqual(upTo(3));
  },
);

test(
  "a first host starts although the lanes of waiting tenants have used up the consumers",
  LONG,
  async () => {
    const mesh = await meshes.join();
    await submitAll(mesh, 1, each);
    await (await queue()).limit(4);
    const tasks = await submitAll(mesh, 20, each);
    await mesh.host(Mill, { grind: (n) => n });
    expect(await results(tasks)).toEqual(upTo(20));
  },
);

test("tasks in a pool that has lost its consumer run on the next host", LONG, async () => {
  const mesh = await meshes.join();
  const task = await mesh.submit(Mill, "grind", 4, each(1));
  const nats = await meshes.nats();
  const { streams } = await jetstreamManager(nats);
  const { subject, data } = (await streams.getMessage(`${meshes.name}-tasks`, { seq: 1 }))!;
  await streams.purge(`${meshes.name}-tasks`);
  await nats.request(subject.replace(".normal.", ".pool+normal."), data);
  await mesh.host(Mill, { grind: (n) => n });
  expect(await task.result()).toBe(4);
});

test("a task's wait includes the time before its move to the pool", LONG, async () => {
  const mesh = await meshes.join();
  await mesh.submit(Mill, "grind", 0, { delay: "1h" });
  await (await queue()).limit(4);
  const tasks = await submitAll(mesh, 20, each);
  await sleep(1_000);
  await mesh.host(Mill, { grind: (n) => n });
  await results(tasks);
  const text = await mesh.metrics.getSingleMetricAsString("plexus_task_wait_seconds");
  expect(Number(/_sum\{.*\} (.+)/.exec(text)?.[1])).toBeGreaterThanOrEqual(20);
});

test("a tenant stays on its side of a canary, with or without a lane", LONG, async () => {
  const [old, next] = [await meshes.join(), await meshes.join()];
  await old.host(Mill, { grind: () => 1 });
  await next.host(mill(Infinity, "2.0.0"), { grind: () => 2 }, { canary: 0.5 });
  await expect.poll(() => old.agents(Mill).length, PATIENT).toBe(2);
  const canary = { agent: "mill", version: "2.0.0", share: 0.5 };
  const sides = upTo(130).map((n) => (canaryTakes(canary, each(n).tenant, Math.random) ? 2 : 1));
  expect(await results(await submitAll(old, 130, each))).toEqual(sides);
});

test.each([true, false])(
  "roles suffice for the pool, where isolated is %s",
  LONG,
  async (isolated) => {
    const roles = [role("miller", { hosts: [Mill] }), role("farmer", { submits: [Mill] })];
    await using site = await startSecured(roles, {
      isolated,
      protection: "confidential",
      log: silent,
    });
    const [host, client] = [
      await site.join("miller", "miller"),
      await site.join("farmer", "farmer"),
    ];
    await host.host(Mill, {
      grind: (n, { principal }) =>
        currentWork().tenant === each(n).tenant && principal === "farmer" ? n : -1,
    });
    await client.agents.waitFor(Mill);
    expect(await results(await submitAll(client, 120, each))).toEqual(upTo(120));
  },
);

test("on a cluster, each tenant's tasks run once", LONG, async () => {
  await using cluster = await startCluster();
  const join = (at: number) => connect({ servers: cluster.urls[at]!, http: false, log: silent });
  await using one = await join(0);
  await using two = await join(1);
  let executions = 0;
  for (const host of [one, two]) await host.host(Mill, { grind: (n) => (executions++, n) });
  const count = sized(120, 3_000);
  expect(await results(await submitAll(two, count, (n) => each(n >> 1)))).toEqual(upTo(count));
  expect(executions).toBe(count);
});
