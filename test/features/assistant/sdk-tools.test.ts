import { createMCPClient } from "@ai-sdk/mcp";
import { assistant, conversation, type AssistantOptions } from "@plexus/assistant";
import { agent } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { dynamicTool, generateText, jsonSchema, stepCountIs, tool, type ToolSet } from "ai";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { expect, it } from "vitest";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import { until, useAssistants } from "../../support/assistants.ts";
import { testKey } from "../../support/gateway.ts";

const rig = useAssistants();
const city = z.object({ city: z.string().describe("Its English name") });
const CITY = {
  type: "object" as const,
  properties: { city: { type: "string" as const } },
  required: ["city"],
};
const calling = (name: string, input: unknown) =>
  ({ kind: "reply", toolCalls: [{ id: "call-1", name, input }] }) as const;
const execute = (input: unknown) => ({ got: input });

const isLast = (event: object) => JSON.stringify(event).includes('{"page":10000}');

async function chatWith(options: AssistantOptions, owner = {}) {
  const { mesh } = await rig.host(assistant("shop", options));
  return conversation(mesh, "shop", "c", owner);
}

const standard = {
  "~standard": {
    version: 1,
    vendor: "synthetic",
    validate: async (value: unknown) => ({ value: { checked: value } }),
    jsonSchema: { input: () => CITY, output: () => CITY },
  },
} as const;

it.each<[string, ToolSet[string]]>([
  ["zod", tool({ description: "Weather", inputSchema: city, execute })],
  [
    "zod 3",
    tool({ description: "Weather", inputSchema: z3.object({ city: z3.string() }), execute }),
  ],
  [
    "JSON Schema",
    dynamicTool({
      description: "Weather",
      inputSchema: jsonSchema(Promise.resolve(CITY)),
      execute,
    }),
  ],
  ["Standard Schema", tool({ description: "Weather", inputSchema: standard, execute })],
  [
    "a generator",
    tool({
      description: "Weather",
      inputSchema: city,
      async *execute() {
        yield* [{ at: 1 }, { at: 2 }];
      },
    }),
  ],
  [
    "toModelOutput",
    tool({
      description: "Weather",
      inputSchema: city,
      execute,
      toModelOutput: () => ({ type: "json", value: { short: true } }),
    }),
  ],
  [
    "its options",
    tool({
      description: "Weather",
      inputSchema: city,
      execute: (_, { toolCallId, messages }) => ({
        toolCallId,
        roles: messages.map(({ role }) => role),
      }),
    }),
  ],
])("a model reads the same of a tool with %s as under the AI SDK", async (_, weather) => {
  const sent = () => {
    const { tools, messages } = rig.provider.calls.at(-1)!.body as {
      tools: unknown;
      messages: unknown[];
    };
    return { tools, result: messages.at(-1) };
  };
  rig.provider.next(calling("weather", { city: "Rome" }));
  const model = createOpenAICompatible({ name: "stub", baseURL: rig.provider.url })("stub");
  await generateText({ model, prompt: "Hi", tools: { weather }, stopWhen: stepCountIs(2) });
  const alone = sent();
  rig.provider.next(calling("weather", { city: "Rome" }));
  await (await chatWith({ tools: { weather } })).send("Hi").result;
  expect(sent()).toEqual(alone);
});

it("gives readers the tool's own output, and never the model, if toModelOutput makes another", async () => {
  const weather = tool({
    inputSchema: city,
    execute: () => ({ rows: "ROWS" }),
    toModelOutput: () => ({ type: "error-text", value: "Too many rows." }),
  });
  rig.provider.next(calling("weather", { city: "Rome" }));
  const chat = await chatWith({ tools: [{ weather }] });
  const live = await Array.fromAsync(chat.send("Hi"));
  await chat.send("More").result;
  for (const events of [live, (await chat.history()).events]) {
    expect(events.find(({ type }) => type === "tool-result")).toMatchObject({
      output: { rows: "ROWS" },
    });
  }
  const sent = JSON.stringify(rig.provider.calls.map(({ body }) => body));
  expect([sent.includes("Too many rows."), sent.includes("ROWS")]).toEqual([true, false]);
});

