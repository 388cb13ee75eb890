import { agent, role, currentWork } from "@plexus/core";
import { explain, type Explanation } from "@plexus/gateway/why";
import { openModels } from "@plexus/llm";
import { connect, type ConnectOptions } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterAll, expect, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { silent } from "../../support/mesh.ts";
import { deployment } from "../../support/models.ts";
import { startSecured } from "../../support/secured.ts";
import { Shop, openShop, refund } from "./shop.ts";

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());
const join = (mesh: string, options: ConnectOptions = {}) =>
  connect({ servers: broker.url, mesh, log: silent, http: false, ...options });
const cli = (...args: string[]) => plexus([...args, "--server", broker.url, "--mesh", "cli"]);
const job = { input: z.string(), output: z.string(), durable: { retry: { attempts: 1 } } };
const Clerk = agent("clerk", { capabilities: { plan: job, pay: job } });
const said = ({ parts }: Explanation, wanted: string) =>
  parts.find(({ part }) => part === wanted)?.facts.map(({ text }) => text);

test("without a trace, a task tells its cause, its reasons, who approved, and what is not on record", async () => {
  await using mesh = await join("plain");
  await mesh.host(Clerk, {
    plan: async (input) => (await mesh.submit(Clerk, "pay", input, { key: "bill 7" })).result(),
    async pay(_, context) {
      await context.effect("why", () => "It is overdue.");
      await context.effect(["why", 2], () => ["It is small."]);
      await mesh.questions.ask("Pay it?", { schema: z.boolean() });
      return context.traceId;
    },
  });
  const plan = await mesh.submit(Clerk, "plan", "7");
  const question = await vi.waitUntil(
    async () => (await mesh.questions.list()).questions[0],
    20_000,
  );
  const waiting = await explain(mesh, "bill 7");
  expect(waiting.parts.find(({ part }) => part === "inputs")?.facts[0]?.value).toBe("7");
  await mesh.questions.answer(question.id, true, { by: "ada" });
  const trace = await plan.result();
  const done = await explain(mesh, waiting.task!.slice(-8));
  expect(said(done, "reasons")).toEqual(["It is overdue.", "It is small."]);
  expect(said(done, "approvals")).toEqual(["ada approved it. The question: Pay it?"]);
  expect(done.parts.find(({ part }) => part === "causes")?.facts[0]?.why).toBe(plan.id);
  expect(done.missing.join("\n")).toMatch(new RegExp(`not sampled.*${trace}[^]*Its input`));
  await expect(explain(mesh, "bill *")).rejects.toMatchObject({ code: "NO_TASK" });
});

test("without a trace, a task shows its own votes and the model calls of the agents that it has asked", async () => {
  await using mesh = await join("votes");
  await using server = await startModelServer();
  const groups = { default: { deployments: [deployment(server)] } };
  const models = await openModels({ fleet: mesh, groups, calls: { content: true } });
  await mesh.host(Clerk, {
    async plan(input) {
      const why = await mesh.get(Clerk).pay(input);
      const voters = { ann: () => ({ answer: "yes", why }), bob: () => null };
      return (await mesh.decide(input, { voters, early: false })).id;
    },
    pay: async (input) => (await models.generate("clerk", input)).text,
  });
  for (const key of ["first", "second"]) {
    server.next({ kind: "reply", text: `The ${key} is due.` });
    await (await mesh.submit(Clerk, "plan", "Pay?", { key })).result();
  }
  await models[Symbol.asyncDispose]();
  const told = await explain(mesh, "first");
  expect(said(told, "models")).toEqual(["Model main answered: The first is due."]);
  expect(said(told, "votes")).toEqual([
    'The vote on "Pay?" came out "yes", by the rule "majority".',
    'ann voted "yes": The first is due.',
    "bob abstained.",
  ]);
});

test("a failed task shows its input and error, until its person is forgotten", async () => {
  await using mesh = await join("failed");
  const Care = agent("care", { forgettable: true, capabilities: Clerk.capabilities });
  await mesh.host(Care, {
    plan: () => "",
    async pay(input, context) {
      throw new Error(await context.effect("why", () => input));
    },
  });
  const task = await mesh.submit(Care, "pay", "measles", { about: "ada" });
  await expect(task.result()).rejects.toThrow("measles");
  const known = await explain(mesh, task.id);
  expect([said(known, "reasons"), said(known, "outcome")]).toEqual([
    ["measles"],
    ["It failed, AGENT_FAILED: Error: measles"],
  ]);
  await mesh.forget("ada");
  expect(JSON.stringify(await explain(mesh, task.id))).not.toContain("measles");
});

