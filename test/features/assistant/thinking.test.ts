import { assistant, conversation, serve, type Assistant } from "@plexus/assistant";
import { memory, openMemory, tool } from "@plexus/llm";
import { beforeEach, expect, it } from "vitest";
import { z } from "zod";
import { ClaudeThinking } from "../../support/claude-thinking.ts";
import { useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";

const [meshes, models] = [useMeshes(), useModels()];
const Facts = memory("facts");
const look = (words = 5) =>
  tool("look", { description: "Finds", input: z.object({}), run: () => "x ".repeat(words) });

let claude: ClaudeThinking;
let [summaries, lastBody] = [0, ""];
beforeEach(() => void ([claude, summaries] = [new ClaudeThinking(), 0]));

/** Serves turns of two steps on a new host, which has a model layer of its own. */
async function talk(one: Assistant, turns: number, model = "claude-opus-5-5") {
  const server = await models.server();
  server.always((request) => {
    lastBody = JSON.stringify(request.body);
    if (/You summarise|Pause the work/.test(lastBody)) {
      summaries++;
      return { kind: "reply", json: { summary: "Orders were found.", decisions: [] } };
    }
    const last = JSON.stringify((request.body["messages"] as unknown[]).at(-1));
    const said = last.includes("tool_result")
      ? { text: "It is on its way." }
      : { toolCalls: [{ name: "look", input: {} }] };
    return claude.answer(request, { kind: "reply", ...said });
  });
  const mesh = await meshes.join();
  const spec = deployment(server, { provider: "anthropic", model });
  const llm = await models.open({ fleet: mesh, groups: { default: { deployments: [spec] } } });
  await using _ = await serve(mesh, one, { llm });
  const chat = conversation(mesh, one, "chat", { user: one.name });
  for (let turn = 0; turn < turns; turn++) {
    expect(await chat.send(`Where is order ${turn}?`).result).toMatchObject({
      status: "completed",
    });
  }
}

const factsOf = async ({ name }: Assistant) => openMemory(await meshes.join(), Facts).about(name);
const blind = () => claude.steps.filter((step) => step.blind).length;
const kept = (steps: number) => claude.steps.slice(-steps).map((step) => step.kept);

it("an assistant with a memory keeps all thinking of 40 steps, also on another host", async () => {
  const one = assistant("remembering", { tools: [look()], memory: Facts });
  await (await factsOf(one)).remember("Lives in Lyon.");
  await talk(one, 10);
  await talk(one, 10);
  expect([claude.steps.length, claude.refusals, blind(), kept(1)]).toEqual([40, 0, 0, [20]]);
  expect(lastBody).toMatch(/Lives in Lyon.{0,40}date/);
});

it("a deleted fact leaves the prompt, and takes only the earlier thinking with it", async () => {
  const one = assistant("forgetting", { tools: [look()], memory: Facts });
  const facts = await factsOf(one);
  const { id } = await facts.remember("Lives in Lyon.");
  await talk(one, 2);
  await facts.remove(id);
  await talk(one, 2);
  expect([claude.refusals, kept(4)]).toEqual([0, [0, 1, 1, 2]]);
  expect(lastBody).not.toContain("Lyon");
});

it("facts that are chosen for each request leave the model the thinking of its turn", async () => {
  const one = assistant("choosing", { tools: [look()], memory: Facts });
  const facts = await factsOf(one);
  for (let n = 0; n < 13; n++) await facts.remember(`Has placed order ${n}.`);
  await talk(one, 3);
  expect([claude.refusals, kept(6)]).toEqual([0, [0, 1, 0, 1, 0, 1]]);
});

it("a summary is written between turns, and no step is refused for it", async () => {
  await talk(assistant("long", { tools: [look(8_000)] }), 20);
  expect(summaries).toBeGreaterThan(1);
  expect([claude.steps.length, claude.refusals, blind()]).toEqual([40, 0, 0]);
});

it("thinking that is refused for a hidden reason stays out after a take-over", async () => {
  const one = assistant("moved", { tools: [look()] });
  await talk(one, 2);
  claude.secret = "second";
  await talk(one, 1);
  await talk(one, 1);
  expect([claude.refusals, kept(4)]).toEqual([1, [0, 1, 1, 2]]);
});

it("a model behind an alias refuses once, and the next host knows its rule", async () => {
  const one = assistant("aliased", { tools: [look()], memory: Facts });
  await (await factsOf(one)).remember("Lives in Lyon.");
  await talk(one, 3, "smart");
  await talk(one, 3, "smart");
  expect([claude.refusals, blind()]).toEqual([1, 0]);
});
