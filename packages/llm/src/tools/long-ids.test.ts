import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../test/support/mesh.ts";
import { deployment, useModels } from "../../../../test/support/models.ts";
import { agentTools } from "./agent-tools.ts";
import { agentTool, tool, type Tool } from "./tool.ts";

const meshes = useMeshes();
const models = useModels();
const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => unknown };
/** A number would write them as …7000 and …00000. */
const IDS = ["7301442918273647123", "7301442918273600011"];
const description = "Opens a ticket";

/** Has a model call a tool once with each input, and returns what it reads. */
async function outputsOf(
  one: Tool,
  inputs: unknown[],
  provider: "openai" | "anthropic" | "google" = "openai",
) {
  const server = await models.server();
  const llm = await models.open({
    groups: { desk: { deployments: [deployment(server, { provider })] } },
  });
  const toolCalls = inputs.map((input) => ({ name: one.name, input }));
  let steps = 0;
  server.always(() =>
    steps++ === 0 ? { kind: "reply", toolCalls } : { kind: "reply", text: "Done" },
  );
  const { messages } = await llm.run("desk", { prompt: "Open them", tools: [one] });
  return messages.flatMap((it) => (it.role === "tool" ? it.results : [])).map((it) => it.output);
}

const bare = IDS.map((id) => ({ id: rawJSON(id) }));
const opener = (id: z.ZodType) =>
  tool("open", { description, input: z.object({ id }), run: (input) => String(input.id) });
const why = IDS.map(() => expect.stringContaining("loses digits") as string);

test.each(["openai", "anthropic", "google"] as const)(
  "a long id that %s writes as a bare number is exact or refused",
  async (provider) => {
    expect(await outputsOf(opener(z.string()), bare, provider)).toEqual(IDS);
    expect(await outputsOf(opener(z.bigint()), bare, provider)).toEqual(IDS);
    expect(await outputsOf(opener(z.coerce.number().nullable()), bare, provider)).toEqual(why);
    expect(await outputsOf(opener(z.number()), [{ id: 3e18 }], provider)).toEqual([String(3e18)]);
  },
);

const desk = (input: z.ZodType) =>
  agent("desk", { capabilities: { open: { description, input, output: z.string() } } });

test("a tool of an agent without a contract refuses a long id too", async () => {
  const mesh = await meshes.join();
  await mesh.host(desk(z.object({ id: z.coerce.number() })), { open: () => "opened" });
  const [open] = await agentTools(mesh, "desk");
  expect(await outputsOf(open!, bare)).toEqual(why);
});

test("the tool of an agent does not run without a field that the model was offered", async () => {
  const mesh = await meshes.join();
  await mesh.host(desk(z.object({})), { open: () => "opened" });
  const open = agentTool(mesh, desk(z.object({ draft: z.boolean().optional() })), "open");
  expect(await outputsOf(open, [{ draft: true }, { stray: true }])).toEqual([
    expect.stringContaining("does not know the field draft"),
    "opened",
  ]);
});
