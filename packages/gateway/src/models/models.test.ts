import { role } from "@plexus/core";
import {
  budgetBucket,
  listBudgets,
  readHealth,
  readUsage,
  setBudget,
  usageBucket,
  type DeploymentSpec,
} from "@plexus/llm";
import { startModelServer, type ModelServer } from "@plexus/testing";
import OpenAI, { type APIError } from "openai";
import { zodResponseFormat } from "openai/helpers/zod";
import { afterEach, beforeEach, expect, test } from "vitest";
import { z } from "zod";
import { pdf, png, wav } from "../../../../test/support/files.ts";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";
import { silent } from "../../../../test/support/mesh.ts";
import { startSecured } from "../../../../test/support/secured.ts";
import { checkGatewayOptions, gatewayRole, startGateway, type GatewayOptions } from "../index.ts";

const t = useGateways();
let stub: ModelServer;
beforeEach(async () => void (stub = await startModelServer()));
afterEach(() => stub[Symbol.asyncDispose]());

const messages = [{ role: "user" as const, content: "Hello there, how are you today?" }];
const hello = { model: "fast", messages, max_tokens: 100 };
const usage = { inputTokens: 10, outputTokens: 100 };
const parameters = { type: "object", properties: { city: { type: "string" } }, required: ["city"] };
const weather = { name: "weather", description: "Of a city", parameters, strict: true };
const tools = [{ type: "function" as const, function: weather }];
const calling = (...cities: unknown[]) => ({
  kind: "reply" as const,
  toolCalls: cities.map((city) => ({ name: "weather", input: { city } })),
});
const failure = (asked: Promise<unknown>) =>
  asked.then(
    () => expect.unreachable(),
    (error: APIError) => error,
  );
const dataUrl = (type: string, bytes: Buffer) => `data:${type};base64,${bytes.toString("base64")}`;
const clientOf = (url: string, apiKey: string) =>
  new OpenAI({ baseURL: `${url}/v1`, apiKey, maxRetries: 0 });
const group = (model: string, more: Partial<DeploymentSpec> = {}) => ({
  deployments: [
    { model, baseUrl: stub.url, apiKey: "company", price: { input: 1, output: 2 }, ...more },
  ],
  attempts: 1,
});

async function start(
  rights: Parameters<typeof testKey>[1] = {},
  models: GatewayOptions["models"] = {},
) {
  const keys = [
    testKey("ada", { models: ["*"], ...rights }),
    testKey("bob", { models: ["fast"] }),
    testKey("old"),
  ];
  const groups = {
    fast: group("small", { breaker: { minimumCalls: 2 } }),
    claude: group("claude-haiku-4-5", { provider: "anthropic" }),
    gemini: group("gemini-2.5-pro", { provider: "google" }),
    "our/own": { deployments: [{ model: "home-made", baseUrl: stub.url }] },
  };
  const gateway = await t.gateway({
    models: { groups, ...models },
    callers: { keys: keys.map(({ entry }) => entry) },
  });
  const [ada, bob, old] = keys.map(({ key }) => clientOf(gateway.url, key));
  return { gateway, chat: ada!.chat.completions, ada: ada!, bob: bob!, old: old! };
}

test("a key asks only the groups that it names, and one for all agents asks none", async () => {
  const { ada, bob, old } = await start();
  expect((await ada.models.retrieve("our/own")).id).toBe("our/own");
  expect((await bob.models.list()).data.map(({ id }) => id)).toEqual(["fast"]);
  expect((await old.models.list()).data).toEqual([]);
  expect((await failure(old.chat.completions.create(hello))).status).toBe(404);
  expect((await failure(bob.chat.completions.create({ ...hello, model: "claude" }))).status).toBe(
    404,
  );
  expect(stub.count).toBe(0);
  const callers = { keys: [testKey("a", { models: ["fasr"] }).entry] };
  expect(() => checkGatewayOptions({ models: { groups: { fast: group("m") } }, callers })).toThrow(
    /no group "fasr"/,
  );
});

