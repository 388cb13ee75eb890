// Today's clients as they come, given only an address and a key.
import { createAnthropic } from "@ai-sdk/anthropic";
import { createOpenAI } from "@ai-sdk/openai";
import Anthropic from "@anthropic-ai/sdk";
import { HumanMessage, ToolMessage, type BaseMessage } from "@langchain/core/messages";
import { ChatOpenAI, OpenAIEmbeddings } from "@langchain/openai";
import * as agents from "@openai/agents";
import { startModelServer, type ModelServer } from "@plexus/testing";
import * as ai from "ai";
import OpenAI from "openai";
import { afterEach, beforeEach, expect, test } from "vitest";
import { z } from "zod";
import { startEmbeddings } from "../../../../test/support/embeddings.ts";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";

agents.setTracingDisabled(true);
globalThis.AI_SDK_LOG_WARNINGS = false; // that it does not know the model

const t = useGateways();
let stub: ModelServer;
beforeEach(async () => void (stub = await startModelServer()));
afterEach(() => stub[Symbol.asyncDispose]());

interface Access {
  readonly url: string;
  readonly baseURL: string;
  readonly apiKey: string;
}

async function start(embeddings = stub.url): Promise<Access> {
  const { key, entry } = testKey("ada", { models: ["*"] });
  const claude = { provider: "anthropic", model: "claude-haiku-4-5", apiKey: "company" } as const;
  const groups = {
    fast: { deployments: [{ ...claude, baseUrl: stub.url }] },
    embedding: { deployments: [{ model: "e", baseUrl: embeddings }] },
  };
  const { url } = await t.gateway({ models: { groups }, callers: { keys: [entry] } });
  return { url, baseURL: `${url}/v1`, apiKey: key };
}

const model = "fast";
const [name, description] = ["weather", "Of a city"];
const input = z.object({ city: z.string() });
const weather = (asked: unknown) => `rain in ${input.parse(asked).city}`;

/** Begins a conversation. What it returns says one thing, runs the tools, and gives the last text. */
type Client = (access: Access, stream: boolean) => (text: string) => Promise<string>;

function aiSdk(modelAt: (access: Access) => ai.LanguageModel): Client {
  return (access, stream) => {
    const messages: ai.ModelMessage[] = [];
    const tools = { weather: ai.tool({ description, inputSchema: input, execute: weather }) };
    return async (content) => {
      messages.push({ role: "user", content });
      const ask = { model: modelAt(access), messages, tools, stopWhen: ai.stepCountIs(3) };
      const result = stream ? ai.streamText(ask) : await ai.generateText(ask);
      messages.push(...(await result.responseMessages));
      return result.text;
    };
  };
}

function agentsSdk(options = {}): Client {
  return ({ baseURL, apiKey }, stream) => {
    const modelProvider = new agents.OpenAIProvider({ baseURL, apiKey, ...options });
    const runner = new agents.Runner({ modelProvider, tracingDisabled: true });
    const tools = [agents.tool({ name, description, parameters: input, execute: weather })];
    const agent = new agents.Agent({ name: "forecaster", model, tools });
    let history: agents.AgentInputItem[] = [];
    return async (text) => {
      const items = [...history, agents.user(text)];
      const result = await (stream
        ? runner.run(agent, items, { stream })
        : runner.run(agent, items));
      if ("completed" in result) await result.completed;
      history = result.history;
      return result.finalOutput!;
    };
  };
}

const anthropicSdk: Client = ({ url, apiKey }, stream) => {
  const client = new Anthropic({ baseURL: url, apiKey });
  const messages: Anthropic.MessageParam[] = [];
  const tools = [
    { name, description, input_schema: { ...z.toJSONSchema(input), type: "object" as const } },
  ];
  const say = async (said: Anthropic.MessageParam["content"]): Promise<string> => {
    messages.push({ role: "user", content: said });
    const ask = { model, max_tokens: 500, messages, tools };
    const { content } = await (stream
      ? client.messages.stream(ask).finalMessage()
      : client.messages.create(ask));
    messages.push({ role: "assistant", content });
    const results = content
      .filter((one) => one.type === "tool_use")
      .map((one) => ({
        type: "tool_result" as const,
        tool_use_id: one.id,
        content: weather(one.input),
      }));
    return results.length > 0 ? say(results) : (content[0] as Anthropic.TextBlock).text;
  };
  return say;
};

