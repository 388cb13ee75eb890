import {
  memory,
  openMemory,
  readUsage,
  tool,
  usageBucket,
  type DeploymentSpec,
  type LoopOptions,
  type Message,
  type Models,
  type ModelsOptions,
  type Tool,
} from "@plexus/llm";
import type { ModelServer, StubRequest, StubToolCall } from "@plexus/testing";
import { MemoryCheckpointer, modelAgent, sequential } from "@plexus/workflow";
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { ClaudeCache } from "../support/claude-cache.ts";
import { countingFleet, deployment, useModels } from "../support/models.ts";
import { sized } from "../support/size.ts";
import { turnsOf } from "../support/wire-turns.ts";

const models = useModels();
let server: ModelServer;
let cache: ClaudeCache;
beforeEach(async () => {
  server = await models.server();
  cache = new ClaudeCache();
});

const CLAUDE = { provider: "anthropic", model: "claude-sonnet-4-5" } as const;
const open = (spec: Partial<DeploymentSpec> = CLAUDE, more: ModelsOptions = {}) =>
  models.open({ groups: { default: { deployments: [deployment(server, spec)] } }, ...more });
const range = (count: number) => Array.from({ length: count }, (_, n) => n);

/** 2,000 tokens, and 400 for each result. */
const system = "Follow the handbook of the shop. ".repeat(242);
const page = (name: string, description = "Reads a page of the shop's records") =>
  tool(name, {
    description,
    input: z.object({ n: z.number() }),
    run: ({ n }) => `${name} ${n} `.padEnd(1_600, "x"),
  });
const look = [page("look")];
const many = [...look, ...range(60).map((n) => page(`report_${n}`))];
const looking = (n: number): StubToolCall[] => [{ name: "look", input: { n } }];
const marksOf = (request: StubRequest) =>
  turnsOf(request).flatMap(({ role, blocks }) =>
    blocks.flatMap(({ mark }) => (mark ? `${role} ${mark.ttl ?? "5m"}` : [])),
  );

const isForSummary = ({ messages }: StubRequest) =>
  messages.some(({ text }) => text.includes("Answer with JSON"));

/** A Claude that answers in every `steps`-th step, and makes these calls in the others. */
function script(steps: number, calls: (step: number) => StubToolCall[] = looking): void {
  let step = 0;
  server.always((request) => {
    if (isForSummary(request)) {
      return cache.answer(request, {
        kind: "reply",
        json: { summary: `Up to ${step}.`, decisions: [] },
      });
    }
    const toolCalls = ++step % steps === 0 ? [] : calls(step);
    return cache.answer(request, { kind: "reply", text: `Step ${step}.`, toolCalls });
  });
}

/** Looks for a tool in every fourth step, and then uses it. */
const searching = (step: number): StubToolCall[] => {
  const name = `report_${59 - Math.floor((step - 1) / 4)}`;
  if (step % 4 === 1) return [{ name: "find_tools", input: { query: name } }];
  return [{ name: "use_tool", input: { name, input: { n: step } } }];
};
const remembering = (step: number): StubToolCall[] =>
  step % 3 === 0 ? [{ name: "remember", input: { text: `Fact ${step}` } }] : [];

/** A real memory, whose state is a map. */
async function facts() {
  const kept = new Map<string, unknown>();
  const state = {
    get: async (key: string) => (kept.has(key) ? { value: kept.get(key) } : undefined),
    update: async (key: string, change: (now: unknown) => unknown) =>
      kept.set(key, change(kept.get(key))),
  };
  const about = openMemory({ state: () => state }, memory("notes")).about("ada");
  await about.remember("Ada is allergic to peanuts.");
  return about;
}

type Setup = Pick<LoopOptions, "memory" | "summary" | "live"> & { readonly tools: Tool[] };

/** Each makes what takes one turn of a conversation. */
const ENTRANCES = {
  "llm.run"(llm: Models, { tools, ...options }: Setup) {
    let messages: readonly Message[] = [];
    return async (prompt: string) => {
      ({ messages } = await llm.run(
        "a",
        { system, messages, prompt, tools },
        { maxSteps: 20, ...options },
      ));
    };
  },
  modelAgent(llm: Models, { live, ...options }: Setup) {
    const a = modelAgent(llm, "a", {
      system,
      maxSteps: 20,
      ...options,
      ...(live && { live: () => live }),
    });
    const graph = sequential({ agents: { a } }).compile({ checkpointer: new MemoryCheckpointer() });
    return async (text: string) => {
      await graph.invoke({ messages: [{ role: "user", text }] }, { thread: "t" });
    };
  },
};

