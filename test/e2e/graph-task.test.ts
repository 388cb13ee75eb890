import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import { budgetBucket, setBudget } from "@plexus/llm";
import type { TaskHandle } from "@plexus/mesh";
import {
  Command,
  END,
  START,
  StateGraph,
  graphTask,
  hostGraph,
  remoteGraph,
  taskNode,
  taskThread,
} from "@plexus/workflow";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { gate, metric, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const Desk = agent("desk", {
  capabilities: {
    refund: {
      input: z.object({ euros: z.number() }),
      output: z.object({ paid: z.boolean() }),
      durable: true,
    },
  },
});
const Writer = agent("writer", {
  capabilities: { write: { input: z.string(), output: z.string(), durable: true } },
});

async function openDesk(pay: () => unknown = () => undefined) {
  const graph = new StateGraph({ euros: z.number(), paid: z.boolean() }, { name: "refund" })
    .addNode("ask", ({ euros }, ctx) => ({
      paid: euros < 10 || ctx.interrupt(`Pay ${euros}?`, z.boolean()),
    }))
    .addNode("pay", async () => void (await pay()))
    .addEdge(START, "ask")
    .addEdge("ask", "pay")
    .addEdge("pay", END)
    .compile();
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  await mesh.host(Desk, { refund: graphTask(mesh, graph) }, { taskConcurrency: 1 });
  const answer = ({ id }: TaskHandle) =>
    remoteGraph(mesh, graph).invoke(new Command({ resume: true }), { thread: taskThread(id) });
  return { mesh, answer };
}

const asks = (task: TaskHandle): Promise<void> =>
  expect.poll(() => task.status()).toMatchObject({ state: "input_required" });

test("a task waits for the answer to its graph's question without a slot or a host, and is woken by it", async () => {
  const [first, client] = [await openDesk(), await meshes.join()];
  const task = await client.submit(Desk, "refund", { euros: 50 }, { retry: { attempts: 1 } });
  await asks(task);
  expect(await (await client.submit(Desk, "refund", { euros: 5 })).result()).toEqual({
    paid: true,
  });
  // Each look puts the next one off for longer: in the end, only the answer can wake it within this test.
  const isFarOff = async (): Promise<boolean> => {
    const { dueAt } = await task.status();
    if (dueAt !== undefined && dueAt - Date.now() > 100_000) return true;
    if (dueAt !== undefined && dueAt > Date.now()) await client.tasks.wake(task.id);
    return false;
  };
  await expect.poll(isFarOff).toBe(true);
  await first.mesh.close();
  expect(await client.tasks.list({ state: "input_required" })).toMatchObject([
    { id: task.id, attempt: 1, waitsFor: { message: expect.stringContaining("Pay 50?") } },
  ]);
  await (await openDesk()).answer(task);
  expect(await task.result()).toEqual({ paid: true });
});

test("an answer does nothing for a task that was canceled or has missed its deadline", async () => {
  let paid = 0;
  const { mesh, answer } = await openDesk(() => paid++);
  const canceled = await mesh.submit(Desk, "refund", { euros: 50 });
  await asks(canceled);
  await canceled.cancel();
  const late = await mesh.submit(Desk, "refund", { euros: 50 }, { deadline: "5s" });
  await expect.poll(() => late.status(), { interval: 200 }).toHaveProperty("error"); // in the queue, or during a look
  for (const task of [canceled, late]) await expect(answer(task)).rejects.toThrow("has ended");
  expect(paid).toBe(0);
  await expect(mesh.get(Desk).refund({ euros: 50 })).rejects.toThrow("Submit it");
});

test("a task is woken, and tried again, although the clock of its host is a day ahead of the broker's", async () => {
  const now = Date.now.bind(Date);
  const clock = vi.spyOn(Date, "now").mockImplementation(() => now() + 86_400_000);
  onTestFinished(() => clock.mockRestore());
  const { mesh, answer } = await openDesk();
  const task = await mesh.submit(Desk, "refund", { euros: 50 }, { delay: 100 });
  await asks(task);
  await answer(task);
  expect(await task.result({ timeout: "20s" })).toEqual({ paid: true });
  await mesh.host(Writer, {
    write: (text, { attempt }) => (attempt > 1 ? text : Promise.reject(new Error("Not yet."))),
  });
  expect(await (await mesh.submit(Writer, "write", "Hi")).result({ timeout: "20s" })).toBe("Hi");
});

test("a task outlasts its timeout, its only attempt and a drain for as long as its run does", async () => {
  const durable = { retry: { attempts: 1 } };
  const Hasty = agent("desk", {
    capabilities: { refund: { ...Desk.capabilities.refund, timeout: "500ms", durable } },
  });
  const end = gate();
  let began = 0;
  const graph = new StateGraph({ euros: z.number(), paid: z.boolean() }, { name: "refund" })
    .addNode("pay", async () => (began++, await end.opened, { paid: true }))
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
  const mesh = await meshes.join();
  const open = (contract: typeof Desk | typeof Hasty) =>
    mesh.host(contract, { refund: graphTask(mesh, graph) }, { drainTimeout: 1 });
  const first = await open(Desk);
  const tasks = await Promise.all(
    [1, 2, 3].map((euros) => mesh.submit(Hasty, "refund", { euros })),
  );
  await hostGraph(mesh, graph);
  await expect.poll(() => began).toBe(3);
  await first.drain();
  await open(Hasty);
  await sleep(1_500);
  end.open();
  for (const task of tasks) expect(await task.result()).toEqual({ paid: true });
  expect([began, await metric(mesh, "plexus_repeats_total")]).toEqual([3, 0]);
});

async function poorModels() {
  const groups = { default: { deployments: [deployment(await models.server())] } };
  return models.open({ groups, fleet: await meshes.join(), budgets: { mesh: { tokens: 1 } } });
}

test("a task whose graph a budget has refused continues when that is raised, without asking again", async () => {
  const llm = await poorModels();
  let tries = 0;
  const { mesh, answer } = await openDesk(() => llm.generate("clerk", `Letter ${++tries}`));
  const task = await mesh.submit(Desk, "refund", { euros: 50 });
  await asks(task);
  await expect(answer(task)).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  await expect(task.result()).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  await setBudget(budgetBucket(mesh), "mesh", { tokens: 1e6 });
  const retried = await mesh.tasks.deadLetters.retry(task.id);
  expect(await retried.result()).toMatchObject({ paid: true });
  expect(tries).toBe(2);
});

test("so does a graph whose task was refused", async () => {
  const [llm, mesh] = [await poorModels(), await meshes.join()];
  await mesh.host(Writer, { write: async (prompt) => (await llm.generate("writer", prompt)).text });
  const graph = new StateGraph({ text: z.string() }, { name: "letter" })
    .addNode(
      "write",
      taskNode(mesh, Writer, "write", { input: () => "Hello", output: (text) => ({ text }) }),
    )
    .addEdge(START, "write")
    .addEdge("write", END)
    .compile();
  await hostGraph(mesh, graph);
  const remote = remoteGraph(mesh, graph);
  await expect(remote.invoke({}, { thread: "a" })).rejects.toMatchObject({
    code: "BUDGET_EXCEEDED",
  });
  await setBudget(budgetBucket(mesh), "mesh", { tokens: 1e6 });
  expect(await remote.invoke(null, { thread: "a" })).toMatchObject({ status: "completed" });
});

test("a run that fails at once leaves one dead letter, which the first retry or resume ends", async () => {
  const [llm, mesh] = [await poorModels(), await meshes.join()];
  await mesh.host(Writer, { write: async (prompt) => (await llm.generate("writer", prompt)).text });
  const graph = new StateGraph({ euros: z.number(), paid: z.boolean() }, { name: "refund" })
    .addNode(
      "write",
      taskNode(mesh, Writer, "write", { input: () => "Hello", output: () => ({ paid: true }) }),
    )
    .addEdge(START, "write")
    .addEdge("write", END)
    .compile();
  await hostGraph(mesh, graph);
  await mesh.host(Desk, { refund: graphTask(mesh, graph) });
  const [one, two] = [
    await mesh.submit(Desk, "refund", { euros: 1 }),
    await mesh.submit(Desk, "refund", { euros: 2 }),
  ];
  for (const task of [one, two]) await expect(task.result()).rejects.toThrow("set mesh --tokens");
  const { deadLetters } = mesh.tasks;
  await expect((await deadLetters.retry(one.id)).result()).rejects.toThrow("Budget mesh");
  expect(await deadLetters.list()).toMatchObject([{ agent: "desk" }, { agent: "desk" }]);
  await setBudget(budgetBucket(mesh), "mesh", { tokens: 1e6 });
  expect(await (await deadLetters.retry(one.id)).result()).toMatchObject({ paid: true });
  await remoteGraph(mesh, graph).invoke(null, { thread: taskThread(two.id) });
  await expect.poll(() => two.status()).toMatchObject({ state: "completed" });
  await expect.poll(() => deadLetters.list()).toEqual([]);
});
