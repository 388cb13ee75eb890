import type { ModelServer } from "@plexus/testing";
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { deployment, useModels } from "../../../../test/support/models.ts";
import { openAiRefusal } from "../../../../test/support/openai-refusals.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";

const models = useModels();
let server: ModelServer;

beforeEach(async () => {
  server = await models.server();
});

const open = (more: Partial<DeploymentSpec> = { provider: "openai", model: "gpt-4o" }) =>
  models.open({
    groups: { desk: { deployments: [deployment(server, { timeout: "10s", ...more })] } },
  });

type Format = { json_schema: { strict: boolean; schema: Record<string, unknown> } };
const format = () => server.calls.at(-1)!.body["response_format"] as Format;

const Person = z.object({ name: z.string().min(2), email: z.email().optional() });
const Tree = z.object({
  name: z.string(),
  get children() {
    return z.array(Tree).optional();
  },
});
const Move = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("buy"), limit: z.number().optional() }),
  z.object({ kind: z.literal("wait"), limit: z.number().nullable() }),
]);

/** A schema, what a model that is held to its strict form answers, and what the caller gets. */
const rows: [string, z.ZodType, unknown, unknown][] = [
  ["an object", z.object({ a: z.string() }), { a: "x" }, { a: "x" }],
  ["an optional field", Person, { name: "Ann", email: null }, { name: "Ann" }],
  ["a nullable one", z.object({ a: z.int().nullable() }), { a: null }, { a: null }],
  ["one that is both", z.object({ a: z.int().nullish() }), { a: null }, { a: null }],
  ["a default", z.object({ a: z.int().default(3) }), { a: null }, { a: 3 }],
  [
    "nested objects",
    z.object({ of: z.object({ who: Person.optional() }), all: z.array(Person) }),
    { of: { who: null }, all: [{ name: "Bob", email: null }] },
    { of: {}, all: [{ name: "Bob" }] },
  ],
  [
    "a union in a field",
    z.object({ moves: z.array(Move) }),
    {
      moves: [
        { kind: "buy", limit: null },
        { kind: "wait", limit: null },
      ],
    },
    { moves: [{ kind: "buy" }, { kind: "wait", limit: null }] },
  ],
  [
    "a union that no field tells apart",
    z.object({ of: z.union([z.object({ a: z.int().optional() }), z.object({ b: z.int() })]) }),
    { of: { a: null } },
    { of: {} },
  ],
  [
    "a record",
    z.object({ ages: z.record(z.string(), Person) }),
    { ages: [{ key: "x", value: { name: "Ann", email: null } }] },
    { ages: { x: { name: "Ann" } } },
  ],
  [
    "a record of known keys",
    z.partialRecord(z.enum(["a", "b"]), z.number()),
    { a: 1, b: null },
    { a: 1 },
  ],
  ["a tuple", z.object({ at: z.tuple([z.string(), z.int()]) }), { at: ["x", 1] }, { at: ["x", 1] }],
  [
    "a schema within itself",
    Tree,
    { name: "a", children: [{ name: "b", children: null }] },
    { name: "a", children: [{ name: "b" }] },
  ],
  [
    "a list at the root",
    z.array(Person),
    { answer: [{ name: "Ann", email: null }] },
    [{ name: "Ann" }],
  ],
  ["a union at the root", Move, { answer: { kind: "buy", limit: null } }, { kind: "buy" }],
  ["a text at the root", z.enum(["yes", "no"]), { answer: "no" }, "no"],
  [
    "a record at the root",
    z.record(z.string(), z.int()),
    { answer: [{ key: "a", value: 1 }] },
    { a: 1 },
  ],
  [
    "a web address",
    z.object({ url: z.url() }),
    { url: "https://x.example" },
    { url: "https://x.example" },
  ],
];

describe("OpenAI takes the schema of", () => {
  test.each(rows)("%s, and the answer is turned back", async (_name, schema, json, expected) => {
    server.always((request) => openAiRefusal(request) ?? { kind: "reply", json });
    const llm = await open();
    const { object } = await llm.object("desk", { prompt: "What is it?", schema });
    expect(object).toEqual(expected);
    expect([server.count, format().json_schema.strict]).toEqual([1, true]);
  });

  test.each([
    [
      "a field that may be anything",
      z.object({ a: z.any(), b: z.string().optional() }),
      { a: [1], b: null },
      { a: [1] },
    ],
    ["any JSON", z.json(), { answer: [1, { a: null }] }, [1, { a: null }]],
  ])("%s, as a wish", async (_name, schema, json, expected) => {
    server.always((request) => openAiRefusal(request) ?? { kind: "reply", json });
    const llm = await open();
    const { object } = await llm.object("desk", { prompt: "What is it?", schema });
    expect(object).toEqual(expected);
    expect([server.count, format().json_schema.strict]).toEqual([1, false]);
  });
});

