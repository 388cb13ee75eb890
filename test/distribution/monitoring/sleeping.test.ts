import { agent, role, topic } from "@plexus/core";
import { waitingWork, type Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { lowerWaitingLimit } from "../../support/waiting-limit.ts";

const meshes = useMeshes();
lowerWaitingLimit(2);
const PATIENT = { timeout: 40_000 };
const hosting = { drainTimeout: 1, taskConcurrency: 2 };
const Trials = topic("trials.{user}", { schema: z.object({ user: z.string() }), durable: true });
const Sales = agent("sales", { capabilities: { remind: { on: Trials } } });
const job = { input: z.string(), output: z.void(), durable: true } as const;
const Timer = agent("timer", { capabilities: { wait: job } });

const lagOf = async (mesh: Mesh) => (await mesh.topics.lag(Trials))[0]!;
const queueOf = async (mesh: Mesh, name: string) =>
  (await mesh.queues.list()).find((queue) => queue.agent === name);
const AT_REST = { runnable: 0, stalledMs: 0 };

test("sleeping events are neither stalled nor runnable, on their host or at the broker", async () => {
  const mesh = await meshes.join();
  await mesh.host(Sales, { remind: (_, context) => context.sleep(["trial"], "30d") }, hosting);
  for (const n of upTo(8)) await mesh.publish(Trials, { user: `u${n % 4}` });
  await expect
    .poll(() => queueOf(mesh, "sales"), PATIENT)
    .toMatchObject({ backlog: 2, resting: 2, delayed: 2, oldestMs: 0 });
  expect(await lagOf(mesh)).toMatchObject({ ...AT_REST, ackPending: 4, pending: 4 });

  vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 120_000, shouldAdvanceTime: true });
  const stuck = await mesh.topics.stuck(Trials, "sales.remind").finally(() => vi.useRealTimers());
  expect(stuck.map(({ reason }) => reason?.message)).toEqual(
    upTo(4).map(() => expect.stringContaining("sleeps until")),
  );

  await Promise.all(upTo(1_000).map(() => mesh.publish(Trials, { user: "u0" })));
  await expect.poll(() => waitingWork(mesh), PATIENT).toEqual([]);
});

test("an operator's report leaves out the sleeping events of an isolated agent", async () => {
  const roles = [
    role("sales", { hosts: [Sales], subscribes: [Trials], publishes: [Trials] }),
    role("operator", { reads: [Sales], subscribes: [Trials], operates: ["inspect"] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const [mesh, operator] = [await secured.join("a", "sales"), await secured.join("b", "operator")];
  await mesh.host(Sales, { remind: (_, context) => context.sleep(["trial"], "30d") }, hosting);
  await Promise.all(upTo(1_001).map(() => mesh.publish(Trials, { user: "ada" })));
  await expect.poll(() => queueOf(operator, "sales"), PATIENT).toMatchObject({ resting: 1 });
  await expect.poll(() => waitingWork(operator), PATIENT).toEqual([]);
});

test("a parent rests while its child sleeps, and not while the child hangs", async () => {
  const [mesh, never] = [await meshes.join(), gate()];
  await mesh.host(
    Timer,
    { wait: (user, context) => (user === "ada" ? context.sleep(["week"], "7d") : never.opened) },
    hosting,
  );
  await mesh.host(
    Sales,
    { remind: async ({ user }) => (await mesh.submit(Timer, "wait", user)).result() },
    hosting,
  );
  await mesh.publish(Trials, { user: "ada" });
  await expect.poll(() => lagOf(mesh), PATIENT).toMatchObject({ ...AT_REST, ackPending: 1 });
  expect(await queueOf(mesh, "timer")).toMatchObject({ backlog: 1, resting: 1, oldestMs: 0 });

  await mesh.publish(Trials, { user: "bob" });
  await expect.poll(() => queueOf(mesh, "timer")).toMatchObject({ backlog: 2, resting: 1 });
  const { runnable, stalledMs } = await lagOf(mesh);
  expect([runnable, stalledMs! > 0]).toEqual([1, true]);
  never.open();
});

test("a handler's age counts from the end of its sleep, unless an effect runs beside it", async () => {
  const [mesh, woken, begun, never] = [await meshes.join(), gate(), gate(), gate()];
  await mesh.host(
    Sales,
    {
      async remind({ user }, context) {
        if (user === "bob") {
          const call = context.effect(["call"], () => (begun.open(), never.opened));
          return void (await Promise.race([context.sleep(["limit"], "1d"), call]));
        }
        await context.sleep(["pause"], "2s");
        woken.open();
        await never.opened;
      },
    },
    hosting,
  );
  await mesh.publish(Trials, { user: "ada" });
  await woken.opened;
  const sinceMs = performance.now();
  const { runnable, stalledMs } = await lagOf(mesh);
  const { oldestMs } = (await queueOf(mesh, "sales"))!;
  expect([runnable, stalledMs! > 0, oldestMs > 0]).toEqual([1, true, true]);
  expect(Math.max(stalledMs!, oldestMs)).toBeLessThan(performance.now() - sinceMs + 1_000);

  await mesh.publish(Trials, { user: "bob" });
  await begun.opened;
  expect(await lagOf(mesh)).toMatchObject({ runnable: 2 });
  never.open();
});

test("an event rests while its run sleeps, and not while a node waits for its next attempt", async () => {
  const mesh = await meshes.join();
  const retry = { attempts: 9, first: "1h", max: "1h" } as const;
  const graph = new StateGraph({ user: z.string() }, { name: "trial" })
    .addNode("wait", (_, context) => void context.sleep("30d"))
    .addNode("mail", ({ user }) => (user === "bob" ? Promise.reject(new Error("No.")) : {}), {
      retry,
    })
    .addEdge(START, "wait")
    .addEdge("wait", END)
    .addEdge(START, "mail")
    .addEdge("mail", END)
    .compile();
  await hostGraph(mesh, graph);
  const follow = graphTask(mesh, graph);
  await mesh.host(
    Sales,
    { remind: async (event, context) => void (await follow(event, context)) },
    hosting,
  );
  for (const user of ["bob", "ada"]) await mesh.publish(Trials, { user });
  await expect.poll(() => lagOf(mesh), PATIENT).toMatchObject({ ackPending: 2, runnable: 1 });
  const { oldestMs, stalledMs } = await lagOf(mesh);
  expect(stalledMs).toBe(oldestMs);
}, 60_000);