const summary = { maxTokens: 4_000 };
const live = { news: ({ step }: { step: number }) => (step % 3 === 0 ? [`News ${step}`] : []) };
const and =
  (...all: ((step: number) => StubToolCall[])[]) =>
  (step: number) =>
    all.flatMap((one) => one(step));

const LOOPS: [
  string,
  () => Setup | Promise<Setup>,
  (step: number) => StubToolCall[],
  turns?: number,
][] = [
  ["in 20 steps", () => ({ tools: look }), looking],
  ["with memory", async () => ({ tools: look, memory: await facts() }), and(looking, remembering)],
  ["with summaries", () => ({ tools: look, summary }), looking],
  ["with tools that it looks up", () => ({ tools: many }), searching],
  [
    "with all of these",
    async () => ({ tools: many, memory: await facts(), summary, live }),
    and(searching, remembering),
  ],
  [
    "in 5 turns of 4 steps, with memory and looked-up tools",
    async () => ({ tools: many, memory: await facts() }),
    and(searching, remembering),
    5,
  ],
];

describe.each(Object.entries(ENTRANCES))(
  "at least 80 percent of the input of %s are read from the cache",
  (entrance, enter) => {
    // In the short form, an agent takes the last two, which have every option between them.
    test.for(entrance === "modelAgent" ? sized(LOOPS.slice(-2), LOOPS) : LOOPS)(
      "%s",
      async ([, setup, calls, turns = 1], { annotate }) => {
        script(20 / turns, calls);
        const say = enter(await open(), await setup());
        for (const turn of range(turns)) await say(`Check report_${40 + turn}.`);
        const summaries = server.count - 20;
        await annotate(
          `${(cache.share * 100).toFixed(1)} % of ${cache.sum("input")} tokens, ${summaries} summaries`,
        );
        expect(cache.share).toBeGreaterThanOrEqual(0.8);
      },
    );
  },
);

test.each<Partial<DeploymentSpec>>([
  { provider: "openrouter", model: "anthropic/claude-sonnet-4.5" },
  { provider: "bedrock", model: "us.anthropic.claude-sonnet-4-5-20250929-v1:0" },
  { provider: "vertex", model: "claude-sonnet-4-5@20250929" },
  { model: "claude-sonnet-4-5" },
  { model: "alias", promptCache: true },
])("each step reads all that the one before has sent, and the usage says so: %o", async (spec) => {
  script(4);
  const { usage } = await (await open(spec)).run("a", { system, prompt: "Go.", tools: look });
  const inputs = cache.counts.map(({ input }) => input);
  expect(cache.counts.map(({ read }) => read)).toEqual([0, ...inputs.slice(0, -1)]);
  expect(usage).toMatchObject({
    inputTokens: cache.sum("input"),
    cachedTokens: cache.sum("read"),
    cacheWriteTokens: cache.sum("written"),
  });
});

test("a step with more blocks than the provider looks back over still finds the step before", async () => {
  script(3, and(...range(15).map(() => looking)));
  await (await open()).run("a", { system, prompt: "Go.", tools: look });
  const [first, second, third] = cache.counts;
  expect([second!.read, third!.read]).toEqual([first!.input, second!.input]);
});

test("new facts leave the earlier turns of a conversation in the cache, and reach the model", async () => {
  script(10, and(looking, remembering));
  const say = ENTRANCES["llm.run"](await open(), { tools: look, memory: await facts() });
  for (const text of ["One", "Two", "Three"]) await say(text);
  const { counts } = cache;
  expect(counts[10]!.read).toBeGreaterThan(2_000);
  expect(counts[20]!.read).toBeGreaterThan(counts[9]!.input - 100);
  expect(server.calls[20]!.messages.at(-1)!.text).toMatch(/Fact 18.*Three$/s);
});

