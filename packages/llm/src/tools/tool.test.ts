import { Readable } from "node:stream";
import { agent, callTool } from "@plexus/core";
import type { ModelServer, StubCall } from "@plexus/testing";
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../test/support/mesh.ts";
import { deployment, useModels } from "../../../../test/support/models.ts";
import { openAiRefusal } from "../../../../test/support/openai-refusals.ts";
import type { Models } from "../models.ts";
import { agentTool, tool, type Tool } from "./tool.ts";

const meshes = useMeshes();
const models = useModels();

let server: ModelServer;
let llm: Models;

beforeEach(async () => {
  server = await models.server();
  llm = await models.open({
    groups: { desk: { deployments: [deployment(server, { provider: "openai" })] } },
  });
});

/** Has the model call each tool once, by the names that it was told, and returns what came of it. */
async function callAll(tools: readonly Tool[], inputs: readonly unknown[]) {
  server.always((request) => {
    const refusal = openAiRefusal(request);
    if (refusal !== undefined) return refusal;
    if (request.messages.some(({ role }) => role === "tool"))
      return { kind: "reply", text: "Done" };
    const toolCalls = request.tools.map((name, at) => ({ name, input: inputs[at] }));
    return { kind: "reply", toolCalls };
  });
  const { messages } = await llm.run("desk", { prompt: "Call them all", tools });
  return messages.flatMap((message) => (message.role === "tool" ? message.results : []));
}

const names = [
  "x".repeat(80) + "a",
  "x".repeat(80) + "b",
  "weather.today",
  "weather today",
  "天気",
  "1st",
  "",
];

test("tools of any name are told under names that providers take, and found again", async () => {
  const tools = names.map((name) =>
    tool(name, { description: "Says its name", input: z.object({}), run: () => name }),
  );
  const results = await callAll(
    tools,
    names.map(() => ({})),
  );
  expect(results.map(({ name, output }) => [name, output])).toEqual(
    names.map((name) => [name, name]),
  );

  const [first, second] = server.calls as [StubCall, StubCall];
  type Message = { tool_calls?: { function: { name: string } }[] };
  const history = (second.body["messages"] as Message[]).flatMap((one) => one.tool_calls ?? []);
  expect(history.map((call) => call.function.name)).toEqual(first.tools);
  for (const name of first.tools) expect(name).toMatch(/^[a-zA-Z_][a-zA-Z0-9_-]{0,63}$/);
});

test("a name that providers take stays as it is", async () => {
  const one = tool("get-price_2", { description: "x", input: z.object({}), run: () => 1 });
  await callAll([one], [{}]);
  expect(server.calls[0]!.tools).toEqual(["get-price_2"]);
});

test("two tools of one name are refused before anything is asked", async () => {
  const [one, other] = [1, 2].map((result) =>
    tool("same", { description: "x", input: z.object({}), run: () => result }),
  );
  const running = llm.run("desk", { prompt: "Call", tools: [one!, other!] });
  await expect(running).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
  expect(server.count).toBe(0);
});

const instant = "2026-12-24T18:00:00.000Z";

/** A tool's input, what a model sends for it, and what the tool gets. */
const inputs: [string, z.ZodType, unknown, unknown][] = [
  ["nothing", z.void(), {}, undefined],
  ["a text", z.string(), { input: "a" }, "a"],
  ["a list", z.array(z.int()), { input: [1] }, [1]],
  [
    "one of two objects",
    z.union([z.object({ a: z.int() }), z.object({ b: z.int() })]),
    { input: { b: 1 } },
    { b: 1 },
  ],
  ["a record", z.record(z.string(), z.int()), { a: 1 }, { a: 1 }],
  ["anything", z.any(), { input: [null] }, [null]],
  ["an optional object", z.object({ a: z.int() }).optional(), {}, undefined],
  ["an optional field", z.object({ a: z.int().optional() }), { a: null }, {}],
  ["a date", z.object({ at: z.date() }), { at: instant }, { at: new Date(instant) }],
  ["a date, coerced", z.coerce.date(), { input: instant }, new Date(instant)],
  [
    "a bigint",
    z.object({ id: z.bigint() }),
    { id: "12345678901234567890" },
    { id: 12345678901234567890n },
  ],
  ["bytes", z.instanceof(Uint8Array), { input: "AQI=" }, new Uint8Array([1, 2])],
  ["a map", z.map(z.string(), z.date()), { a: instant }, new Map([["a", new Date(instant)]])],
];

test.each(inputs)(
  "a tool that takes %s is called with it",
  async (_name, input, json, expected) => {
    const got: unknown[] = [];
    const one = tool("one", { description: "x", input, run: (given) => got.push(given) });
    expect(await callAll([one], [json])).toMatchObject([{ output: 1 }]);
    expect(got).toEqual([expected]);
  },
);