function langChain(options = {}): Client {
  return ({ baseURL, apiKey }, stream) => {
    const chat = new ChatOpenAI({ model, apiKey, configuration: { baseURL }, ...options });
    const bound = chat.bindTools([{ name, description, schema: input }]);
    const messages: BaseMessage[] = [];
    const say = async (...said: BaseMessage[]): Promise<string> => {
      messages.push(...said);
      const answer = stream
        ? (await Array.fromAsync(await bound.stream(messages))).reduce((all, one) =>
            all.concat(one),
          )
        : await bound.invoke(messages);
      messages.push(answer);
      const results = (answer.tool_calls ?? []).map(
        ({ id, args }) => new ToolMessage(weather(args), id!),
      );
      return results.length > 0 ? say(...results) : answer.text;
    };
    return (text) => say(new HumanMessage(text));
  };
}

// The last column: when the client hands a model's reasoning back.
const CLIENTS: [string, Client, "always" | "unless streamed" | "never"][] = [
  [
    "ai with @ai-sdk/openai",
    aiSdk(({ baseURL, apiKey }) => createOpenAI({ baseURL, apiKey })(model)),
    "always",
  ],
  [
    "ai with @ai-sdk/anthropic",
    aiSdk(({ baseURL, apiKey }) => createAnthropic({ baseURL, apiKey })(model)),
    "always",
  ],
  ["@openai/agents", agentsSdk(), "always"],
  ["@openai/agents by chat completions", agentsSdk({ useResponses: false }), "unless streamed"],
  ["@anthropic-ai/sdk", anthropicSdk, "always"],
  ["@langchain/openai", langChain(), "never"],
  ["@langchain/openai by the Responses API", langChain({ useResponsesApi: true }), "always"],
];

const calling = (text: string, ...cities: string[]) => ({
  kind: "reply" as const,
  text,
  reasoning: `Think of ${cities[0]}`,
  toolCalls: cities.map((city) => ({ id: `call_${city}`, name, input: { city } })),
});
const text = (said: string) => ({ type: "text", text: said });
const signature = expect.stringMatching(/^signed-/);
const use = (city: string) => ({ type: "tool_use", id: `call_${city}`, name, input: { city } });
const result = (city: string) => ({ tool_use_id: `call_${city}`, content: `rain in ${city}` });

test.each(CLIENTS)(
  "%s holds two turns with tools, streamed and not",
  async (_, client, reasons) => {
    const access = await start();
    for (const stream of [false, true]) {
      const isKept = reasons === "always" || (reasons === "unless streamed" && !stream);
      const thought = (city: string) =>
        isKept ? [{ thinking: `Think of ${city}`, signature }] : [];
      const before = stub.count;
      stub.next(
        calling("I will look.", "Oslo", "Rome"),
        { kind: "reply", text: "It rains in both, ærlig talt." },
        calling("", "Bern"),
        { kind: "reply", text: "There, too." },
      );
      const say = client(access, stream);
      expect(await say("Oslo and Rome?")).toBe("It rains in both, ærlig talt.");
      expect(await say("And Bern?")).toBe("There, too.");
      expect(stub.count - before).toBe(4);
      expect(stub.calls.at(-1)).toMatchObject({
        key: "company",
        body: {
          tools: [{ name, description, input_schema: { required: ["city"] } }],
          messages: [
            { role: "user", content: [text("Oslo and Rome?")] },
            {
              role: "assistant",
              content: [...thought("Oslo"), text("I will look."), use("Oslo"), use("Rome")],
            },
            { role: "user", content: [result("Oslo"), result("Rome")] },
            { role: "assistant", content: [text("It rains in both, ærlig talt.")] },
            { role: "user", content: [text("And Bern?")] },
            { role: "assistant", content: [...thought("Bern"), use("Bern")] },
            { role: "user", content: [result("Bern")] },
          ],
        },
      });
    }
  },
);

