// The requests that a replay rebuilds are compared with those that the provider has received in the conversation.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  Candidate,
  assistant,
  conversation,
  readRecording,
  recordingOf,
  replaySteps,
  type Assistant,
  type ReplayStep,
} from "@plexus/assistant";
import { memory, openMemory, openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { StubCall } from "@plexus/testing";
import { expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const input = z.object({ order: z.string() });
const run = vi.fn<(given: { order: string }) => string>(({ order }) => `Order ${order} is done.`);
const lookup = tool("lookup", { description: "Finds an order", input, run });
const refund = tool("refund", { description: "Refunds an order", input, approve: true, run });
const calling = (name: string, given: unknown = { order: "A7" }) =>
  rig.provider.next({ kind: "reply", toolCalls: [{ name, input: given }] });
const ADA = { user: "ada", tenant: "acme" };

function promptOf({ body }: StubCall) {
  const { stream: _, stream_options: __, ...prompt } = body;
  return prompt;
}

const isStep = ({ did, messages }: StubCall) =>
  did === "reply" && messages[0]!.text.startsWith("You help");

/** The requests of the conversation's steps that the provider has answered. */
function answered(): unknown[] {
  return rig.provider.calls.filter(isStep).map(promptOf);
}

/** Replays a conversation through its saved form, and returns what the provider gets for the candidate and for the recorded definition. */
async function rebuilt(mesh: Mesh, defined: Assistant, id = "c", home = defined.name) {
  const stored = await readRecording(mesh, home, { id, ...ADA });
  const recording = recordingOf(JSON.parse(JSON.stringify(stored)), home, "");
  const spec = { model: "stub", baseUrl: rig.provider.url, price: { input: 1, output: 1 } };
  await using models = await openModels({ model: spec });
  const model = async () => ({ models, route: "default" });
  const { signal } = new AbortController();
  const candidate = new Candidate({ assistant: defined, model, lend: () => model, mesh, signal });
  const how = { candidate, speaker: defined.name, withOld: true, rank: models.rank.bind(models) };
  const runs = run.mock.calls.length;
  const all = await Array.fromAsync(replaySteps(recording, how));
  expect(all.filter(({ is }) => is === "failed")).toEqual([]);
  const steps = all.filter((step): step is ReplayStep => step.is === "ready");
  const sent = { candidate: [] as unknown[], old: [] as unknown[] };
  for (const step of steps) {
    for (const side of ["candidate", "old"] as const) {
      await models.generate("default", step[side]!.ask);
      sent[side].push(promptOf(rig.provider.calls.at(-1)!));
    }
  }
  expect(run).toHaveBeenCalledTimes(runs);
  return { ...sent, steps, recording };
}

async function expectExact(mesh: Mesh, defined: Assistant, count: number) {
  const live = answered();
  const { candidate, old, steps } = await rebuilt(mesh, defined);
  expect(live).toHaveLength(count);
  expect(old).toEqual(live);
  expect(candidate).toEqual(live);
  expect(steps.flatMap(({ caveats }) => caveats)).toEqual([]);
  return steps;
}

it("a replay rebuilds prompts with context, files, late results, regenerations and edits", async () => {
  const support = assistant("support", {
    context: z.object({ plan: z.string() }),
    instructions: ({ context, user }) => `You help ${user}, on plan ${context.plan}.`,
    tools: ({ context }) => (context.plan === "pro" ? [lookup, refund] : [lookup]),
    temperature: 0.3,
  });
  const { mesh } = await rig.host(support);
  const chat = conversation(mesh, support, "c", ADA);
  const file = { mediaType: "text/plain", name: "long.txt", data: btoa("line\n".repeat(4_000)) };
  calling("lookup");
  await chat.send("Where is A7?", { context: { plan: "free" }, attachments: [file] }).result;
  calling("refund");
  const context = { plan: "pro" };
  const { questions } = await chat.send("Refund it", { context }).result;
  await chat.send("And meanwhile?", { context }).result;
  await chat.answer(questions[0]!.id, { approved: false, reason: "Too late" }).result;
  await chat.send("Thanks", { id: "thanks", context }).result;
  await chat.regenerate().result;
  await chat.send("No thanks", { replaces: "thanks", context }).result;

  const steps = await expectExact(mesh, support, 9);
  expect(steps[2]!.recorded.calls).toEqual([
    { name: "refund", input: { order: "A7" }, approval: "needed", refused: { reason: "Too late" } },
  ]);
});

it("a replay rebuilds prompts behind summaries, and after the provider has refused one", async () => {
  const support = assistant("support", { instructions: "You help.", summary: { maxTokens: 200 } });
  const { mesh } = await rig.host(support);
  const chat = conversation(mesh, support, "c", ADA);
  const summary = { summary: "Ada has told stories.", decisions: [] };
  let hasExpired = false;
  rig.provider.always(({ messages, body }) => {
    if (messages[0]!.text !== "You help.") return { kind: "reply", json: summary };
    const isRefused = hasExpired && JSON.stringify(body).includes('"image_url"');
    return isRefused ? { kind: "status", status: 400, message: "Cannot download" } : undefined;
  });
  for (const story of ["one", "two", "three", "four"])
    await chat.send(`${story} `.repeat(90)).result;
  const image = { mediaType: "image/png", url: "https://files.example/expired.png" };
  await chat.send("Look", { attachments: [image] }).result;
  hasExpired = true;
  expect((await chat.send("And now?").result).leftOut).toBeDefined();
  await chat.send("And then?").result;
  hasExpired = false;

  expect(JSON.stringify(answered())).toContain("Ada has told stories.");
  await expectExact(mesh, support, 7);
});

it("a replay rebuilds prompts with checks, an output schema and more tools than are offered", async () => {
  const many = ["a", "b", "c", "d"].map((name) => tool(name, { description: name, input, run }));
  const support = assistant("support", {
    instructions: "You help.",
    tools: [...many, lookup],
    maxTools: 3,
    output: z.object({ done: z.boolean() }),
    checks: { before: ({ text }) => ({ rewrite: text.replaceAll(/\d/g, "x") }) },
  });
  const { mesh } = await rig.host(support);
  calling("find_tools", { query: "d" });
  calling("lookup");
  rig.provider.next({ kind: "reply", json: { done: true } });
  await conversation(mesh, support, "c", ADA).send("Find the order of card 4111").result;
  expect(await expectExact(mesh, support, 3)).toHaveLength(3);
});

it("a replay rebuilds the prompts of both speakers of a hand-off", async () => {
  const billing = assistant("billing", { instructions: "You help with bills.", version: "b1" });
  const support = assistant("support", { instructions: "You help.", handoffs: [billing] });
  await rig.host(billing);
  const { mesh } = await rig.host(support);
  const chat = conversation(mesh, support, "c", ADA);
  calling("transfer_to_billing", {});
  expect((await chat.send("My bill").result).definition).not.toHaveProperty("version");
  expect((await chat.send("And the next?").result).definition).toMatchObject({ version: "b1" });

  const live = answered();
  const [first, second] = [
    await rebuilt(mesh, support),
    await rebuilt(mesh, billing, "c", "support"),
  ];
  expect([first.old, second.old]).toEqual([live.slice(0, 1), live.slice(1)]);
  expect([...first.candidate, ...second.candidate]).toEqual(live);
});

it("a replay rebuilds a turn that a message has steered and that a deploy has changed halfway", async () => {
  const [began, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const slow = () => (began.resolve(), released.promise);
  const tools = [tool("slow", { description: "Waits", input, run: slow })];
  const next = assistant("support", { instructions: "You help better.", tools, version: "v2" });
  const first = await rig.host({ ...next, instructions: "You help.", version: "v1" });
  const mesh = await rig.meshes.join();
  const chat = conversation(mesh, next, "c", ADA);
  calling("slow");
  const turn = chat.send("Where is A7?");
  await began.promise;
  await chat.send("I meant B12", { whileBusy: "steer" }).accepted;
  const drained = first.drain();
  released.resolve();
  await drained;
  await rig.host(next);
  expect((await turn.result).definition).toMatchObject({ version: "v1" });

  const live = answered();
  expect(JSON.stringify(live.at(-1))).toContain("I meant B12");
  expect((await rebuilt(mesh, next)).old).toEqual(live);
});

it("a replay gives the old definition a skill as it was, and the candidate as it is now", async () => {
  const skills = mkdtempSync(join(tmpdir(), "plexus-skills-"));
  onTestFinished(() => rmSync(skills, { recursive: true }));
  const write = (name: string, text: string) => {
    mkdirSync(join(skills, name), { recursive: true });
    writeFileSync(
      join(skills, name, "SKILL.md"),
      `---\nname: ${name}\ndescription: On ${name}\n---\n${text}`,
    );
  };
  write("returns", "Allow 30 days.");
  write("gifts", "Wrap them.");
  const support = assistant("support", { instructions: "You help.", skills });
  const { mesh } = await rig.host(support);
  const chat = conversation(mesh, support, "c", ADA);
  calling("load_skill", { name: "returns" });
  await chat.send("Can I return it?").result;
  await chat.send("Thanks").result;
  const live = answered();
  await expectExact(mesh, support, 3);

  write("returns", "Allow 60 days.");
  const { old, candidate, recording } = await rebuilt(mesh, support);
  expect(old).toEqual(live);
  expect(JSON.stringify(candidate.at(-1))).toContain("Allow 60 days.");
  expect(JSON.stringify(recording).match(/Allow 30 days|Wrap them/g)).toEqual(["Allow 30 days"]);
});

it("a replay rebuilds prompts with the tools about jobs, and with a job's late result", async () => {
  const dig = tool("dig", { description: "Digs", input, background: true, run });
  const support = assistant("support", { instructions: "You help.", tools: [dig] });
  const { mesh } = await rig.host(support);
  const chat = conversation(mesh, support, "c", ADA);
  calling("dig");
  const { position } = await chat.send("Dig").result;
  await until(chat.follow({ after: position }), ({ type }) => type === "turn-end");
  expect(await expectExact(mesh, support, 3)).toHaveLength(3);
});

it("a fork has the definition of its turns, although an edit has abandoned the first one", async () => {
  const support = assistant("support", { instructions: "You help." });
  const { mesh } = await rig.host(support);
  const chat = conversation(mesh, support, "c", ADA);
  await chat.send("Hi", { id: "hi" }).result;
  await chat.send("Hello", { replaces: "hi" }).result;
  await chat.fork({ id: "copy" });
  const live = answered();
  expect((await rebuilt(mesh, support, "copy")).old).toEqual(live.slice(1));
});

it("a replay tells the facts of a memory, but none that was deleted", async () => {
  const guests = memory("guests");
  const support = assistant("support", { instructions: "You help.", memory: guests });
  const { mesh } = await rig.host(support);
  const facts = openMemory(mesh, guests).about("ada", { tenant: "acme" });
  const { id } = await facts.remember("Ada is vegan.");
  const chat = conversation(mesh, support, "c", ADA);
  calling("remember", { text: "Ada lives in Rome." });
  await chat.send("I live in Rome").result;
  await chat.send("Book a table").result;
  expect(JSON.stringify(answered())).toContain("vegan");
  await expectExact(mesh, support, 3);

  await facts.remove(id);
  const after = await rebuilt(mesh, support);
  expect(JSON.stringify([after.old, after.recording])).not.toContain("vegan");
  expect(after.steps[0]!.caveats).toEqual([expect.stringContaining("facts of the memory")]);
});

it("a replay offers a provider's own tool so that the provider cannot run it", async () => {
  const { mesh } = await rig.host(assistant("support", { instructions: "You help." }));
  await conversation(mesh, "support", "c", ADA).send("Hi").result;
  const { anthropic } = await import("@ai-sdk/anthropic");
  const { steps } = await rebuilt(
    mesh,
    assistant("support", {
      tools: { search: anthropic.tools.webSearch_20250305() },
      providerOptions: { anthropic: { mcpServers: [{ name: "shop" }] } },
    }),
  );
  const { tools, providerOptions } = steps[0]!.candidate.ask;
  expect(tools!.map(({ name, provider }) => [name, provider])).toEqual([["search", undefined]]);
  expect(providerOptions).toEqual({ anthropic: {} });
});

it("a definition's functions read the time of the recorded turn", async () => {
  const began = Date.now();
  const support = assistant("support", {
    instructions: (_, { now }) => `You help at ${now.getTime()}`,
    tools: (_, { now }) => [tool("lookup", { description: now.toISOString(), input, run })],
  });
  const { mesh } = await rig.host(support);
  for (const text of ["Hi", "And now?"])
    await conversation(mesh, support, "c", ADA).send(text).result;
  const [first, second] = rig.provider.calls.map(({ messages }) =>
    Number(messages[0]!.text.split(" ").at(-1)),
  );
  expect(first).toBeGreaterThanOrEqual(began);
  expect(second).toBeGreaterThan(first!);
  await expectExact(mesh, support, 2);
});

it("rebuilds the requests of an assistant with the options of streamText", async () => {
  const defined = assistant("shop", {
    instructions: "You help.",
    tools: [lookup],
    toolApproval: { lookup: "user-approval" },
    toolChoice: { type: "tool", toolName: "lookup" },
    reasoning: "low",
    topP: 0.4,
    seed: 7,
    stopSequences: ["END"],
  });
  const { mesh } = await rig.host(defined);
  calling("lookup");
  await conversation(mesh, "shop", "c", ADA).send("Where is A7?").result;
  const live = answered();
  expect(live).toMatchObject([{ reasoning_effort: "low", top_p: 0.4, seed: 7, stop: ["END"] }]);
  const { candidate, old, steps } = await rebuilt(mesh, defined);
  expect([candidate, old]).toEqual([live, live]);
  expect(steps[0]!.candidate.tools).toMatchObject([{ approve: true }]);
});