test("a tool whose JSON Schema has a choice at the root is called with what it takes", async () => {
  const either = [{ required: ["a"] }, { required: ["b"] }];
  const properties = { a: { type: "string" }, b: { type: "string" } };
  const input = { type: "object", properties, anyOf: either };
  server.always(
    (request) =>
      openAiRefusal(request) ?? {
        kind: "reply",
        toolCalls: [{ name: "one", input: { input: { a: "x" } } }],
      },
  );
  const tools = [{ name: "one", description: "x", input }];
  const { toolCalls } = await llm.generate("desk", { prompt: "Call", tools });
  expect(toolCalls).toMatchObject([{ name: "one", input: { a: "x" } }]);
});

test("a date that is none is told to the model, with the form that it should have", async () => {
  const input = z.object({ at: z.date() });
  const one = tool("one", { description: "x", input, run: () => 1 });
  const [result] = await callAll([one], [{ at: "tomorrow" }]);
  expect(result).toMatchObject({
    failed: true,
    output: expect.stringContaining("ISO 8601") as string,
  });
});

describe("a capability as a tool", () => {
  const Desk = agent("desk", {
    capabilities: {
      book: {
        input: z.object({ when: z.coerce.date(), id: z.bigint(), seal: z.instanceof(Uint8Array) }),
        output: z.object({ when: z.date(), id: z.bigint(), seal: z.instanceof(Uint8Array) }),
      },
      list: { input: z.void(), output: z.array(z.date()) },
      find: { input: z.string(), output: z.map(z.string(), z.bigint()) },
    },
  });

  test("takes and answers dates, bigints and bytes", async () => {
    const [host, caller] = [await meshes.join(), await meshes.join()];
    await host.host(Desk, {
      book: ({ when, id, seal }) => ({ when: new Date(when.getTime() + 1_000), id: id + 1n, seal }),
      list: () => [new Date(instant)],
      find: (name) => new Map([[name, 7n]]),
    });
    await caller.agents.waitFor(Desk);
    const tools = (["book", "list", "find"] as const).map((one) => agentTool(caller, Desk, one));
    const results = await callAll(tools, [
      { when: instant, id: "41", seal: "AQI=" },
      {},
      { input: "x" },
    ]);
    expect(results.map(({ output }) => output)).toEqual([
      { when: "2026-12-24T18:00:01.000Z", id: "42", seal: "AQI=" },
      [instant],
      { x: "7" },
    ]);
  });
});

test("a misspelled approve is refused, as the tool would run without asking", () => {
  const options = { description: "Pays", input: z.object({}), run: () => 1, approval: true };
  expect(() => tool("pay", options)).toThrow("Did you mean approve?");
});

describe("nothing about a tool is ignored", () => {
  const spec = { description: "Wipes", input: z.object({}), run: () => "wiped" };

  test.each([
    [{ needsApproval: true }, "no option needsApproval. Did you mean approve?"],
    [{ requireConfirmation: true }, "no option requireConfirmation"],
    [{ run: undefined }, "run is a function"],
    [{ timeOut: "1s" }, "no option timeOut. Did you mean timeout?"],
    [{ onInputStart: () => 1 }, "It takes description, input, approve, timeout, wait"],
    [{ background: true, wait: "1h" }, "wait cannot postpone it"],
  ])("tool() refuses %j", (more, message) => {
    expect(() => tool("wipe", { ...spec, ...more } as typeof spec)).toThrow(message);
  });

  test("tool() takes a record that holds its own name and options without a value", () => {
    const record = { ...spec, name: "wipe", needsApproval: undefined };
    expect(tool(record.name, record).name).toBe("wipe");
  });

  test.each([
    [
      "a generator",
      () =>
        (async function* () {
          yield 1;
        })(),
      undefined,
    ],
    ["a web stream", () => ReadableStream.from([1]), true],
    ["a stream of Node.js", () => Readable.from([1]), true],
    [
      "a page that can also be iterated",
      () => ({ data: [1], async *[Symbol.asyncIterator]() {} }),
      undefined,
    ],
  ])("a call that returns %s", async (_, run, failed) => {
    const limits = {
      signal: undefined,
      toolTimeout: undefined,
      endsSilent: false,
      awaitsStopped: false,
      postponable: "never" as const,
    };
    const call = { id: "1", name: "wipe", input: {} };
    expect((await callTool(tool("wipe", { ...spec, run }), call, "key", limits)).failed).toBe(
      failed,
    );
  });
});