test("keys that clients add to a history are ignored on every route", async () => {
  const { baseURL, apiKey } = await start();
  const client = new OpenAI({ baseURL, apiKey });
  const extra = { annotations: [], parsed: null, providerData: { a: 1 } };
  const asked = { role: "user", content: [text("Hello")] };
  const history = [
    asked,
    { role: "assistant", content: [{ ...text("Hi"), ...extra }], ...extra },
    asked,
  ];
  await client.post("/chat/completions", { body: { model, messages: history } });
  await client.post("/responses", { body: { model, input: history } });
  await client.post("/messages", { body: { model, messages: history, max_tokens: 9 } });
  const plain = [asked, { role: "assistant", content: [text("Hi")] }, asked];
  expect(stub.calls.map(({ body }) => body["messages"])).toMatchObject([plain, plain, plain]);
});

test("the AI SDK gets objects, and the errors of a stream, by both of its providers", async () => {
  const { baseURL, apiKey } = await start();
  for (const create of [createOpenAI, createAnthropic]) {
    const provider: (id: string) => ai.LanguageModel = create({ baseURL, apiKey });
    const ask = { model: provider(model), prompt: "Where?", maxRetries: 0 };
    const json = { city: "Oslo" };
    stub.next(({ tools: [forced] }) =>
      forced
        ? { kind: "reply", toolCalls: [{ name: forced, input: json }] }
        : { kind: "reply", json },
    );
    const { output } = await ai.generateText({
      ...ask,
      output: ai.Output.object({ schema: input }),
    });
    expect(output).toEqual(json);
    stub.next({ kind: "streamError", afterChunks: 4 });
    const errors: unknown[] = [];
    await ai
      .streamText({ ...ask, onError: ({ error }) => void errors.push(error) })
      .consumeStream();
    expect(errors[0]).toMatchObject({ message: expect.stringContaining("provider has failed") });
  }
});

test("openai, ai and LangChain get the same vectors, in the order of their texts", async () => {
  const provider = await startEmbeddings(6);
  const { baseURL, apiKey } = await start(provider.url);
  const { embeddings } = new OpenAI({ baseURL, apiKey });
  const values = ["a dog", "a refund"];
  const expected = [
    [0, 0, 0, 0, 1, 0],
    [0, 0, 0, 1, 0, 0],
  ];
  const ask = { model: "embedding", input: values };
  expect(await embeddings.create(ask)).toMatchObject({
    data: expected.map((embedding, index) => ({ embedding, index })),
    usage: { prompt_tokens: 20, total_tokens: 20 },
  });
  const embedder = createOpenAI({ baseURL, apiKey }).embedding("embedding");
  expect((await ai.embedMany({ model: embedder, values })).embeddings).toEqual(expected);
  const chain = new OpenAIEmbeddings({ model: "embedding", apiKey, configuration: { baseURL } });
  expect(await chain.embedDocuments(values)).toEqual(expected);
  expect(provider.texts).toEqual([...values, ...values, ...values]);

  const short = { model: "embedding", input: "a dog", dimensions: 3 };
  expect((await embeddings.create(short)).data[0]!.embedding).toEqual([0, 1, 0]);
  provider.fault = { status: 200, body: { data: [{ embedding: [0.5, -2], index: 0 }] } };
  await expect(embeddings.create(short)).rejects.toThrow(/^400 .*does not take dimensions/);
  await expect(embeddings.create({ ...ask, input: [[1, 2]] })).rejects.toThrow("not tokens");
});
