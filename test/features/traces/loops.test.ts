import { agent, role, topic, type Listening } from "@plexus/core";
import { consoleRole } from "@plexus/gateway";
import { explain } from "@plexus/gateway/why";
import { continueLoop, pausedLoops, type Mesh } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { sleep } from "../../../packages/bundle/src/sleep.ts";
import { plexus } from "../../support/cli.ts";
import { pauseAfter } from "../../support/loops.ts";
import { metric, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { warningLog } from "../../support/stored-events.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 45_000 };
const schema = z.object({ lane: z.number(), n: z.number() });
const Bids = topic("bids.{lane}", { schema, durable: true });
const Asks = topic("asks.{lane}", { schema, durable: true });
const seller = (options: Pick<Listening, "budget"> = {}) =>
  agent("seller", { capabilities: { answer: { on: { topic: Bids, ...options } } } });
const Buyer = agent("buyer", { capabilities: { answer: { on: Asks } } });
const dig = { input: z.number(), output: z.void(), durable: { flow: { concurrency: 1 } } };
const Miner = agent("miner", { capabilities: { dig } });
const counts = (mesh: Mesh) => expect.poll(async () => (await mesh.tasks.search()).counts, PATIENT);
const paused = (mesh: Mesh) => expect.poll(() => pausedLoops(mesh), PATIENT);

test("a cascade that doubles on two hosts pauses as a whole, and other events go on", async () => {
  let handled = 0;
  const log = warningLog();
  const [mesh, other] = [await meshes.join({ log }), await meshes.join()];
  for (const [host, contract, to] of [
    [mesh, seller(), Asks],
    [other, Buyer, Bids],
  ] as const) {
    await host.host(contract, {
      answer({ lane, n }, context) {
        handled++;
        if (n >= 0) for (const one of [0, 1]) context.emit(to, { lane: (2 * lane + one) % 32, n });
      },
    });
  }
  await mesh.publish(Bids, { lane: 0, n: 0 });
  await paused(mesh).toMatchObject([{ returns: 1_000, way: expect.stringContaining("buyer") }]);
  await counts(mesh).toMatchObject({ completed: 1_007 }); // the first three rounds are free
  await mesh.publish(Bids, { lane: 99, n: -1 });
  await counts(mesh).toMatchObject({ completed: 1_008 });
  expect(handled).toBe(1_008);
  expect(log.warnings.filter((text) => text.includes("round a loop 100 times"))).toHaveLength(1);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
}, 90_000);

test("a loop of tasks waits without a slot, and commands name, continue and stop it", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  const run = (...args: string[]) =>
    plexus([...args, "--server", meshes.broker.url, "--mesh", meshes.name]);
  let last = "";
  await mesh.host(Miner, {
    async dig(n) {
      seen.push(n);
      if (n === 1) await pauseAfter(mesh, 2);
      if (n >= 0) last = (await mesh.submit(Miner, "dig", n + 1)).id;
    },
  });
  await mesh.submit(Miner, "dig", 0, { retry: { attempts: 1, wait: 0 } });
  await expect.poll(() => metric(mesh, "plexus_work_open", { state: "loop" }), PATIENT).toBe(1);
  await (await mesh.submit(Miner, "dig", -1)).result();
  expect(seen).toEqual([0, 1, 2, 3, 4, -1]);
  const { id } = (await pausedLoops(mesh))[0]!;
  await expect
    .poll(async () => (await mesh.tasks.get(last).status()).waitsFor?.message, PATIENT)
    .toContain(`plexus task continue '${id}'`);
  expect((await run("doctor")).stdout).toMatch(/loops +request:\w+ is paused.*2 times: miner.dig/);
  expect((await run("why", id)).stdout).toContain("Task of miner.dig");

  expect((await run("task", "continue", "request:none")).stderr).toContain("is no paused loop");
  expect((await run("task", "continue", id)).stdout).toContain("after 4 returns");
  await paused(mesh).toMatchObject([{ id, returns: 4 }]);
  expect(seen.slice(6)).toEqual([5, 6]);

  expect((await run("task", "cancel", "--cascade", id)).stdout).toContain("stopped");
  await counts(mesh).toMatchObject({ completed: 8, canceled: 1 });
  expect(await pausedLoops(mesh)).toEqual([]);
}, 90_000);