test("a looked-up tool is approved, run and kept under its own name, and its schema is told", async () => {
  const input = z.object({ cents: z.number() });
  const refund = tool("refund", {
    description: "Pays back",
    input,
    approve: true,
    run: ({ cents }) => `paid ${cents}`,
  });
  server.next(
    { kind: "reply", toolCalls: [{ name: "find_tools", input: { query: "refund" } }] },
    {
      kind: "reply",
      toolCalls: [
        { name: "use_tool", input: { name: "refund", input: '{"cents":5}' } },
        { name: "use_tool", input: {} },
      ],
    },
  );
  const llm = await open();
  const asked: unknown[] = [];
  const tools = [...many, refund];
  const { messages } = await llm.run(
    "a",
    { prompt: "Hello", tools },
    { onApproval: (request) => (asked.push(request), true) },
  );
  expect(asked).toMatchObject([{ tool: "refund", input: { cents: 5 } }]);
  expect(messages.at(-2)).toMatchObject({
    results: [{ name: "refund", output: "paid 5" }, { failed: true }],
  });
  await llm.run("a", { messages, prompt: "Another refund", tools }, { onApproval: () => false });
  expect(new Set(server.calls.map((call) => call.tools.join())).size).toBe(1);
  expect(server.calls[0]!.tools).toHaveLength(20);
  expect(server.calls[1]!.messages.at(-1)!.text).toContain("cents");
  expect(server.calls[3]!.messages.at(-1)!.text).toMatch(
    /use_tool.*"refund".*cents.*Another refund$/s,
  );
});

test("a summary is asked apart if the model goes on working, and always where a memory has told facts", async () => {
  const llm = await open();
  for (const remembered of [undefined, await facts()]) {
    let step = 0;
    server.always(({ tools }) => {
      if (tools.length > 0)
        return { kind: "reply", text: "Done.", toolCalls: ++step < 13 ? looking(step) : [] };
      return { kind: "reply", json: { summary: "Looked.", decisions: ["Be brief"] } };
    });
    const before = server.count;
    const { messages } = await llm.run(
      "a",
      { system, prompt: "Go.", tools: look },
      { summary, maxSteps: 20, ...(remembered && { memory: remembered }) },
    );
    expect(messages.at(-1)).toMatchObject({
      summary: { text: "Looked.", decisions: ["Be brief"] },
    });
    const asked = server.calls.slice(before).filter(isForSummary);
    expect(asked.map(({ tools }) => tools.length)).toEqual(remembered ? [0] : [1, 0]);
    expect(JSON.stringify(asked)).not.toContain("peanuts");
  }
});

describe("the marks", () => {
  const chat: Message[] = [
    { role: "user", text: "Hi" },
    { role: "assistant", text: "Hello" },
  ];

  test("are left out of a single call and its repair, unless the caller asks for them", async () => {
    const llm = await open();
    server.next({ kind: "reply", text: "No." }, { kind: "reply", json: { n: 1 } });
    await llm.object("a", { system, prompt: "Count", schema: z.object({ n: z.number() }) });
    await llm.generate("a", { system, prompt: "Go." });
    await llm.generate("a", { system, prompt: "Go.", promptCache: "1h" });
    await llm.stream("a", { system, messages: chat, prompt: "Go." }).answer;
    expect(server.calls.map(marksOf)).toEqual([
      [],
      [],
      [],
      ["system 1h"],
      ["system 5m", "assistant 5m", "user 5m"],
    ]);
  });

  test("are turned off by the call or by the deployment", async () => {
    const ask = { system, prompt: "Go.", tools: many };
    await (await open()).run("a", { ...ask, promptCache: false });
    await (await open({ ...CLAUDE, promptCache: false })).run("a", ask);
    await (await open({ model: "llama3" })).run("a", ask);
    for (const { body } of server.calls) expect(JSON.stringify(body)).not.toMatch(/cache|use_tool/);
    await expect(open({ promptCache: "2h" as never })).rejects.toThrow('true, false or "1h"');
  });

  test("of the caller replace those of Plexus", async () => {
    const messages: Message[] = [
      { ...chat[0]!, cacheMark: "5m" },
      { ...chat[1]!, cacheMark: "1h" },
    ];
    await (await open()).generate("a", { system, messages, prompt: "Go." });
    expect(marksOf(server.calls[0]!)).toEqual(["user 1h", "assistant 1h"]);
  });

  test("are no longer sent to a gateway that has refused them", async () => {
    server.next({
      kind: "status",
      status: 400,
      message: "Unknown parameter: 'messages[0].content[0].cache_control'.",
    });
    const llm = await open({ model: "claude-sonnet-4-5" });
    for (const prompt of ["One", "Two"]) await llm.run("a", { prompt, tools: look });
    expect(server.calls.map(marksOf)).toEqual([["user 5m"], [], []]);
  });
});

