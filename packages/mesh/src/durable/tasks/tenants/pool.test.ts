import { agent, resolveDurability, sleep } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../../test/support/time.ts";
import { sendTaskControl } from "../../../runtime/control/control-message.ts";
import { newId } from "../../../runtime/runtime.ts";
import { sessionOf } from "../../../session-of.ts";
import { POOL, laneName } from "../../../transport/tasks/task-lane.ts";
import { OWN_LANE } from "../placement.ts";
import { moveQueued } from "../requeue.ts";
import { moveToPool } from "./pool.ts";
import { makeRoom, retire } from "./retirement.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 40_000, interval: 50 };
const SLOW = { timeout: 90_000 };
const durable = { ackWait: scaled(60_000) } as const;
const Till = agent("till", {
  capabilities: { charge: { input: z.number(), output: z.number(), durable } },
});
const LANE = { agent: "till", capability: "charge", priority: "normal", tenant: "cafe" } as const;
const POOLED = { ...LANE, tenant: POOL };

/** A submitter that also takes the steps of a rotation, at the moments that a test chooses. */
async function stage() {
  const mesh = await meshes.join();
  const services = sessionOf(mesh).tasks.services("till");
  const { store, runtime } = services;
  await store.open();
  const door = gate();
  const attempts: number[] = [];
  return {
    services,
    door,
    attempts,
    handlers: {
      charge: async (n: number, { attempt }: { attempt: number }) => {
        attempts.push(attempt);
        await door.opened;
        if (attempt < n) throw new Error("declined");
        return n;
      },
    },
    submit: (n = 1) => mesh.submit(Till, "charge", n, { tenant: "cafe" }),
    load: () => store.laneLoad(laneName(LANE)),
    pool: () => store.laneLoad(laneName(POOLED)),
    open: async (lane: typeof POOLED) => {
      await store.settleLane(lane, resolveDurability(durable));
      sendTaskControl(runtime, "lane", newId(), "till");
    },
    move: async (id: string) => moveToPool(services, (await store.queued(id))!, POOL),
    queued: async () => (await services.js.info(store.tasks)).state.messages,
    retiring: (id: string, done: boolean) =>
      sendTaskControl(runtime, "retire", id, { consumers: [laneName(LANE)], done }),
  };
}

test.each(["keeps the original", "has purged the original"])(
  "a task whose lane delivers it late runs once, if the mover %s",
  SLOW,
  async (mover) => {
    const { services, door, attempts, handlers, submit, load, pool, open, move, queued } =
      await stage();
    await using proxy = await startProxy({ target: meshes.broker.url });
    await using late = await meshes.join({ servers: proxy.url });
    await late.host(Till, handlers);
    await open(LANE);
    await expect.poll(load, PATIENT).toMatchObject({ pulls: 1 });
    proxy.hold("toClient");
    const task = await submit();
    await expect.poll(load, PATIENT).toMatchObject({ working: 1 });
    await move(task.id);
    // A mover purges if it has looked just before the lane was created.
    if (mover === "has purged the original")
      await services.js.purge(services.store.tasks, services.store.filter(LANE));
    await open(POOLED);
    await (await meshes.join()).host(Till, handlers);
    await expect.poll(pool, PATIENT).toMatchObject({ working: 1 });
    await sleep(scaled(1_500)); // time in which the copy's host would give up on the silent one
    await proxy.heal();
    await sleep(scaled(300));
    door.open();
    await task.result();
    await expect.poll(queued, PATIENT).toBe(0);
    expect(attempts).toEqual([1]);
  },
);

test(
  "a task that its pool delivers late runs once, if a parent's host has taken it",
  SLOW,
  async () => {
    const { services, door, attempts, handlers, submit, pool, open, move } = await stage();
    const { store, runtime } = services;
    await using proxy = await startProxy({ target: meshes.broker.url });
    await using late = await meshes.join({ servers: proxy.url });
    await late.host(Till, handlers);
    await open(POOLED);
    await expect.poll(pool, PATIENT).toMatchObject({ pulls: 1 });
    proxy.hold("toClient");
    const task = await submit();
    await move(task.id);
    await expect.poll(pool, PATIENT).toMatchObject({ working: 1 });
    const { info } = await (await meshes.join()).host(Till, handlers);
    const tenant = OWN_LANE + info.instance;
    await moveQueued(
      services,
      (await store.queued(task.id))!,
      runtime.subjects.task("till", "charge", "normal", tenant, task.id),
    );
    await open({ ...LANE, tenant });
    await expect.poll(() => attempts, PATIENT).toEqual([1]);
    await proxy.heal();
    await sleep(scaled(700)); // time in which the late delivery could start
    door.open();
    await task.result();
    expect(attempts).toEqual([1]);
  },
);

test("a running task that is moved keeps its lane, and runs each attempt once", SLOW, async () => {
  const { services, door, attempts, handlers, submit, pool, open, move, queued } = await stage();
  const task = await submit(2);
  await (await meshes.join()).host(Till, handlers, { taskConcurrency: 1 });
  await expect.poll(() => attempts, PATIENT).toEqual([1]);
  await move(task.id);
  await makeRoom(services, "till");
  await open(POOLED);
  await (await meshes.join()).host(Till, handlers);
  await expect.poll(pool, PATIENT).toMatchObject({ working: 1 });
  await sleep(scaled(300)); // time in which the copy could start
  door.open();
  await task.result();
  await expect.poll(queued, PATIENT).toBe(0);
  expect(attempts).toEqual([1, 2]);
});

