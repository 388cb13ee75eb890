import type { ModelServer, StubRequest } from "@plexus/testing";
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { startEmbeddings } from "../../../../test/support/embeddings.ts";
import { upTo } from "../../../../test/support/mesh.ts";
import { deployment, useModels } from "../../../../test/support/models.ts";
import type { Message } from "../base/model.ts";
import type { Models } from "../models.ts";
import type { Effects } from "./loop.ts";
import { tool } from "./tool.ts";

const models = useModels();
let server: ModelServer;
let llm: Models;
beforeEach(async () => {
  server = await models.server();
  llm = await models.open({ groups: { desk: { deployments: [deployment(server)] } } });
});

const simple = (name: string, description: string, output = "done") =>
  tool(name, { description, input: z.object({}), run: () => output });
const calling = (name: string, input = {}) =>
  ({ kind: "reply", toolCalls: [{ name, input }] }) as const;
const read = ({ messages }: StubRequest) => messages.map(({ text }) => text).join("\n");
const summaries = () => server.calls.filter(({ schema }) => schema);

/** Each summary names only what is new. */
function script(steps: number): void {
  const decided = [
    [
      { text: "Use Postgres", replaces: 0 },
      { text: "Ship on Monday", replaces: 0 },
    ],
    [{ text: "Ship on Friday", replaces: 2 }],
  ];
  let left = steps;
  server.always(({ schema }) => {
    if (!schema) return left-- > 0 ? calling("look") : { kind: "reply", text: "Done." };
    return { kind: "reply", json: { summary: "Looked.", decisions: decided.shift() ?? [] } };
  });
}

test("summary.route chooses who writes the summary, and role or roles is refused", async () => {
  const writer = await models.server();
  writer.always(() => ({ kind: "reply", json: { summary: "Looked.", decisions: [] } }));
  const groups = {
    desk: { deployments: [deployment(server)] },
    cheap: { deployments: [deployment(writer, { id: "cheap" })] },
  };
  const ask = { prompt: "Migrate the shop.", tools: [simple("look", "Looks", "x".repeat(400))] };
  const [routes, maxTokens] = [{ writer: "cheap" }, 400];
  script(6);
  const both = await models.open({ groups, routes });
  await both.run("desk", ask, { summary: { maxTokens, route: "writer" } });
  expect(writer.calls.length).toBeGreaterThan(0);

  const [options, summary] = [
    { groups, roles: routes },
    { maxTokens, role: "writer" },
  ];
  await expect(models.open(options)).rejects.toThrow('has no option "roles"');
  await expect(both.run("desk", ask, { summary })).rejects.toThrow('has no option "role"');
});

describe("a summary", () => {
  const summary = { maxTokens: 400 };
  const ask = { prompt: "Migrate the shop.", tools: [simple("look", "Looks", "x".repeat(400))] };
  const chat = upTo(20).map((n): Message => ({
    role: n % 2 ? "assistant" : "user",
    text: `${n} `.padEnd(400, "y"),
  }));

  test("keeps decisions and the request over many rounds, and calls with their results", async () => {
    script(12);
    const answer = await llm.run("desk", ask, { summary, maxSteps: 13 });
    expect(summaries().length).toBeGreaterThan(3);
    for (const call of server.calls.filter(({ schema }) => !schema)) {
      expect(call.messages.map(({ role }) => role).join()).toMatch(/^user(,assistant,tool){0,3}$/);
      expect(read(call)).toContain("Migrate the shop.");
    }
    expect(read(server.calls.at(-1)!)).toContain(":\n- Use Postgres\n- Ship on Friday\n\n");
    expect(answer.messages).toHaveLength(26);
  });

  test("is recorded, and counted in the cost", async () => {
    script(6);
    const kept = new Map<string, unknown>();
    const effects: Effects = {
      async effect(name, run) {
        if (!kept.has(name)) kept.set(name, await run(name));
        return kept.get(name) as never;
      },
    };
    const first = await llm.run("desk", ask, { summary, effects });
    const { count } = server;
    expect(count).toBeGreaterThan(7);
    expect(await llm.run("desk", ask, { summary, effects })).toEqual(first);
    expect(server.count).toBe(count);
    const costs = [...kept.values()].map((one) => (one as { costUsd?: number }).costUsd ?? 0);
    expect(first.costUsd).toBe(costs.reduce((sum, one) => sum + one));
  });

  test("is made in pieces, and serves the next turn unless the history was edited", async () => {
    script(0);
    const { messages } = await llm.run("desk", { ...ask, messages: chat }, { summary });
    expect(summaries()).toHaveLength(5);
    await llm.run("desk", { ...ask, messages }, { summary });
    expect(summaries()).toHaveLength(5);
    expect(read(server.calls.at(-1)!)).toContain("Postgres");
    await llm.run("desk", { ...ask, messages: messages.slice(2) }, { summary });
    expect(read(server.calls.at(-1)!)).not.toContain("Postgres");
  });

  test("that the model cannot write loses no message", async () => {
    server.always({ kind: "reply", text: "Sorry." });
    const told: unknown[] = [];
    const onSummary = (one: unknown) => told.push(one);
    await llm.run("desk", { ...ask, messages: chat }, { summary: { ...summary, onSummary } });
    expect(told).toEqual([undefined]);
    expect(server.calls.at(-1)!.messages).toHaveLength(21);
  });
});

