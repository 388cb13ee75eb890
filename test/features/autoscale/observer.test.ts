import { agent, entity, sleep, type Checkpointer } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import type { Load } from "../../../packages/ops/src/scaling/load.ts";
import { Observer } from "../../../packages/ops/src/scaling/observer.ts";

const any = { input: z.unknown(), output: z.unknown() };
const Clerk = agent("clerk", { capabilities: { file: { ...any, durable: true } } });
const Threads = entity("threads", {
  partitions: 1,
  state: z.null(),
  initial: null,
  events: {},
  fold: {},
  commands: { stop: any },
});

test("the load tells of waits, pauses, schedules, and runs for which no caller waits", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false });
  await mesh.host(Clerk, { file: () => null }, { taskConcurrency: 3 });
  await mesh.schedules.set("daily", { every: "1d", agent: Clerk, capability: "file", input: 1 });
  const observer = new Observer(mesh);
  const load = async (name: string) => (await observer.read([name])).get(name);
  await mesh.queues.pause("clerk");
  const task = await mesh.submit(Clerk, "file", 1);
  await expect
    .poll(() => load("clerk"))
    .toMatchObject({ backlog: 1, slots: 3, held: true, expecting: true });
  await mesh.queues.resume("clerk");
  await task.result();
  await expect.poll(() => load("clerk")).toMatchObject({ ended: 1, held: false });
  await (await mesh.submit(Clerk, "file", 2)).result();
  expect(await load("clerk")).toMatchObject({ waitMs: expect.toSatisfy((ms: number) => ms > 0) });
  await mesh.submit(Clerk, "file", 3, { delay: "1h" });
  await expect.poll(() => load("clerk")).toMatchObject({ backlog: 0, blocked: 1 });

  let store: Checkpointer;
  await mesh.hostThreads(Threads, (one) => {
    store = one;
    return { handlers: {}, resume: async () => {}, leave: async () => {} };
  });
  await using _ = await vi.waitFor(() => store.own("t"), 15_000);
  expect(await load("threads")).toMatchObject({ calls: 1 / 128, partitions: 1, queueless: true });
});

test("the wait is never more than a task can have waited", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false });
  await mesh.host(Clerk, { file: () => null });
  await mesh.queues.pause("clerk");
  const observer = new Observer(mesh);
  const beganMs = performance.now();
  const task = await mesh.submit(Clerk, "file", 1);
  await observer.read(["clerk"]);
  const lookMs = performance.now() - beganMs; // the age of the task is known no better than this
  await sleep(1_100); // at the lower end of a bucket that reaches to several seconds
  await mesh.queues.resume("clerk");
  await task.result();
  const { waitMs } = (await observer.read(["clerk"])).get("clerk") as Load;
  expect(waitMs).toBeGreaterThan(1_000);
  expect(waitMs).toBeLessThan(1.25 * (performance.now() - beganMs) + lookMs);
});
