import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import { ChatOpenAI } from "@langchain/openai";
import { Agent, setTracingDisabled, webSearchTool } from "@openai/agents";
import { hostAgent as hostLangGraph } from "@plexus/frameworks/langgraph";
import { hostAgent as hostOpenAi } from "@plexus/frameworks/openai-agents";
import { budgetBucket, openModels, readBudget, type Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { upTo, useMeshes } from "../support/mesh.ts";
import { runnerAt } from "./kinds.ts";

setTracingDisabled(true);
const meshes = useMeshes();
const model = "gpt-4.1";
const content = [{ type: "output_text", text: "Found.", annotations: [] }];
const body = {
  id: "r",
  object: "response",
  status: "completed",
  model,
  output: [
    { type: "web_search_call", id: "w", status: "completed", action: { type: "search" } },
    { type: "message", id: "m", role: "assistant", status: "completed", content },
  ],
  usage: { input_tokens: 24_600, output_tokens: 100, total_tokens: 24_700 },
};
/** The list price of that answer: $0.05 for its tokens, and $0.01 for its search. */
const ANSWER_USD = 0.06;

function openAi(mesh: Mesh, url: string, llm: Models) {
  const modelSettings = { maxTokens: 200 };
  const agent = new Agent({ name: "news", model, modelSettings, tools: [webSearchTool()] });
  return hostOpenAi(mesh, "news", agent, { llm, runner: runnerAt(url) });
}

function langGraph(mesh: Mesh, baseURL: string, llm: Models) {
  const chat = new ChatOpenAI({
    model,
    apiKey: "none",
    maxTokens: 200,
    configuration: { baseURL },
  });
  const searching = chat.bindTools([{ type: "web_search" }]);
  const graph = new StateGraph(MessagesAnnotation)
    .addNode("model", async ({ messages }) => ({ messages: [await searching.invoke(messages)] }))
    .addEdge(START, "model");
  return hostLangGraph(mesh, "news", graph.compile(), { llm });
}

test.each([
  ["OpenAI's SDK", openAi],
  ["LangGraph.js", langGraph],
])("a budget reserves and charges the web searches of %s", async (_, host) => {
  await using server = await startModelServer();
  server.always({ kind: "exact", body });
  const mesh = await meshes.join();
  await using llm = await openModels({ fleet: mesh, groups: {}, budgets: { mesh: { usd: 0.4 } } });
  await using news = await host(mesh, server.url, llm);

  await Promise.allSettled(upTo(12).map((n) => news.run(`Topic ${n}`)));

  expect(server.count).toBeGreaterThan(1);
  expect(server.count * ANSWER_USD).toBeLessThanOrEqual(0.4);
  const spent = async () => (await readBudget(budgetBucket(mesh), "mesh"))?.spent.nanoUsd;
  await expect.poll(spent).toBeCloseTo(server.count * ANSWER_USD * 1e9, -3);
});
