/** The fixtures of the conformance runner that are agents and workflows of a mesh. */
import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { z } from "zod";

export const text = (words: string) => ({ type: "text" as const, text: words });
export const image = { type: "image" as const, mimeType: "image/png", data: "iVBORw0KGgo=" };
export const embedded = (uri: string) => ({
  type: "resource" as const,
  resource: { uri, mimeType: "text/plain", text: "Embedded" },
});

const plain = { input: z.object({}), output: z.string() };
const rich = {
  ...plain,
  output: z.object({ content: z.array(z.looseObject({ type: z.string() })) }),
};
const durable = { ...plain, durable: { retry: { attempts: 1 } } };
const named = z.object({ name: z.string() });
const contact = z
  .strictObject({
    name: z.string(),
    address: z
      .object({ street: z.string(), city: z.string() })
      .meta({ id: "address", $anchor: "addressDef" }),
    contactMethod: z.enum(["phone", "email"]),
    phone: z.string(),
    email: z.string(),
  })
  .partial()
  .meta({
    allOf: [{ anyOf: [{ required: ["phone"] }, { required: ["email"] }] }],
    if: { properties: { contactMethod: { const: "phone" } }, required: ["contactMethod"] },
    // oxlint-disable-next-line unicorn/no-thenable -- a keyword of JSON Schema
    then: { required: ["phone"] },
    else: { required: ["email"] },
  });

const options = z.enum(["option1", "option2", "option3"]);
const titled = [1, 2, 3].map((n) => ({ const: `value${n}`, title: `Choice ${n}` }));
const confirm = z.object({ confirm: z.boolean() });
const ok = z.object({ ok: z.boolean() });

/** What each tool's workflow asks: in up to two nodes at once, and in each one question after the other. */
const QUESTIONS: Record<string, z.ZodType[][]> = {
  elicitation: [[z.object({ username: z.string(), email: z.string() })]],
  elicitation_sep1034_defaults: [
    [
      z.object({
        name: z.string().default("John Doe"),
        age: z.int().default(30),
        score: z.number().default(95.5),
        status: z.enum(["active", "inactive", "pending"]).default("active"),
        verified: z.boolean().default(true),
      }),
    ],
  ],
  elicitation_sep1330_enums: [
    [
      z.object({
        untitledSingle: options,
        titledSingle: z.string().meta({ oneOf: titled }),
        legacyEnum: z.enum(["opt1", "opt2", "opt3"]).meta({ enumNames: ["One", "Two", "Three"] }),
        untitledMulti: z.array(options),
        titledMulti: z.array(
          z.union(titled.map((one) => z.literal(one.const).meta({ title: one.title }))),
        ),
      }),
    ],
  ],
  input_required_result_request_state: [[ok]],
  input_required_result_tampered_state: [[ok]],
  input_required_result_multi_round: [[named, z.object({ color: z.string() })]],
  confirm_delete: [[confirm]],
  multi_input: [[confirm], [confirm]],
};

const Test = agent("test", {
  capabilities: {
    simple_text: plain,
    image_content: rich,
    audio_content: rich,
    embedded_resource: rich,
    multiple_content_types: rich,
    error_handling: plain,
    tool_with_progress: { ...plain, stream: z.string() },
    trigger_tool_change: plain,
    reconnection: durable,
    region: {
      ...plain,
      input: z.object({ region: z.string().meta({ "x-mcp-header": "Region" }) }),
    },
    json_schema_2020_12_tool: { ...plain, input: contact },
    greet: { ...plain, input: named },
    welcome: { ...durable, input: named },
    slow_compute: { ...durable, input: z.object({ seconds: z.number() }) },
    failing_job: durable,
    protocol_error_job: durable,
    ...Object.fromEntries(Object.keys(QUESTIONS).map((name) => [name, durable])),
  },
});

/** The tools that the runner wants without the agent's name. */
export const tools = {
  ...Object.fromEntries(
    [
      "json_schema_2020_12_tool",
      "greet",
      "slow_compute",
      "protocol_error_job",
      "confirm_delete",
      "multi_input",
    ].map((name) => [`test.${name}`, { name }]),
  ),
  "test.failing_job": { name: "failing_job", task: "required" as const },
};

function fail(): never {
  throw new MeshError("AGENT_FAILED", "This tool always fails.");
}

function ask(
  tool: string,
  node: number,
  context: { interrupt(value: string, schema: z.ZodType, options: { for: "caller" }): unknown },
) {
  QUESTIONS[tool]![node]?.forEach((schema, at) =>
    context.interrupt(`Question ${at + 1}`, schema, { for: "caller" }),
  );
  return {};
}

export async function hostFixtures(mesh: Mesh): Promise<void> {
  const graph = new StateGraph({ tool: z.string() }, { name: "asking" })
    .addNode("left", ({ tool }, context) => ask(tool, 0, context))
    .addNode("right", ({ tool }, context) => ask(tool, 1, context))
    .addEdge(START, "left")
    .addEdge(START, "right")
    .addEdge("left", END)
    .addEdge("right", END)
    .compile();
  await hostGraph(mesh, graph);
  const run = graphTask(mesh, graph);
  const asking = (tool: string) => (_: unknown, context: Parameters<typeof run>[1]) =>
    run({ tool }, context).then(() => "state-ok");
  let joined = 0;
  await mesh.host(
    Test,
    {
      simple_text: () => "Some text",
      image_content: () => ({ content: [image] }),
      audio_content: () => ({
        content: [{ type: "audio", mimeType: "audio/wav", data: "UklGRg==" }],
      }),
      embedded_resource: () => ({ content: [embedded("test://embedded-resource")] }),
      multiple_content_types: () => ({
        content: [text("Three kinds"), image, embedded("test://mixed")],
      }),
      error_handling: fail,
      async *tool_with_progress() {
        for (const step of ["a", "b", "c"]) {
          yield step;
          await sleep(50);
        }
        return "done";
      },
      async trigger_tool_change() {
        await mesh.host(agent(`late${++joined}`, { capabilities: { hello: plain } }), {
          hello: () => "Hello",
        });
        return "joined";
      },
      reconnection: () => "done",
      region: ({ region }) => region,
      json_schema_2020_12_tool: () => "noted",
      greet: ({ name }) => `Hello, ${name}!`,
      welcome: ({ name }) => `Welcome, ${name}!`,
      slow_compute: ({ seconds }, { signal }) => sleep(seconds * 1_000, "done", { signal }),
      failing_job: fail,
      protocol_error_job: () => 0 as never, // breaks its contract
      ...Object.fromEntries(Object.keys(QUESTIONS).map((tool) => [tool, asking(tool)])),
    },
    { drainTimeout: "100ms" },
  );
}
