import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { tool } from "@langchain/core/tools";
import {
  Annotation,
  BaseCheckpointSaver,
  MemorySaver,
  MessagesAnnotation,
  START,
  StateGraph,
  interrupt,
} from "@langchain/langgraph";
import { ToolNode, toolsCondition } from "@langchain/langgraph/prebuilt";
import { ChatOpenAI } from "@langchain/openai";
import type { MeshError } from "@plexus/core";
import { hostAgent } from "@plexus/frameworks/langgraph";
import { budgetBucket, openModels, readBudget } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { spawnNode, startModelServer, type ModelServer } from "@plexus/testing";
import { langGraphJournal, langGraphSaver } from "@plexus/workflow/langgraph";
import { diffLines } from "diff";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { resultsIn, steps } from "./steps.ts";

/* Real graphs with LangChain's own client for OpenAI. */

const meshes = useMeshes();
let server: ModelServer;
let ran: string[];

beforeEach(async () => {
  server = await startModelServer();
  ran = [];
  for (const name of [
    "LANGSMITH_TRACING",
    "LANGSMITH_TRACING_V2",
    "LANGCHAIN_TRACING",
    "LANGCHAIN_TRACING_V2",
  ])
    vi.stubEnv(name, undefined);
  vi.spyOn(console, "error").mockReturnValue(); // LangChain prints what a callback throws
});
afterEach(async () => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  await server[Symbol.asyncDispose]();
});

const code = (expected: string) => expect.objectContaining({ code: expected });
const REFUND = [[{ name: "refund", id: "c1", input: {} }]];
const chat = () =>
  new ChatOpenAI({
    model: "gpt-4.1-mini",
    apiKey: "none",
    maxRetries: 0,
    configuration: { baseURL: server.url },
  });

function clerk(work: () => unknown, options: { interruptBefore?: "tools"[] } = {}) {
  const tools = [tool(work, { name: "refund", schema: z.object({}) })];
  const model = chat().bindTools(tools);
  return new StateGraph(MessagesAnnotation)
    .addNode("model", async ({ messages }) => ({ messages: [await model.invoke(messages)] }))
    .addNode("tools", new ToolNode(tools))
    .addEdge(START, "model")
    .addConditionalEdges("model", toolsCondition)
    .addEdge("tools", "model")
    .compile(options);
}

async function answer(mesh: Mesh, value: unknown): Promise<unknown> {
  const open = async () => (await mesh.questions.list({ state: "open" })).questions;
  await expect.poll(open, { timeout: 30_000, interval: 300 }).toHaveLength(1);
  const [question] = await open();
  await mesh.questions.answer(question!.id, value);
  return question;
}