test.each<Partial<DeploymentSpec>>([
  { provider: "openai", model: "gpt-4o" },
  { provider: "openai", api: "responses", model: "gpt-6" },
  { provider: "mistral", model: "mistral-small-2603" },
  { provider: "xai", model: "grok-4" },
])("the steps of a loop share a cache key, and another loop has another: %o", async (spec) => {
  const llm = await open(spec);
  server.next({ kind: "reply", toolCalls: looking(1) });
  for (const prompt of ["One", "Two"]) await llm.run("a", { prompt, tools: look });
  const [a, b, c] = server.calls.map(
    ({ body, headers }) => body["prompt_cache_key"] ?? headers["x-grok-conv-id"],
  );
  expect([typeof a, a === b, a === c]).toEqual(["string", true, false]);
});

test("a GPT that charges for writes is told not to keep a single call", async () => {
  const llm = await open({ provider: "openai", model: "gpt-5.6-mini" });
  await llm.generate("a", "Hello");
  await llm.generate("a", { prompt: "Hello", promptCache: true });
  expect(server.calls.map(({ body }) => body["prompt_cache_options"])).toEqual([
    { mode: "explicit" },
    undefined,
  ]);
});

test("a conversation stays with one deployment of a group, and conversations are shared out", async () => {
  const deployments = ["a", "b", "c"].map((id) => deployment(server, { ...CLAUDE, id }));
  const llm = await models.open({ groups: { default: { deployments } } });
  const homes: string[] = [];
  for (const n of range(12)) {
    const messages: Message[] = [];
    const asked = new Set<string>();
    for (const _ of range(3)) {
      messages.push({ role: "user", text: "Hi" }, { role: "assistant", text: `Hello ${n}` });
      asked.add((await llm.generate("a", { messages, prompt: "More" })).model);
    }
    homes.push([...asked].join());
  }
  expect(new Set(homes)).toEqual(new Set(["a", "b", "c"]));
});

test("the answer, the ledger and the metrics tell what the cache has saved, and writes cost more", async () => {
  script(5);
  const fleet = countingFleet();
  const llm = await open(CLAUDE, { fleet });
  const { usage, costUsd } = await llm.run("a", { system, prompt: "Go.", tools: look });
  await llm[Symbol.asyncDispose]();
  const [input, read, written] = [cache.sum("input"), cache.sum("read"), cache.sum("written")];
  const saved = (0.9 * read - 0.25 * written) / 1e6;
  expect(usage.cacheSavedUsd).toBeCloseTo(saved, 8);
  expect(costUsd).toBeCloseTo((input + 2 * 100) / 1e6 - saved, 8);
  const [row] = await readUsage(usageBucket(fleet));
  expect(row).toMatchObject({ cachedTokens: read, cacheWriteTokens: written });
  expect(row!.cacheSavedNanoUsd! / 1e9).toBeCloseTo(saved, 8);
  const count = (name: string, kind: string) =>
    fleet.count(`plexus_llm_prompt_cache_${name}_total`, { model: "main", kind });
  expect([count("tokens", "read"), count("tokens", "written")]).toEqual([read, written]);
  expect(count("usd", "saved") - count("usd", "extra")).toBeCloseTo(saved, 8);
});

test("a budget without room for the surcharge on writes admits the call without the cache", async () => {
  const ask = { system: "x".repeat(100_000), prompt: "Go.", tools: look, maxTokens: 10 };
  const llm = await open();
  // The input may be 0.10 dollars, and with the surcharge 0.125 or 0.20.
  for (const [usd, promptCache] of [
    [0.11, true],
    [0.13, true],
    [0.19, "1h"],
    [0.21, "1h"],
  ] as const) {
    await llm.run("a", { ...ask, promptCache }, { budget: { name: `b${usd}`, usd } });
  }
  expect(server.calls.map((call) => marksOf(call).length)).toEqual([0, 2, 0, 2]);
});

test.each([false, true])(
  "Bedrock's writes for an hour cost twice the input (streamed: %s)",
  async (streamed) => {
    const rawUsage = {
      cacheWriteInputTokens: 1_000,
      cacheDetails: [{ ttl: "1h", inputTokens: 1_000 }],
    };
    server.next({ kind: "reply", usage: { inputTokens: 0, outputTokens: 50 }, rawUsage });
    const llm = await open({ provider: "bedrock", model: "us.anthropic.claude-sonnet-4-6" });
    const ask = { prompt: "Hi", promptCache: "1h" } as const;
    const { costUsd, usage } = await (streamed
      ? llm.stream("a", ask).answer
      : llm.generate("a", ask));
    expect([costUsd, usage.cacheSavedUsd]).toEqual([0.0021, -0.001]);
  },
);