test("a thread stands for its last run, and a run's id for that run", async () => {
  await using mesh = await join("runs");
  await hostGraph(mesh, refund);
  const runs = remoteGraph(mesh, refund);
  const { run } = await runs.invoke({ amount: 5 }, { thread: "t" });
  await runs.invoke(new Command({ resume: false }), { thread: "t" });
  await runs.invoke({ amount: 6 }, { thread: "t" });
  expect(said(await explain(mesh, "t"), "approvals")).toEqual([
    "It waits for a person's answer. The question: Refund 6?",
  ]);
  const first = await explain(mesh, run);
  expect(first.state).toBe("completed");
  expect(said(first, "approvals")).toEqual([
    expect.stringContaining("refused it. The question: Refund 5?"),
  ]);
});

test("a run's steps are its effects, and not the records of its sends", async () => {
  await using mesh = await join("sends");
  await mesh.host(Clerk, { plan: (input) => input, pay: (input) => input });
  const graph = new StateGraph({ bill: z.string() }, { name: "billing" })
    .addNode("pay", async ({ bill }, context) => {
      await context.effect("check", () => true);
      await (await mesh.submit(Clerk, "pay", bill)).result();
      return { bill: context.interrupt("Next?", z.string()) };
    })
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
  await hostGraph(mesh, graph);
  await remoteGraph(mesh, graph).invoke({ bill: "7" }, { thread: "t" });
  const steps = said(await explain(mesh, "t"), "steps")!;
  expect(steps.filter((text) => text.startsWith("It recorded"))).toEqual(['It recorded "check".']);
});

test("a task's effects include those whose names only 0.9.0 allows", async () => {
  await using mesh = await join("names");
  await mesh.host(Clerk, {
    plan: (input) => input,
    async pay(input) {
      for (const name of ["@ada", "#7", "#reserved mail", "#follow-up log"])
        await currentWork().execution!.records.keepFirst(name, true);
      return input;
    },
  });
  const task = await mesh.submit(Clerk, "pay", "7");
  await task.result();
  const effects = await mesh.tasks.effects(task.id, "clerk");
  expect(effects.map(({ name }) => name)).toEqual(["@ada", "#7"]);
});

test("an expiry is no approval, and a withdrawal names its person", async () => {
  await using mesh = await join("ended");
  await hostGraph(mesh, refund);
  const ask = async (thread: string) => {
    await remoteGraph(mesh, refund).invoke({ amount: 5 }, { thread });
    return (await mesh.questions.list({ thread })).questions[0]!.id;
  };
  await mesh.questions.expire(await ask("a"), { otherwise: true, by: "zed" });
  await mesh.questions.withdraw(await ask("b"), { by: "ada" });
  expect(said(await explain(mesh, "a"), "approvals")).toEqual([
    "zed made a question expire, so true was taken. The question: Refund 5?",
  ]);
  expect(said(await explain(mesh, "b"), "approvals")).toEqual([
    "ada withdrew a question. The question: Refund 5?",
  ]);
});

test("a role gets what it may read, and is told the rest", async () => {
  const roles = [
    role("clerk", { hosts: [Clerk] }),
    role("reader", { reads: [Clerk] }),
    role("caller", { calls: [Clerk] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const host = await secured.join("clerk", "clerk");
  await host.host(Clerk, {
    plan: () => "",
    pay: (_, context) => context.effect(["pay"], () => "paid"),
  });
  const task = await host.submit(Clerk, "pay", "");
  await task.result();
  const told = await explain(await secured.join("reader", "reader"), task.id);
  expect(said(told, "outcome")?.[0]).toContain("paid");
  expect(told.missing.join("\n")).toContain('operates: ["traces"]');
  expect(told.missing.join("\n")).toMatch(/only hosts may.*hosts: \[clerk]/);
  const caller = await secured.join("caller", "caller");
  await expect(explain(caller, "x")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await expect(caller.questions.get("x")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  expect(await caller.questions.list()).toMatchObject({ denied: true });
});

test("plexus why and plexus trace print a task with its run, models and calls", async () => {
  await using mesh = await join("cli", { traces: { content: true } });
  await using _ = await openShop(mesh);
  const id = await mesh.get(Shop).order({ item: "teapot" });
  await mesh.traces.flush();
  const [why, trace, none] = [
    await cli("why", id),
    await cli("trace", id),
    await cli("trace", "x"),
  ];
  expect(why.stdout).toMatch(
    /asked for the tool count[^]*answered: Seven are left[^]*the call shop.order[^]*the command stock.count/,
  );
  expect(why.stdout).not.toContain("\u001b");
  expect(trace.stdout).toMatch(/chat small .* tokens/);
  expect(none).toMatchObject({ code: 3, stderr: expect.stringContaining("PLEXUS_TRACES=1") });
});