test("the page's program differs in five lines, survives kill -9 during the third model call with four requests and each tool once, and stops at a budget of 10 tokens", async () => {
  const page = readFileSync(
    join(import.meta.dirname, "../../../docs/workflow/langgraph.md"),
    "utf8",
  );
  const block = page.split(/```(?:ts\n)?/).find((text) => text.includes("// was: "))!;
  const hosted = block.replaceAll(" // new", "").replace(/\/\/ was: .*\n/, "");
  const plain = block.replaceAll(/.* \/\/ new\n/g, "").replace(/\/\/ was: (.*\n).*\n/, "$1");
  const lines = (kind: "added" | "removed") =>
    diffLines(plain, hosted).reduce((sum, one) => sum + (one[kind] ? one.count : 0), 0);
  expect([lines("added"), lines("removed"), /plexus|mesh/.test(plain)]).toEqual([5, 1, false]);

  const env = {
    PLEXUS_SERVERS: meshes.broker.url,
    PLEXUS_MESH: meshes.name,
    PLEXUS_LOG_LEVEL: "silent",
    OPENAI_BASE_URL: server.url,
    OPENAI_API_KEY: "none",
  };
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  // The NATS client prints error objects of its own, also for the closed connections of other tests in this process.
  vi.spyOn(console, "log").mockImplementation((line: unknown) => {
    if (typeof line === "string") ran.push(line);
  });
  const folder = mkdtempSync(join(import.meta.dirname, "..", "..", ".page-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = (name: string, text: string) => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const script = ["lookup", "refund"].map((name) => [{ name, id: name, input: { order: "D4" } }]);
  const printed = ["D4 is lost", "D4 is refunded", "Done."];
  let stalls = true;
  server.always((request) =>
    stalls && resultsIn(request).length === 2 ? { kind: "stall" } : steps(request, script, "Done."),
  );

  const poor = file("poor.ts", hosted.replace('key: "D4"', "budget: { tokens: 10 }"));
  await expect(import(poor)).rejects.toThrow(code("BUDGET_EXCEEDED"));
  expect([server.calls, ran]).toEqual([[], []]);

  const program = file("hosted.ts", hosted);
  await using host = spawnNode(program, { env });
  const before = Array.fromAsync(host.lines());
  await expect.poll(() => server.calls.length, { timeout: 120_000, interval: 100 }).toBe(3);
  process.kill(host.pid, "SIGKILL");
  await host.exited;
  stalls = false;
  await import(program);
  expect([server.calls.length, [...(await before), ...ran.splice(0)]]).toEqual([4, printed]);

  await import(file("plain.ts", plain));
  expect([server.calls.length, ran]).toEqual([7, printed]);
}, 240_000);

test("interrupts wait in the inbox across a deploy, states travel, and a finished run leaves no checkpoint", async () => {
  const State = Annotation.Root({ topic: Annotation<string>, verdict: Annotation<string> });
  const own = new MemorySaver();
  const graph = new StateGraph(State)
    .addNode("draft", ({ topic }) => (ran.push(topic), {}))
    .addNode("review", () => ({ verdict: `${interrupt("Good?")} ${interrupt("Sure?")}` }))
    .addEdge(START, "draft")
    .addEdge("draft", "review")
    .compile({ checkpointer: own });
  const schemas = {
    input: z.object({ topic: z.string() }),
    output: z.object({ verdict: z.string() }),
  };
  const mesh = await meshes.join();
  const first = await hostAgent(await meshes.join(), "writer", graph, schemas);
  const task = await mesh.submit(first.contract, "run", { topic: "cats" });
  expect(JSON.stringify(await answer(mesh, false))).toContain("Good?");
  await first[Symbol.asyncDispose]();
  await using _ = await hostAgent(mesh, "writer", graph, schemas);
  expect(JSON.stringify(await answer(mesh, "quite"))).toContain("Sure?");

  expect(await task.result()).toEqual({ verdict: "false quite" });
  expect(ran).toEqual(["cats"]);
  expect(graph.checkpointer).toBe(own);
  const saver = langGraphSaver(mesh, langGraphJournal("writer"), BaseCheckpointSaver);
  expect(await Array.fromAsync(saver.list({}))).toEqual([]);
});

test("a breakpoint asks for approval, and a streamed answer is told and charged", async () => {
  const usage = { inputTokens: 100, outputTokens: 7 };
  server.always((request) => ({ ...steps(request, REFUND, "It is refunded."), usage }));
  const mesh = await meshes.join();
  const budgets = { agent: { tokens: 100_000 } };
  await using llm = await openModels({ fleet: mesh, groups: {}, budgets });
  const told: string[] = [];
  const graph = clerk(() => (ran.push("refund"), "done"), { interruptBefore: ["tools"] });
  const onText = (text: string) => void told.push(text);
  await using hosted = await hostAgent(mesh, "clerk", graph, { llm, onText });

  const refused = hosted.run("Refund.").catch((error: unknown) => error);
  await answer(mesh, { approved: false, reason: "Too late" });
  expect(await refused).toMatchObject({ message: expect.stringContaining("Too late") });
  const allowed = hosted.run("Refund.");
  expect(JSON.stringify(await answer(mesh, true))).toContain("refund");

  expect(await allowed).toBe("It is refunded.");
  expect([told.join(""), ran, server.calls.length]).toEqual(["It is refunded.", ["refund"], 3]);
  await llm[Symbol.asyncDispose]();
  expect((await readBudget(budgetBucket(mesh), "agent:clerk"))?.spent.tokens).toBe(321);
});

test("a spent budget ends the run although a tool catches the refusal", async () => {
  const usage = { inputTokens: 50_000, outputTokens: 1 };
  server.always((request) => ({ ...steps(request, REFUND, "Done."), usage }));
  const graph = clerk(() => chat().invoke("Help me.").then(String, String));
  await using hosted = await hostAgent(await meshes.join(), "clerk", graph);

  await expect(hosted.run("Refund.", { budget: { tokens: 20_000 } })).rejects.toThrow(
    code("BUDGET_EXCEEDED"),
  );
  expect(server.calls).toHaveLength(1);
});

test("a failed node is tried again behind the steps before it, and the model layer hears of the failure once", async () => {
  let failures = 1;
  server.always((request) =>
    ran.length > 0 && failures-- > 0
      ? { kind: "status", status: 500 }
      : steps(request, REFUND, "Done."),
  );
  const graph = clerk(() => (ran.push("refund"), "done"));
  const mesh = await meshes.join();
  const heard: MeshError[] = [];
  const onFailedAttempt = (error: MeshError) => void heard.push(error);
  await using llm = await openModels({ fleet: mesh, groups: {}, onFailedAttempt });
  const retry = { attempts: 2, first: 1, max: 1 };
  await using hosted = await hostAgent(mesh, "clerk", graph, { llm, retry });

  expect([await hosted.run("Refund."), ran, server.calls.length]).toEqual(["Done.", ["refund"], 3]);
  expect(heard).toMatchObject([{ details: { status: 500 } }]);
});

test("a node that throws once is tried again by default", async () => {
  let runs = 0;
  const graph = new StateGraph(Annotation.Root({ messages: Annotation<unknown> }))
    .addNode("fetch", () => {
      if (++runs === 1) throw new Error("The database is away.");
      return { messages: [{ type: "ai", content: "Done." }] };
    })
    .addEdge(START, "fetch")
    .compile();
  await using hosted = await hostAgent(await meshes.join(), "clerk", graph);
  expect([await hosted.run("Go."), runs]).toEqual(["Done.", 2]);
});

test("a stream that a node leaves gives its place back, and a graph without messages needs an output", async () => {
  const graph = new StateGraph(Annotation.Root({ messages: Annotation<unknown> }))
    .addNode("peek", async () => {
      for await (const _ of await chat().stream("Hello")) break;
      return {};
    })
    .addNode("ask", async () => ({ messages: (await chat().invoke("Hello")).text }))
    .addEdge(START, "peek")
    .addEdge("peek", "ask")
    .compile();
  const options = { limits: { concurrency: 1 } };
  await using hosted = await hostAgent(await meshes.join(), "clerk", graph, options);

  await expect(hosted.run("Hello")).rejects.toThrow(/as output/);
  expect(server.calls).toHaveLength(2);
});