test.each(["fast", "claude", "gemini"])(
  "OpenAI's client gets texts, streams, tools and objects of %s",
  async (model) => {
    const { chat } = await start();
    stub.always({ kind: "reply", text: "Fine, thank you.", usage });
    const ask = { model, messages, top_p: 0.5, stop: "END" };
    const expected = {
      choices: [{ message: { content: "Fine, thank you." }, finish_reason: "stop" }],
      usage: { prompt_tokens: 10, completion_tokens: 100, total_tokens: 110 },
      plexus: { costUsd: 0.00021 },
    };
    expect(await chat.create(ask)).toMatchObject(expected);
    expect(stub.calls[0]!.key).toBe("company");
    expect(
      await chat.stream({ ...ask, stream_options: { include_usage: true } }).finalChatCompletion(),
    ).toMatchObject(expected);

    stub.next(calling("Oslo", "Rome"));
    const run = {
      ...weather,
      parse: JSON.parse,
      function: ({ city }: { city: string }) => `rain in ${city}`,
    };
    const runner = chat.runTools({
      model,
      messages,
      stream: true,
      tools: [{ type: "function", function: run }],
    });
    expect(await runner.finalContent()).toBe("Fine, thank you.");
    expect(JSON.stringify(stub.calls.at(-1)!.body)).toMatch(/:"rain in Oslo".*:"rain in Rome"/);

    const typed = {
      model,
      messages,
      response_format: zodResponseFormat(z.object({ n: z.number() }), "n"),
    };
    stub.always({ kind: "reply", text: '```json\n{"n":7}\n```' });
    expect((await chat.parse(typed)).choices[0]!.message.parsed).toEqual({ n: 7 });
    expect(
      await chat.stream({ ...typed, response_format: { type: "json_object" } }).finalContent(),
    ).toBe('{"n":7}');
    stub.always({ kind: "reply", json: { n: "seven" } });
    expect(await failure(chat.parse(typed))).toMatchObject({ status: 502, code: "INVALID_OUTPUT" });
  },
);

test("images, files and sounds reach the provider, and a wrong one is refused by its place", async () => {
  const { chat } = await start();
  const image = {
    type: "image_url",
    image_url: { url: dataUrl("image/png", png(9, 9)), detail: "low" },
  } as const;
  const parts = [
    { type: "text", text: "What are these?" },
    image,
    { type: "image_url", image_url: { url: "https://files.invalid/a" } },
    { type: "file", file: { filename: "a.pdf", file_data: dataUrl("application/pdf", pdf(1)) } },
    { type: "input_audio", input_audio: { data: wav(1).toString("base64"), format: "wav" } },
  ];
  const ask = (model: string, content: unknown, from = "user") =>
    chat.create({ model, messages: [{ role: from, content }] as never });
  await ask("fast", parts);
  expect(stub.calls[0]!.body["messages"]).toEqual([{ role: "user", content: parts }]);
  await ask("claude", parts.slice(0, 4));
  expect(stub.calls[1]!.body["messages"]).toMatchObject([
    { content: ["text", "image", "image", "document"].map((type) => ({ type })) },
  ]);
  const refused = await Promise.all(
    [
      ask("claude", parts),
      ask("fast", [{ type: "image_url", image_url: { url: `${stub.url}/a.png` } }]),
      ask("fast", [{ type: "file", file: { file_id: "file-1" } }]),
      ask("fast", [image], "system"),
    ].map(failure),
  );
  expect(refused).toMatchObject([
    { status: 400, message: expect.stringContaining("does not take this attachment: audio/wav") },
    { status: 400, param: "messages.0.content.0.image_url" },
    { status: 400, param: "messages.0.content.0.file.file_id" },
    { status: 400, param: "messages.0.content" },
  ]);
  expect(stub.calls).toHaveLength(2);
});

test("what cannot be honoured is refused before a provider is paid", async () => {
  const { chat } = await start();
  const image = [{ role: "user", content: [{ type: "image_url" }] }];
  const broken = { type: "json_schema", json_schema: { name: "a", schema: { $ref: "#/none" } } };
  const never = {
    n: 2,
    logprobs: true,
    logit_bias: { 1: 1 },
    store: true,
    top_k: 3,
    tool_choice: "required",
    messages: image,
    response_format: broken,
  };
  for (const [param, value] of Object.entries(never)) {
    const refused = await failure(chat.create({ ...hello, [param]: value }));
    expect(refused).toMatchObject({ status: 400, param: expect.stringContaining(param) });
  }
  for (const [param, value] of Object.entries({
    seed: 1,
    temperature: 1.5,
    presence_penalty: 1,
    frequency_penalty: 1,
  })) {
    for (const stream of [false, true]) {
      const refused = await failure(
        chat.create({ model: "claude", messages, stream, [param]: value }),
      );
      expect(refused.message).toMatch(new RegExp(`^400 .*does not take ${param}`));
    }
  }
  expect(stub.count).toBe(0);

  const tuned = {
    ...hello,
    seed: 1,
    temperature: 1.5,
    presence_penalty: 1,
    reasoning_effort: "low" as const,
  };
  stub.next({ kind: "status", status: 400, message: "Unsupported value: 'temperature'" });
  expect((await failure(chat.create(tuned))).message).toMatch(/does not take temperature/);
  await chat.create({ ...tuned, n: 1, audio: null });
  expect(stub.calls[1]!.body).toMatchObject({ ...tuned, model: "small" });
});

