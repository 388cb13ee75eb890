import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { assistant, conversation, serve } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { Command, END, START, Send, hostGraph, remoteGraph } from "@plexus/workflow";
import { z } from "zod";
import { counters, events, forwarded, type Job, newGraph, oneNode, task } from "./hosts.ts";
import { inTurn, models, range, sideBySide, until, words } from "./parts.ts";
import type { WorkloadName } from "./sizes.ts";

/** Prepares a mesh for the size `n`, and returns the job to measure. */
type Workload = (mesh: Mesh, n: number, servers: string) => Promise<Job>;

const CLI = join(import.meta.dirname, "../../../dist/lib/plexus.js");
const thread = "one";
/** Without summaries, the prompts themselves grow with the square. */
const summary = { maxTokens: 4_000 };

const steps = (n: number, context: Pick<TaskContext, "effect">) =>
  inTurn(n, (i) => context.effect(["step", i], () => words(200)));
const open = async (mesh: Mesh, limit: number) =>
  (await mesh.questions.list({ state: "open", limit })).questions;
const approve = (mesh: Mesh, { id }: { id: string }) =>
  mesh.questions.answer(id, true, { by: "ada" });
const approveNext = async (mesh: Mesh) =>
  approve(mesh, await until(async () => (await open(mesh, 1))[0]));
const prompt = (i: number) => ({
  model: "default",
  messages: [{ role: "user", content: `Write draft ${i}.` }],
});

export const WORKLOADS: Record<WorkloadName, Workload> = {
  "task-effects": (mesh, n) => task(mesh, (_, context) => steps(n, context)),

  "event-effects": (mesh, n) => events(mesh, 1, (context) => steps(n, context)),

  // Every twentieth step fails once, so the task starts again from its first line.
  "task-retries"(mesh, n) {
    const failed = new Set<number>();
    const step = (i: number): string => {
      if (i % 20 !== 19 || failed.has(i)) return words(1_000);
      failed.add(i);
      throw new Error("Please try again.");
    };
    const run = (_: string, context: TaskContext) =>
      inTurn(n, (i) => context.effect(["step", i], () => step(i)));
    return task(mesh, run, { attempts: n });
  },

  async "tool-loop"(mesh, n) {
    const llm = await models(mesh, n);
    const look = tool("look", {
      description: "Reads a page",
      input: z.object({ page: z.number() }),
      run: () => words(1_000),
    });
    return task(mesh, async (_, effects) => {
      const options = { effects, key: ["read"], maxSteps: n + 1, summary } as const;
      await llm.run("default", { prompt: "Read on.", tools: [look] }, options);
    });
  },

  async conversation(mesh, n) {
    const support = assistant("support", { summary });
    const chat = conversation(mesh, support, thread, { user: "ada" });
    await serve(mesh, support, { llm: await models(mesh) });
    return () => inTurn(n, () => chat.send(words(100)).result);
  },

  async "graph-steps"(mesh, n) {
    const graph = newGraph()
      .addNode("work", ({ i }) => ({ i: i + 1, notes: [words(500)] }))
      .addEdge(START, "work")
      .addConditionalEdges("work", ({ i }) => (i < n ? "work" : END), ["work", END])
      .compile();
    await hostGraph(mesh, graph);
    const job = remoteGraph(mesh, graph);
    return () => job.invoke({ i: 1 }, { thread });
  },

  async "node-sleeps"(mesh, n) {
    const job = await oneNode(mesh, (_, context) =>
      inTurn(n, async (i) => {
        await context.effect(["poll", i], () => words(1_000));
        context.sleep("2ms", { key: ["pause", i] });
      }),
    );
    return () => job.invoke({}, { thread });
  },

  async "node-questions"(mesh, n) {
    const job = await oneNode(mesh, (_, context) =>
      inTurn(n, async (i) => {
        await context.effect(["draft", i], () => words(1_000));
        context.interrupt(`Send ${i}?`, z.boolean(), { key: ["send", i] });
      }),
    );
    return async () => {
      await job.invoke({}, { thread });
      await inTurn(n, () => job.invoke(new Command({ resume: true }), { thread }));
    };
  },

  // One run asks about each of its items at the same time, and staff answer one by one.
  async "fan-out-approvals"(mesh, n) {
    const graph = newGraph()
      .addNode(
        "work",
        ({ i }, context) => void context.interrupt(`Send ${i}?`, z.boolean(), { key: ["send"] }),
        { input: z.object({ i: z.number() }) },
      )
      .addConditionalEdges(START, () => range(n).map((i) => new Send("work", { i })), ["work"])
      .addEdge("work", END)
      .compile();
    await hostGraph(mesh, graph);
    const job = remoteGraph(mesh, graph);
    return async () => {
      await job.invoke({}, { thread });
      for (const question of await open(mesh, n)) await approve(mesh, question);
    };
  },

  // One thread has many runs, each with one approval in the inbox.
  async "thread-approvals"(mesh, n) {
    const job = await oneNode(mesh, async (i, context) => {
      context.interrupt(`Send ${i}?`, z.boolean(), { key: ["send"] });
      return { notes: [words(1_000)] };
    });
    return () => inTurn(n, (i) => job.invoke({ i }, { thread }).then(() => approveNext(mesh)));
  },

  // Each event leaves a question in the inbox.
  "open-questions": (mesh, n) =>
    events(mesh, n, ({ id }) => mesh.questions.post(words(500), { key: id, schema: z.boolean() })),

  "forward-calls": (mesh, n) =>
    forwarded(mesh, (post) => inTurn(n, (i) => post("/v1/chat/completions", prompt(i)))),

  async "forward-questions"(mesh, n) {
    const job = await forwarded(mesh, (post) =>
      inTurn(n, async (i) => {
        await post("/v1/chat/completions", prompt(i));
        await post("/questions", { key: ["send", i], question: `Send ${i}?` });
      }),
    );
    return () => Promise.all([job(), inTurn(n, () => approveNext(mesh))]);
  },

  // What an operator types while so many events are dead letters.
  async commands(mesh, n, servers) {
    const failAll = await events(mesh, n, () => Promise.reject(new Error("A bug.")));
    await failAll();
    await until(async () => (await mesh.tasks.deadLetters.list({ limit: n })).length === n);
    return async () => {
      for (const line of ["dlq ls", "task ls", "inbox ls", "topic lag", "why tickets.k7"])
        await promisify(execFile)(process.execPath, [CLI, ...line.split(" "), "--server", servers]);
    };
  },

  async "entity-keys"(mesh, n) {
    const add = await counters(mesh);
    return () => sideBySide(n, (i) => add(`k${i}`, "first"));
  },

  async "entity-events"(mesh, n) {
    const add = await counters(mesh);
    return () => inTurn(n, (i) => add("one", `c${i}`));
  },

  async "payload-kB"(mesh, n) {
    const job = await task(mesh, (text, context) => context.effect(["copy"], () => text), {
      input: words(n * 1_000),
    });
    return () => inTurn(5, job);
  },
};