describe("of many tools", () => {
  const tools = [
    ...upTo(60).map((n) => simple(`report_${n}`, "Prints a report")),
    simple("issueRefund", "Pays a customer", "paid"),
    simple("weather", "Tells the forecast", "sunny"),
  ];

  test("the relevant ones are offered, and looking for another takes none of the steps", async () => {
    server.next(calling("find_tools", { query: "forecast" }), calling("weather"));
    await llm.run("desk", { prompt: "A refund, please", tools }, { maxSteps: 2 });
    const [first, second, third] = server.calls;
    expect(first!.tools).toHaveLength(20);
    expect(first!.tools.slice(-2)).toEqual(["issueRefund", "find_tools"]);
    expect(second!.tools.slice(-3)).toEqual(["issueRefund", "weather", "find_tools"]);
    expect(read(third!)).toContain("sunny");
  });

  test("any can be called without being offered, or found by turning pages", async () => {
    server.next(calling("weather"), calling("find_tools", { query: "", page: 8 }));
    await llm.run("desk", { prompt: "Hello", tools });
    expect(read(server.calls[1]!)).toContain("sunny");
    expect(server.calls[2]!.tools).toContain("issueRefund");
  });

  test("a model that only searches comes to an end", async () => {
    server.always(calling("find_tools", { query: "x" }));
    await expect(llm.run("desk", { prompt: "Hi", tools }, { maxSteps: 1 })).rejects.toThrow(
      "steps",
    );
    expect(server.count).toBe(6);
  });

  test("all are offered up to the limit", async () => {
    await llm.run("desk", { prompt: "Hi", tools: tools.slice(-20) });
    await llm.run("desk", { prompt: "Hi", tools }, { maxTools: Infinity });
    const names = tools.map(({ name }) => name);
    expect(server.calls.map((call) => call.tools)).toEqual([names.slice(-20), names]);
  });

  test("one is found by meaning, and each is embedded once", async () => {
    const { url: baseUrl, texts } = await startEmbeddings();
    const both = await models.open({
      groups: {
        desk: { deployments: [deployment(server)] },
        embedding: { deployments: [{ model: "e", baseUrl }] },
      },
    });
    for (const _ of upTo(2)) await both.run("desk", { prompt: "I want my money back", tools });
    expect(server.calls[1]!.tools).toContain("issueRefund");
    expect(texts).toHaveLength(tools.length + 2);
  });
});

test("loops that record nothing share no idempotency key", async () => {
  for (const _ of upTo(2)) await llm.run("desk", { prompt: "Hi", tools: [] });
  expect(new Set(server.calls.map(({ headers }) => headers["idempotency-key"])).size).toBe(2);
});