it("asks a person as needsApproval says, about the declared input, and asks nobody about an invalid one", async () => {
  const ran: unknown[] = [];
  const pay = tool({
    inputSchema: z.object({ usd: z.number().refine(async (usd) => usd > 0) }),
    needsApproval: async ({ usd }) => usd > 100,
    execute: ({ usd }) => ran.push(usd),
  });
  const chat = await chatWith({ tools: { pay }, userApproves: ["pay"] });
  const ask = async (input: object) => {
    rig.provider.next(calling("pay", input));
    return (await chat.send("Pay").result).questions;
  };
  expect([await ask({ usd: 5 }), await ask({ usd: -500 }), ran]).toEqual([[], [], [5]]);
  const [question] = await ask({ usd: 500, only: "if in stock" });
  expect([question!.call.input, ran]).toEqual([{ usd: 500 }, [5]]);
  await chat.answer(question!.id, true, { asUser: true }).result;
  expect(ran).toEqual([5, 500]);
});

it("sends a generator's values as progress, also to a reader that comes late, and stores none", async () => {
  const finish = Promise.withResolvers<void>();
  const scan = tool({
    inputSchema: z.object({}),
    async *execute() {
      for (let page = 1; page <= 10_000; page++) yield { page };
      await finish.promise;
      yield "done";
    },
  });
  rig.provider.next(calling("scan", {}));
  const chat = await chatWith({ tools: { scan } });
  const turn = chat.send("Scan");
  expect((await until(turn, isLast)).length).toBeLessThan(1_000);
  expect((await until(chat.follow(), isLast)).at(-1)).toMatchObject({
    type: "progress",
    call: "call-1",
  });
  finish.resolve();
  await turn.result;
  const { events } = await chat.history();
  expect(events.find(({ type }) => type === "tool-result")).toMatchObject({ output: "done" });
  expect(JSON.stringify(events)).not.toContain("page");
});

it("takes a single tool by its name field", async () => {
  const weather = tool({ description: "Weather", inputSchema: city, execute });
  const chat = await chatWith({ tools: [{ ...weather, name: "weather" }] });
  rig.provider.next(calling("weather", { city: "Rome" }));
  const events = await Array.fromAsync(chat.send("Weather?"));
  expect(events.find(({ type }) => type === "tool-result")).toMatchObject({
    output: { got: { city: "Rome" } },
  });
});

it.each([
  ["one without a name", [tool({ inputSchema: city, execute })], /Put it in braces/],
  [
    "a misspelled guard",
    { a: { inputSchema: city, execute, needApproval: true } },
    /option needApproval/,
  ],
  ["a guard of tool()", { a: { inputSchema: city, execute, approve: true } }, /option approve/],
  ["a name that providers refuse", { "a b": { inputSchema: city, execute } }, /"a b"/],
  ["a promise", Promise.resolve({}), /tools is a list/],
])("refuses %s", (_, tools, message) => {
  expect(() => assistant("shop", { tools } as AssistantOptions)).toThrow(message);
});

it("calls an MCP server with the token of each user, and closes the client after the turn", async () => {
  const mesh = await rig.meshes.join();
  const Notes = agent("notes", {
    capabilities: { read: { input: z.object({}), output: z.string() } },
  });
  await mesh.host(Notes, { read: () => "NOTES" });
  const [ada, bob] = [testKey("ada"), testKey("bob", { agents: ["other"] })];
  await using gateway = await startGateway(mesh, {
    port: 0,
    agents: ["notes"],
    callers: { keys: [ada.entry, bob.entry] },
  });
  const tokens: Record<string, string> = { ada: ada.key, bob: bob.key };
  let open = 0;
  const defined = assistant("shop", {
    async tools({ user }) {
      const headers = { authorization: `Bearer ${tokens[user!]}` };
      const client = await createMCPClient({
        transport: { type: "http", url: `${gateway.url}/mcp`, headers },
      });
      open++;
      return { tools: () => client.tools(), close: () => (open--, client.close()) };
    },
  });
  await rig.host(defined);
  await mesh.agents.waitFor("notes");
  rig.provider.next(calling("notes_read", {}));
  await conversation(mesh, defined, "c", { user: "ada" }).send("Read").result;
  expect(rig.provider.calls.at(-1)!.messages.at(-1)!.text).toContain("NOTES");
  await conversation(mesh, defined, "c", { user: "bob" }).send("Read").result;
  expect(rig.provider.calls.at(-1)!.tools).not.toContain("notes_read");
  expect(open).toBe(0);
});