test("a conversation that a provider would refuse is repaired for it", async () => {
  const { chat } = await start();
  const late = [...messages, { role: "system" as const, content: "Be brief." }];
  await chat.create({ model: "gemini", messages: late });
  expect(stub.calls[0]!.messages.at(-1)).toEqual({
    role: "user",
    text: "<system>\nBe brief.\n</system>",
  });
});

test("a client's marks for the prompt cache reach Claude where they stand, or are refused", async () => {
  const { chat } = await start();
  const mark = { cache_control: { type: "ephemeral" } };
  const long = { cache_control: { type: "ephemeral", ttl: "1h" } };
  const [book, question] = ["A book", "Who did it?"].map((text) => ({ type: "text", text }));
  const ask = (sent: object[], more = {}) =>
    chat.create({ model: "claude", messages: sent as never, ...more });
  stub.next({ kind: "reply", rawUsage: { cache_creation_input_tokens: 7 } });
  const { usage: used } = await ask([
    { role: "system", content: "Read.", ...long },
    { role: "user", content: [{ ...book, ...mark }, question] },
  ]);
  expect(used!.prompt_tokens_details).toEqual({ cached_tokens: 0, cache_write_tokens: 7 });
  await ask([{ role: "user", content: "A book" }], mark);
  expect(stub.calls.map(({ body }) => [body["system"], body["messages"]])).toEqual([
    [
      [{ type: "text", text: "Read.", ...long }],
      [{ role: "user", content: [{ ...book, ...mark }, question] }],
    ],
    [undefined, [{ role: "user", content: [{ ...book, ...mark }] }]],
  ]);
  const divided = { role: "user", content: [{ ...book, ...mark }, question] };
  const refused = [
    [divided, { role: "user", content: "More", cache_control: { type: "forever" } }],
    [divided, divided, divided, divided, divided],
    [{ ...divided, role: "assistant" }],
  ].map(async (sent) => (await failure(ask(sent))).param);
  expect(await Promise.all(refused)).toEqual([
    "messages.1.cache_control.type",
    "cache_control",
    "messages.0.content.0.cache_control",
  ]);
});

test("demands on tool calls hold even if the provider ignores them", async () => {
  const { chat } = await start();
  stub.next(calling("Oslo", "Rome"), calling(7), { kind: "reply", text: "No." });
  const one = await chat.create({ ...hello, tools, parallel_tool_calls: false });
  expect(one.choices[0]!.message.tool_calls).toHaveLength(1);
  await expect(chat.stream({ ...hello, tools }).done()).rejects.toThrow(/city/);
  await expect(chat.create({ ...hello, tools, tool_choice: tools[0]! })).rejects.toThrow(
    /calls no tool/,
  );
});

test("a provider gets back the reasoning that has led to a tool call", async () => {
  const { chat } = await start(
    {},
    { groups: { fast: group("deepseek-reasoner", { provider: "deepseek" }) } },
  );
  stub.next({ ...calling("Oslo"), reasoning: "Look it up" });
  const { message } = (await chat.create({ ...hello, tools })).choices[0]!;
  const result = {
    role: "tool" as const,
    tool_call_id: message.tool_calls![0]!.id,
    content: "rain",
  };
  await chat.create({ ...hello, tools, messages: [...messages, message, result] });
  expect(JSON.stringify(stub.calls[1]!.body)).toContain("Look it up");
});

test("failures tell a client whether and when to repeat, and nothing of the company's account", async () => {
  const { chat } = await start();
  const told = async (model: string, status: number, more = {}) => {
    stub.always({ kind: "status", status, message: "of org-acme", ...more });
    const error = await failure(chat.create({ model, messages }));
    expect(error.message).not.toContain("acme");
    return [error.status, error.headers!.get("x-should-retry"), error.headers!.get("retry-after")];
  };
  stub.next({ kind: "streamError", afterChunks: 3 });
  await expect(chat.stream(hello).done()).rejects.toThrow(/provider has failed/);
  expect(await told("fast", 500)).toEqual([502, "true", null]);
  expect(await told("fast", 500)).toEqual([503, "true", "10"]);
  expect(await told("claude", 429, { retryAfter: "30" })).toEqual([429, "true", "30"]);
  expect(await told("our/own", 401)).toEqual([502, "false", null]);
});

test("a pause after a provider's outage is not blamed on a rate limit", async () => {
  const { chat } = await start();
  stub.always({ kind: "status", status: 503, retryAfter: "600" });
  await failure(chat.create(hello));
  const { message } = await failure(chat.create(hello));
  expect(message).toContain("wants a pause");
  expect(message).not.toContain("rate limit");
});