test("in a secured mesh, only an operator continues a loop", async () => {
  const roles = [role("selling", { hosts: [seller()], publishes: [Bids] })];
  await using secured = await startSecured([...roles, consoleRole("ops", roles, { write: true })], {
    log: silent,
  });
  const [host, ops] = [await secured.join("host", "selling"), await secured.join("ops", "ops")];
  await host.host(seller(), {
    async answer({ lane, n }, context) {
      if (n === 1) await pauseAfter(ops, 3);
      context.emit(Bids, { lane, n: n + 1 });
    },
  });
  await host.publish(Bids, { lane: 0, n: 0 });
  await paused(ops).toMatchObject([{ returns: 3 }]);
  const { id } = (await pausedLoops(ops))[0]!;
  await expect(continueLoop(host, id)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await continueLoop(ops, id);
  await paused(ops).toMatchObject([{ returns: 6 }]);
  await ops.tasks.stopCascade(id);
  await counts(ops).toMatchObject({ completed: 8, canceled: 1 });
}, 90_000);

test("an operator finds, explains and continues a paused loop while it has no host", async () => {
  const roles = [role("selling", { hosts: [seller()], publishes: [Bids] })];
  await using secured = await startSecured([...roles, consoleRole("ops", roles, { write: true })], {
    log: silent,
  });
  const [host, ops] = [await secured.join("host", "selling"), await secured.join("ops", "ops")];
  await host.host(seller(), {
    async answer({ lane, n }, context) {
      if (n === 1) await pauseAfter(ops, 2);
      context.emit(Bids, { lane, n: n + 1 });
    },
  });
  await host.publish(Bids, { lane: 0, n: 0 });
  await paused(ops).toMatchObject([{ returns: 2 }]);
  const [loop] = await pausedLoops(ops);
  await host.close();
  await expect.poll(() => ops.agents(), PATIENT).toEqual([]);
  expect.soft(await pausedLoops(ops)).toEqual([loop]);

  expect(await explain(ops, loop!.id)).toMatchObject({ subject: "Event on bids.0" });
  const earlier = loop!.id.replace(/@\d+$/, "@1");
  await expect(explain(ops, earlier)).rejects.toMatchObject({ code: "NO_TASK" });
  expect(await continueLoop(ops, loop!.id)).toBe(4);
  await paused(ops).toEqual([]);
}, 90_000);

test("a stated budget of calls replaces the pause", async () => {
  const mesh = await meshes.join();
  await mesh.host(seller({ budget: { calls: 8 } }), {
    async answer({ lane, n }, context) {
      if (n === 1) await pauseAfter(mesh, 0);
      context.emit(Bids, { lane, n: n + 1 });
    },
  });
  await mesh.publish(Bids, { lane: 0, n: 0 });
  await counts(mesh).toMatchObject({ completed: 8, dead: 1 });
  expect(await mesh.tasks.deadLetters.list()).toMatchObject([{ reason: "BUDGET_EXCEEDED" }]);
});

test("a tick with a delay is no loop", async () => {
  const mesh = await meshes.join();
  await mesh.host(seller(), {
    async answer({ n }) {
      if (n === 1) await pauseAfter(mesh, 0);
      if (n < 4) await mesh.submit(Miner, "dig", n, { delay: 150 });
    },
  });
  await mesh.host(Miner, { dig: (n, context) => context.emit(Bids, { lane: 0, n: n + 1 }) });
  await mesh.publish(Bids, { lane: 0, n: 0 });
  await counts(mesh).toMatchObject({ completed: 9 });
  expect(await pausedLoops(mesh)).toEqual([]);
});

test("a listener and a task that sleep and then send to themselves are no loops", async () => {
  const mesh = await meshes.join({ maxHops: 3 });
  const tick = async (n: number, next: () => unknown) => {
    if (n === 1) await pauseAfter(mesh, 0);
    await sleep(100);
    if (n < 6) await next();
  };
  await mesh.host(seller(), {
    answer: ({ n }, context) => tick(n, () => context.emit(Bids, { lane: 0, n: n + 1 })),
  });
  await mesh.host(Miner, { dig: (n) => tick(n, () => mesh.submit(Miner, "dig", n + 1)) });
  await mesh.publish(Bids, { lane: 0, n: 0 });
  await mesh.submit(Miner, "dig", 0);
  await expect
    .poll(async () => (await mesh.tasks.search()).counts)
    .toMatchObject({ completed: 14 });
});

test("a listener whose graph sleeps before it sends the next tick is no loop", async () => {
  const mesh = await meshes.join();
  const graph = new StateGraph({ n: z.number() }, { name: "clock" })
    .addNode("wait", (_, ctx) => (ctx.sleep(100), {}))
    .addNode("tick", ({ n }) => mesh.publish(Bids, { lane: 0, n: n + 1 }).then(() => ({})))
    .addEdge(START, "wait")
    .addEdge("wait", "tick")
    .addEdge("tick", END)
    .compile();
  await hostGraph(mesh, graph);
  await mesh.host(seller(), {
    async answer({ n }) {
      if (n === 1) await pauseAfter(mesh, 0);
      if (n < 4) await remoteGraph(mesh, graph).invoke({ n });
    },
  });
  await mesh.publish(Bids, { lane: 0, n: 0 });
  await expect.poll(async () => (await mesh.tasks.search()).counts).toMatchObject({ completed: 5 });
});

test("a loop pauses although a call handler or a subscriber on its way sleeps", async () => {
  const mesh = await meshes.join();
  const Relay = agent("relay", { capabilities: { pass: { input: z.number(), output: z.void() } } });
  await mesh.host(Relay, {
    pass: (n) => sleep(100).then(async () => void (await mesh.submit(Miner, "dig", n + 1))),
  });
  await mesh.subscribe(Asks, ({ n }) =>
    sleep(100).then(() => mesh.publish(Bids, { lane: 0, n: n + 1 })),
  );
  await mesh.host(Miner, {
    async dig(n) {
      if (n === 1) await pauseAfter(mesh, 1);
      await mesh.get(Relay).pass(n);
    },
  });
  await mesh.host(seller(), {
    async answer(bid, context) {
      if (bid.n === 1) await pauseAfter(mesh, 1);
      context.emit(Asks, bid);
    },
  });
  await mesh.submit(Miner, "dig", 0);
  await mesh.publish(Bids, { lane: 0, n: 0 });
  const ways = async () => (await pausedLoops(mesh)).map(({ way }) => way).toSorted();
  await expect.poll(ways).toEqual(["miner.dig", "seller.answer"]);
});

test("agents that answer each other pause, although they sleep and tick in between", async () => {
  const mesh = await meshes.join();
  await mesh.host(Buyer, {
    answer: ({ n }, context) => sleep(100).then(() => context.emit(Bids, { lane: 0, n: n + 1 })),
  });
  await mesh.host(seller(), {
    async answer({ lane, n }, context) {
      if (n === 1) await pauseAfter(mesh, 2);
      await sleep(100);
      context.emit(lane === 0 ? Bids : Asks, { lane: 1, n: n + 1 });
    },
  });
  await mesh.publish(Bids, { lane: 0, n: 0 });
  await expect.poll(() => pausedLoops(mesh)).toMatchObject([{ returns: 2 }]);
});

test("neither results that come back once nor a fan-out after a loop are counted", async () => {
  const mesh = await meshes.join();
  await mesh.host(Buyer, { answer() {} });
  await mesh.host(seller(), {
    async answer({ lane, n }, context) {
      if (n === 0) for (const one of upTo(5)) context.emit(Bids, { lane: one, n: 1 });
      if (n === 1 && lane === 0) await pauseAfter(mesh, 1);
      if (n === 1 && lane === 0) context.emit(Bids, { lane, n: 2 });
      if (n === 2) for (const one of upTo(5)) context.emit(Asks, { lane: one, n });
    },
  });
  await mesh.publish(Bids, { lane: 0, n: 0 });
  await counts(mesh).toMatchObject({ completed: 12 });
  expect(await pausedLoops(mesh)).toEqual([]);
});