test("a host starts no task from a lane until the last of two deleters is done", SLOW, async () => {
  const { door, attempts, handlers, submit, load, open, retiring } = await stage();
  await using proxy = await startProxy({ target: meshes.broker.url });
  await using host = await meshes.join({ servers: proxy.url });
  door.open();
  await host.host(Till, handlers);
  await open(LANE);
  await expect.poll(load, PATIENT).toMatchObject({ pulls: 1 });
  proxy.hold("toClient");
  const [first, second] = [newId(), newId()];
  for (const id of [first, second]) retiring(id, false);
  await load();
  const task = await submit();
  await expect.poll(load, PATIENT).toMatchObject({ working: 1 });
  retiring(first, true);
  await proxy.heal();
  await sleep(scaled(700)); // time in which the task could start
  expect(attempts).toEqual([]);
  retiring(second, true);
  expect(await task.result()).toBe(1);
});

test.each([LANE, POOLED])(
  "a task runs once if a new host takes it from $tenant just before the consumer is deleted",
  SLOW,
  async (lane) => {
    const { services, door, attempts, handlers, submit, open, move, queued } = await stage();
    const { store } = services;
    const [looked, late] = [gate(), gate()];
    const remove = store.removeLane.bind(store);
    store.removeLane = (name) => (looked.open(), late.opened.then(() => remove(name)));
    await open(lane);
    const retired = retire(services, [lane]);
    await looked.opened;
    const task = await submit();
    if (lane === POOLED) {
      await remove(laneName(LANE));
      await move(task.id);
    }
    await (await meshes.join()).host(Till, handlers, { taskConcurrency: 1 });
    await expect.poll(() => attempts, PATIENT).toEqual([1]);
    await (await meshes.join()).host(Till, handlers);
    late.open();
    await retired;
    await expect.poll(() => store.laneLoad(laneName(lane)), PATIENT).toMatchObject({ working: 1 });
    await sleep(scaled(700)); // time in which the second delivery could start
    door.open();
    await task.result();
    await expect.poll(queued, PATIENT).toBe(0);
    expect(attempts).toEqual([1]);
  },
);

test(
  "a child runs once if a slow host gets it just as its parent's host takes it",
  SLOW,
  async () => {
    const charge = { input: z.number(), output: z.number(), durable: { tenantConcurrency: 2 } };
    const Limited = agent("till", { capabilities: { charge } });
    const door = gate();
    const lender = await meshes.join();
    const [other, filler, looked, late] = [gate(), gate(), gate(), gate()];
    const submit = (n: number) => lender.submit(Limited, "charge", n, { tenant: "cafe" });
    const ran: number[] = [];
    const handlers = {
      async charge(n: number): Promise<number> {
        ran.push(n);
        if (n === 1) return (await submit(2)).result();
        await (n === 2 ? door : n === 0 ? other : filler).opened;
        return n;
      },
    };
    await using proxy = await startProxy({ target: meshes.broker.url });
    await using slow = await meshes.join({ servers: proxy.url });
    await slow.host(Limited, handlers, { taskConcurrency: 1 });
    await submit(0);
    await expect.poll(() => ran, PATIENT).toEqual([0]);
    const { store } = sessionOf(lender).tasks.services("till");
    const settle = store.settleLane.bind(store);
    store.settleLane = async (lane, durability) => {
      if (lane.tenant.startsWith(OWN_LANE)) {
        looked.open();
        await late.opened;
      }
      return settle(lane, durability);
    };
    await lender.host(Limited, handlers, { taskConcurrency: 1 });
    const parent = await submit(1);
    await looked.opened;
    // A task without a tenant fills the lender's slot, so the child goes to the slow host.
    await lender.submit(Limited, "charge", 3);
    await expect.poll(() => ran, PATIENT).toEqual([0, 1, 3]);
    other.open();
    await expect.poll(() => ran, PATIENT).toEqual([0, 1, 3, 2]);
    proxy.hold("toClient");
    late.open();
    filler.open();
    await sleep(scaled(2_000)); // time in which the lender would give up on the slow host
    await proxy.heal();
    door.open();
    await parent.result();
    expect(ran).toEqual([0, 1, 3, 2]);
  },
);

test("capabilities take turns with the last consumer, and leave no pool behind", SLOW, async () => {
  const mesh = await meshes.join();
  const charge = { input: z.number(), output: z.number(), durable };
  const tills = upTo(3).map((n) => agent(`till-${n}`, { capabilities: { charge } }));
  let executions = 0;
  for (const till of tills) await mesh.host(till, { charge: (n) => (executions++, n) });
  const { js, store } = sessionOf(mesh).tasks.services("till-0");
  const { config } = await js.info(store.tasks);
  await js.api(`STREAM.UPDATE.${store.tasks}`, { ...config, max_consumers: 10 });
  await Promise.all(
    upTo(60).map(async (n) =>
      (await mesh.submit(tills[n % 3]!, "charge", n, { tenant: `cafe ${n}` })).result(),
    ),
  );
  await expect.poll(() => store.lanes(), PATIENT).toHaveLength(9);
  expect(executions).toBe(60);
});