test("bounds that a strict schema cannot have are told in words, and checked", async () => {
  server.next({ kind: "reply", json: { name: "A", email: null } });
  server.next({ kind: "reply", json: { name: "Ann", email: null } });
  const llm = await open();
  const { object } = await llm.object("desk", { prompt: "Who is it?", schema: Person });
  expect([object, server.count]).toEqual([{ name: "Ann" }, 2]);
  expect(format().json_schema.schema["properties"]).toMatchObject({
    name: { type: "string", description: "minLength: 2" },
  });
});

test("a strict schema that is refused all the same is sent as a wish", async () => {
  server.always(({ body }) =>
    (body["response_format"] as Format).json_schema.strict
      ? {
          kind: "status",
          status: 400,
          body: { error: { message: "Invalid schema for response_format: too many properties." } },
        }
      : { kind: "reply", json: { name: "Ann" } },
  );
  const llm = await open();
  const answer = await llm.object("desk", { prompt: "Who is it?", schema: Person });
  expect([answer.object, answer.attempts, server.count]).toEqual([{ name: "Ann" }, 1, 2]);
});

test.each([
  "Schemas contains too many optional parameters (31, limit: 24).",
  "The compiled grammar is too large, which would cause performance issues.",
  "Schema is too complex for compilation.",
])("after %j, the schema goes into the prompt, and then to the fallback", async (message) => {
  const body = { type: "error", error: { type: "invalid_request_error", message } };
  const refusal = { kind: "status", status: 400, body } as const;
  const spare = await models.server();
  spare.always({ kind: "reply", json: { name: "Bob" } });
  const claude = deployment(server, { provider: "anthropic", model: "claude-haiku-4-5" });
  const llm = await models.open({
    groups: {
      desk: { deployments: [claude], fallback: ["spare"] },
      spare: { deployments: [deployment(spare, { id: "spare" })] },
    },
  });
  const ask = async (prompt: string) =>
    (await llm.object("desk", { prompt, schema: Person })).object;
  server.always(({ schema }) => (schema ? refusal : { kind: "reply", text: '{"name":"Ann"}' }));
  expect(await ask("Who is it?")).toEqual({ name: "Ann" });
  expect(JSON.stringify(server.calls[1]!.messages)).toContain("email");
  server.always(refusal);
  expect(await ask("And now?")).toEqual({ name: "Bob" });
  expect(server.calls.map(({ schema }) => Boolean(schema))).toEqual([true, false, true, false]);
});

test.each(["anthropic", "google", "groq"] as const)(
  "%s gets the plain schema, and null for an optional field is understood",
  async (provider) => {
    server.always({ kind: "reply", json: { name: "Ann", email: null } });
    const baseUrl = `http://127.0.0.1:${server.port}/${provider === "google" ? "v1beta" : "v1"}`;
    const model = { anthropic: "claude-haiku-4-5", google: "gemini-2.5-flash", groq: "llama" };
    const llm = await open({ provider, model: model[provider], baseUrl });
    const { object } = await llm.object("desk", { prompt: "Who is it?", schema: Person });
    expect(object).toEqual({ name: "Ann" });
    expect(server.calls[0]!.schema).toMatchObject({ required: ["name"] });
  },
);

test("a JSON Schema of several types at once is sent as a wish, not strict", async () => {
  server.always((request) => openAiRefusal(request) ?? { kind: "reply", json: { a: { b: "x" } } });
  const llm = await open();
  const inner = { type: ["object", "null"], properties: { b: { type: "string" } } };
  const schema = { type: "object", properties: { a: inner }, required: ["a"] };
  const { text } = await llm.generate("desk", { prompt: "What is it?", schema });
  expect([text, format().json_schema.strict]).toEqual(['{"a":{"b":"x"}}', false]);
  expect(format().json_schema.schema).toEqual(schema);
});

test("a stream is held to a schema only if its text needs no turning back", async () => {
  const llm = await open();
  const strict = async (schema: z.ZodType) => {
    const ask = { prompt: "Who is it?", schema: z.toJSONSchema(schema) };
    for await (const _ of llm.stream("desk", ask));
    return format().json_schema.strict;
  };
  expect(await strict(z.object({ name: z.string() }))).toBe(true);
  expect(await strict(Person)).toBe(false);
});
