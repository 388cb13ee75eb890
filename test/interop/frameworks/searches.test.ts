import { BaseChatModel } from "@langchain/core/language_models/chat_models";
import { AIMessage } from "@langchain/core/messages";
import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import { ChatOpenAI } from "@langchain/openai";
import { Agent, setTracingDisabled, webSearchTool } from "@openai/agents";
import { hostAgent as hostLangGraph } from "@plexus/frameworks/langgraph";
import { hostAgent as hostOpenAi } from "@plexus/frameworks/openai-agents";
import { budgetBucket, openModels, readBudget, type Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { upTo, useMeshes } from "../../support/mesh.ts";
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

/** Reports its usage as `ChatAnthropic` of @langchain/anthropic 1.6.6 does, streamed or not. */
class SearchingClaude extends BaseChatModel {
  _llmType() {
    return "anthropic";
  }

  override getLsParams() {
    return {
      ls_provider: "anthropic",
      ls_model_name: "claude-sonnet-4-5",
      ls_model_type: "chat",
    } as const;
  }

  _generate() {
    const message = Object.assign(new AIMessage("Found."), {
      usage_metadata: { input_tokens: 1_000, output_tokens: 200, total_tokens: 1_200 },
      response_metadata: { usage: { server_tool_use: { web_search_requests: 3 } } },
    });
    return Promise.resolve({ generations: [{ text: "Found.", message }] });
  }
}

test("a budget charges the web searches of Anthropic's models in LangGraph.js", async () => {
  const mesh = await meshes.join();
  await using llm = await openModels({ fleet: mesh, groups: {}, budgets: { mesh: { usd: 5 } } });
  const chat = new SearchingClaude({});
  const graph = new StateGraph(MessagesAnnotation)
    .addNode("model", async ({ messages }) => ({ messages: [await chat.invoke(messages)] }))
    .addEdge(START, "model");
  await using news = await hostLangGraph(mesh, "news", graph.compile(), { llm });

  await news.run("Topic");

  const spent = async () => (await readBudget(budgetBucket(mesh), "mesh"))?.spent.nanoUsd;
  await expect.poll(spent).toBeCloseTo(0.036e9, -3); // $0.006 for the tokens, and $0.01 for each search
});