test.each([503, 429])("the pause after a %d has the same status", async (told) => {
  stub.always({ kind: "status", status: told, retryAfter: "600" });
  const options = { models: { groups: { fast: group("small") } } };
  const first = await t.gateway(options);
  await first.post("/v1/chat/completions", hello);
  await expect.poll(() => readHealth(first.mesh)).toMatchObject([{ coolingMs: 600_000 }]);
  for (const { post } of [first, await t.gateway(options)]) {
    const { status, headers } = await post("/v1/chat/completions", hello);
    expect([status, Number(headers.get("retry-after")) > 500]).toEqual([told, true]);
  }
  expect(stub.count).toBe(1);
});

test("each caller has its budget, which outlives the gateway and follows its options", async () => {
  const modelBudget = { usd: 0.001, per: "month" as const };
  const { chat, bob, gateway } = await start({ modelBudget });
  stub.always({ kind: "reply", usage });
  await Promise.allSettled(Array.from({ length: 10 }, () => chat.create(hello)));
  expect(stub.count).toBe(4);
  await bob.chat.completions.create(hello);
  await gateway.close();
  const again = await start({ modelBudget });
  const refused = await failure(again.chat.create(hello));
  expect([refused.status, refused.headers!.get("x-should-retry")]).toEqual([402, "false"]);
  await setBudget(budgetBucket(gateway.mesh), /caller:key:ada@\d+-\d+/.exec(refused.message)![0], {
    usd: 1,
  });
  await (await start({ modelBudget })).chat.create(hello);
  const lowered = await start({ modelBudget: { ...modelBudget, usd: 0 } });
  expect((await failure(lowered.chat.create(hello))).status).toBe(402);
});

test("the rate of a caller, and its budget for one request, hold for models", async () => {
  const { chat } = await start({ budget: { tokens: 500 }, rate: { requests: 2, per: "1h" } });
  await chat.create(hello);
  expect((await failure(chat.create({ ...hello, max_tokens: 500 }))).status).toBe(402);
  expect((await failure(chat.create(hello))).status).toBe(429);
});

test("a stream is charged if its caller leaves, and if the gateway closes", async () => {
  const { chat, gateway } = await start({ modelBudget: { usd: 1 } });
  stub.always({ kind: "stall", afterChunks: 4 });
  for await (const chunk of await chat.create({ ...hello, stream: true }))
    if (chunk.choices[0]!.delta.content) break;
  await expect.poll(() => stub.open.now).toBe(0);
  await chat.create({ ...hello, stream: true });
  await gateway.close();
  const [row] = await readUsage(usageBucket(gateway.mesh));
  expect(row).toMatchObject({ agent: "key:ada", calls: 2 });
  expect(row!.outputTokens).toBeGreaterThan(1);
  expect(await listBudgets(budgetBucket(gateway.mesh))).toMatchObject([
    { spent: { nanoUsd: row!.nanoUsd }, held: { nanoUsd: 0 } },
  ]);
});

test.each([
  [{}, 2],
  [{ shared: true }, 1],
  [false as const, 3],
])("with the cache %j, two callers cause %i calls", async (cache, calls) => {
  const { ada, bob } = await start({}, { cache });
  const same = { ...hello, temperature: 0 };
  for (const { chat } of [ada, ada, bob]) await chat.completions.create(same);
  expect(stub.count).toBe(calls);
  await ada.chat.completions.create(same, { headers: { "cache-control": "no-cache" } });
  expect(stub.count).toBe(calls + 1);
});

test("an unknown price is not 0, and is no way around a budget in dollars", async () => {
  const ask = { model: "our/own", messages };
  expect(await (await start()).chat.create(ask)).toMatchObject({
    plexus: { costUsd: null, unpriced: true },
  });
  await expect((await start({ modelBudget: { usd: 1 } })).chat.create(ask)).rejects.toThrow(
    /^500 A contract or option is malformed. Error id/,
  );
});

test("under its role a gateway serves models, to a token within its scopes", async () => {
  const groups = {
    auto: { ...group("small"), cheapFirst: { strong: "big" } },
    big: group("large"),
  };
  const tokens = { agents: [], models: ["*"], modelBudget: { usd: 1 } };
  const options = { port: 0, models: { groups }, callers: { tokens } };
  await using secured = await startSecured(
    [role("login", { operates: ["tokens"] }), gatewayRole("gateway", {}, options)],
    { log: silent },
  );
  const login = await secured.join("login", "login");
  const { token } = await login.tokens.issue({ subject: "ada", scopes: ["model:auto"] });
  await using gateway = await startGateway(await secured.join("gateway", "gateway"), options);
  const chat = clientOf(gateway.url, token).chat.completions;
  stub.next(calling(7), calling("Oslo"));
  const ask = { model: "auto", messages, tools, temperature: 0 };
  expect(await chat.create(ask)).toMatchObject({
    plexus: { model: "large", cheapFirst: { escalated: true } },
  });
  expect(await chat.create(ask)).toMatchObject({ plexus: { cache: "hit" } });
  expect((await failure(chat.create({ model: "big", messages }))).status).toBe(404);
});
