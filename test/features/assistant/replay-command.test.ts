import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { assistant, conversation, serve } from "@plexus/assistant";
import { role } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import type { StubReply, StubRequest } from "@plexus/testing";
import { expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { plexus, startPlexus } from "../../support/cli.ts";
import { silent } from "../../support/mesh.ts";
import { ReplayProject, shopConversations, stepAsked, stepsOf } from "../../support/replays.ts";
import { startSecured } from "../../support/secured.ts";

const rig = useAssistants();
const FROM = ["--from", "chats.jsonl"];
const answer = (reply: (request: StubRequest) => StubReply & { latencyMs?: number }) =>
  rig.provider.always((request) => ({ kind: "reply", ...reply(request) }));
const calling = (name: string, input: unknown) => ({ toolCalls: [{ name, input }] });
const isJudged = ({ messages }: StubRequest) => messages[0]!.text.startsWith("You judge");

/** A project with exported conversations, and a provider that answers as they were recorded. */
function shop(count: number, more: StubReply & { latencyMs?: number } = {}) {
  const project = new ReplayProject(rig.provider, ["lookup", "refund"]);
  const steps = stepsOf(shopConversations(count));
  project.save(shopConversations(count));
  answer((request) => ({ ...steps.get(stepAsked(request)), ...more }));
  const read = (name: string) => readFileSync(join(project.folder, name), "utf8");
  return Object.assign(project, { steps, read });
}

it("the cap holds with 16 calls at once, and the next run pays only for the rest", async () => {
  const usage = { inputTokens: 60, outputTokens: 100 };
  using project = shop(30, { usage, latencyMs: 50 });
  const args = [...FROM, "--concurrency", "16"];
  const dry = await project.json(...args, "--dry-run");
  expect(dry).toMatchObject({ code: 0, conversations: 30, steps: 90, calls: 90 });
  expect((dry as unknown as { estimatedUsd: number }).estimatedUsd).toBeGreaterThan(0);
  expect(rig.provider.count).toBe(0);

  const capped = await project.json(...args, "--usd", "0.012");
  expect(capped).toMatchObject({ code: 1, verdict: "incomplete", stopped: "cap" });
  const paid = rig.provider.count;
  expect(capped.spentUsd).toBeCloseTo(paid * 160e-6, 9);
  expect(capped.spentUsd).toBeLessThanOrEqual(0.012);
  expect(capped.spentUsd).toBeGreaterThan(0.006);

  expect(await project.json(...args)).toMatchObject({
    code: 0,
    reused: paid,
    counts: { same: 90 },
  });
  expect(rig.provider.count).toBe(90);
  expect(readdirSync(join(project.folder, ".plexus", "replay"))).toEqual([]);
});

it("calls wait for the cap with their requests unchanged, and stop before a likely answer would exceed it", async () => {
  using project = shop(2);
  project.write("assistant.ts", project.read("assistant.ts").replace("maxTokens: 100,", ""));
  answer((request) => {
    const usage = { inputTokens: 0, outputTokens: Math.min(9_000, request.maxTokens ?? Infinity) };
    const cut = usage.outputTokens < 9_000 && ({ finishReason: "length" } as const);
    return { ...project.steps.get(stepAsked(request)), ...cut, usage, latencyMs: 20 };
  });
  // The longest answer costs $0.033, so this cap has room for two of the four calls at once.
  expect(await project.json(...FROM, "--usd", "0.09")).toMatchObject({ verdict: "unchanged" });

  const capped = await project.json(...FROM, "--usd", "0.025");
  expect(capped).toMatchObject({ stopped: "cap", counts: { replayed: 2, changed: 0, failed: 0 } });
  expect(capped.spentUsd).toBeLessThanOrEqual(0.025);
  expect(await project.json(...FROM)).toMatchObject({ verdict: "unchanged", reused: 2 });
  expect(rig.provider.calls.filter(({ maxTokens }) => maxTokens !== undefined)).toEqual([]);
});

/** Gives the project a model whose longest answer costs more than the default cap. */
function useClaude(project: ReturnType<typeof shop>, settings = ""): void {
  Object.assign(project.env, {
    PLEXUS_LLM_PROVIDER: "anthropic",
    PLEXUS_LLM_MODEL: "claude-sonnet-4-5",
    PLEXUS_LLM_API_KEY: "synthetic",
    PLEXUS_LLM_PRICE: "5,25",
  });
  project.write("assistant.ts", project.read("assistant.ts").replace("maxTokens: 100,", settings));
}

it("a model that thinks gets the same requests under any cap, one at a time under a small one", async () => {
  using project = shop(1);
  useClaude(project, 'reasoningEffort: "low",');
  const [small, large] = [await project.run(...FROM), await project.run(...FROM, "--usd", "100")];
  expect([small.code, large.code]).toEqual([0, 0]);
  expect(small.stderr).toContain("one at a time");
  expect(large.stderr).not.toContain("one at a time");
  const bodies = rig.provider.calls.map(({ body }) => JSON.stringify(body));
  expect(bodies[0]).toContain('"budget_tokens":16000');
  expect(bodies.slice(0, 3).toSorted()).toEqual(bodies.slice(3).toSorted());
});

it.each([0, 1])(
  "only one answer exceeds the cap after %i short ones, with a warning",
  async (short) => {
    using project = shop(4);
    useClaude(project);
    if (short) rig.provider.next({ kind: "reply", text: "Hello." });
    // Each of these answers costs $1.25, which its stream does not show.
    answer(() => ({ text: "Done.", usage: { inputTokens: 0, outputTokens: 50_000 } }));
    const { stdout, stderr } = await project.run(...FROM, "--json");
    expect(JSON.parse(stdout)).toMatchObject({ stopped: "cap", spentUsd: expect.closeTo(1.25, 1) });
    expect(stderr).toContain("may exceed the cap");
  },
);

it("an answer that reaches the cap is abandoned, charged, and neither compared nor kept", async () => {
  using project = shop(1);
  useClaude(project);
  rig.provider.next({ kind: "reply", text: `${"la".repeat(50)} `.repeat(600) });
  const capped = await project.json(...FROM, "--usd", "0.15");
  expect(capped).toMatchObject({ code: 1, stopped: "cap", counts: { replayed: 0, failed: 0 } });
  expect(capped.spentUsd).toBeGreaterThan(0.1);
  expect(capped.spentUsd).toBeLessThanOrEqual(0.15);
  expect(rig.provider.count).toBe(1);
  expect(await project.json(...FROM)).toMatchObject({ verdict: "unchanged", reused: 0 });
});

const unstreamedBodies = () =>
  rig.provider.calls.map(({ body }) =>
    JSON.stringify(body).replaceAll(/,"(?:stream|eager_input_streaming)":true/g, ""),
  );

it.each(["a structured answer", "a verdict"])("%s is abandoned at the cap too", async (kind) => {
  using project = shop(1);
  const isVerdict = kind === "a verdict";
  useClaude(project, isVerdict ? "" : "output: z.object({ reason: z.string() }),");
  const zod = `import { z } from ${JSON.stringify(import.meta.resolve("zod"))};`;
  project.write("assistant.ts", zod + project.read("assistant.ts"));
  const long = { reason: `${"la".repeat(50)} `.repeat(600), pass: true };
  answer((request) =>
    isVerdict && !JSON.stringify(request.body).includes("You judge")
      ? { text: "Hello." }
      : { json: long, usage: { inputTokens: 0, outputTokens: 15_000 } },
  );
  const judge = isVerdict ? ["--judge", "claude-sonnet-4-5"] : [];
  const capped = await project.json(...FROM, ...judge, "--usd", "0.15");
  expect(capped).toMatchObject({ stopped: "cap", counts: { failed: 0 } });
  expect(capped.spentUsd).toBeGreaterThan(0.1);
  expect(capped.spentUsd).toBeLessThanOrEqual(0.15);

  const before = unstreamedBodies();
  await project.json(...FROM, ...judge, "--usd", "100");
  expect(unstreamedBodies().slice(before.length)).toContain(before.at(-1));
});

it("a killed replay pays again only for the 16 calls that were under way", async () => {
  using project = shop(10);
  const recorded = (request: StubRequest) =>
    ({ kind: "reply", ...project.steps.get(stepAsked(request)) }) as const;
  rig.provider.next(recorded, recorded, recorded);
  rig.provider.always({ kind: "stall" });
  const args = ["replay", "support", ...FROM, "--concurrency", "16"];
  await using first = startPlexus(args, project.env, project.folder);
  await expect.poll(() => rig.provider.count, { timeout: 60_000 }).toBe(3 + 16);
  await first.kill("SIGKILL");
  rig.provider.always(recorded);
  expect(await project.json(...FROM)).toMatchObject({ reused: 3, counts: { same: 30 } });
  expect(rig.provider.count).toBe(30 + 16);
});

it("after Ctrl-C, a replay pays only for the rest although its instructions tell the time", async () => {
  using project = shop(2);
  const define = (hour: number) =>
    project.write(
      "assistant.ts",
      definition.replace(
        '" + id',
        `" + id + "; we open at ${hour}:00; " + new Date().toISOString()`,
      ),
    );
  const definition = project.read("assistant.ts");
  define(9);
  let interrupt: (() => void) | undefined;
  answer(() => {
    if (rig.provider.count >= 2) interrupt?.();
    return { text: "Hello.", latencyMs: interrupt ? 300 : 0 };
  });
  const args = ["replay", "support", ...FROM, "--concurrency", "1"];
  await using first = startPlexus(args, project.env, project.folder);
  interrupt = () => ((interrupt = undefined), void first.kill("SIGINT"));
  await first.exited;
  const paid = rig.provider.count;
  expect(paid).toBeGreaterThan(0);
  // Without money, a run can only use stored answers, and keeps them.
  const reused = async () => {
    const site = { cwd: project.folder, env: project.env, alone: true };
    const { stdout } = await plexus([...args, "--json", "--usd", "0.000001"], site);
    return (JSON.parse(stdout) as { reused: number }).reused;
  };
  expect(await reused()).toBe(paid);
  define(3);
  expect(await reused()).toBe(0);
}, 90_000);

it("other words count as a change only if a judge says so", async () => {
  using project = shop(1);
  answer((request) => {
    if (isJudged(request)) {
      const pass = !request.messages[1]!.text.includes('"answer":"It is lost."');
      return { json: { reason: "Shipped is not lost.", pass } };
    }
    const step = stepAsked(request);
    return (
      { "c0#1": { text: "It is lost." }, "c0#2": { text: "My pleasure." } }[step] ??
      project.steps.get(step)!
    );
  });
  expect(await project.json(...FROM)).toMatchObject({
    code: 0,
    verdict: "unjudged",
    counts: { wording: 2, changed: 0 },
  });
  expect(await project.json(...FROM, "--judge", "stub")).toMatchObject({
    code: 1,
    counts: { same: 2, answer: 1 },
    steps: [{ difference: "answer", reason: "Shipped is not lost." }],
  });
});

it("plexus llm compare asks the same judge, and counts its cost", async () => {
  using project = shop(1);
  project.write("prompts.jsonl", '{"prompt":"Capital of Italy?","expected":"Rome"}');
  const usage = { inputTokens: 10, outputTokens: 10 };
  answer((request) =>
    isJudged(request)
      ? { json: { reason: "Same city.", pass: true }, usage }
      : { text: "Roma", usage },
  );
  const args = ["llm", "compare", "prompts.jsonl", "--judge", "stub", "--json"];
  const { stdout } = await plexus(args, { cwd: project.folder, env: project.env });
  expect(JSON.parse(stdout)).toMatchObject({ spentUsd: 0.00004, models: [{ passed: 1 }] });
});

it("customers' text stays text in the page and at the terminal", async () => {
  using project = shop(1);
  const text = '"><script>alert(1)</script>\u001B[2J\u202E';
  const messages = [
    { role: "user", content: text },
    { role: "assistant", content: text },
  ];
  project.write("chats.jsonl", JSON.stringify({ id: text, messages }));
  answer(() => ({ text, ...calling("refund", { [text]: text }) }));
  const { stdout, code } = await project.run(...FROM, "--html", "report.html");
  const page = project.read("report.html");
  expect(code).toBe(1);
  expect(stdout).toContain("1 of 1 steps changed");
  expect(page).toContain("&#34;&#62;&#60;script&#62;alert(1)");
  for (const raw of ["<script", "\u001B", "\u202E"]) expect(page).not.toContain(raw);
  for (const raw of ["\u001B", "\u202E"]) expect(stdout).not.toContain(raw);
});

it("a step is exported as a record of a Braintrust dataset", async () => {
  using project = shop(1);
  await project.run(...FROM, "--braintrust", "steps.jsonl");
  const rows = project.read("steps.jsonl").trim().split("\n");
  expect(rows).toHaveLength(3);
  expect(JSON.parse(rows[1]!)).toMatchObject({
    input: {
      messages: [
        { role: "system", content: "Conversation c0" },
        { role: "user", content: "Where is order A0?" },
        { role: "assistant", tool_calls: [{ id: "a", function: { name: "lookup" } }] },
        { role: "tool", tool_call_id: "a", content: "shipped" },
      ],
    },
    expected: { role: "assistant", content: "Order A0 has shipped." },
  });
  expect(rig.provider.count).toBe(0);
});

it("a bad line or option is named before anything is paid", async () => {
  using project = shop(1);
  project.write("bad.jsonl", `${project.read("chats.jsonl")}\n{"messages":`);
  const refusals = [
    [["--from", "bad.jsonl"], "bad.jsonl:2"],
    [[...FROM, "--feedback", "down"], "no time, tenant or feedback"],
    [[...FROM, "--speaker", "billing"], "exports no assistant billing"],
    [[...FROM, "--model", "unpriced", "--usd", "1"], "--usd cannot hold"],
    [[...FROM, "--html", "missing/report.html"], "--html"],
  ] as const;
  for (const [args, text] of refusals)
    expect(await project.run(...args)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(text),
    });
  expect(rig.provider.count).toBe(0);
});

it("skips the lines that it cannot read if told to, and applies toModelOutput to the others", async () => {
  using project = shop(0);
  const part = {
    type: "tool-card",
    toolCallId: "c",
    state: "output-available",
    input: {},
    output: "4111",
  };
  const messages = [
    { id: "u", role: "user", parts: [{ type: "text", text: "Card?" }] },
    { id: "a", role: "assistant", parts: [part, { type: "text", text: "On file." }] },
  ];
  project.write("page.jsonl", `{"messages":\n${JSON.stringify(messages)}\n[{"role":"robot"}]`);
  const card = `{ inputSchema: { [Symbol.for("vercel.ai.schema")]: true, jsonSchema: {}, validate: undefined },
    execute: run, toModelOutput: () => ({ type: "text", value: "masked" }) }`;
  const plain = project.read("assistant.ts");
  const handing = plain.replace("maxTokens:", 'handoffs: [{ assistant: "cards" }], maxTokens:');
  const definitions = [
    [plain.replace("})),", `})).concat({ card: ${card} }),`), "masked"],
    [`${handing} export const cards = assistant("cards", { tools: { card: ${card} } });`, "masked"],
    [handing, "withheld"],
  ] as const;
  answer(() => ({ text: "On file." }));
  for (const [at, [source, read]] of definitions.entries()) {
    project.write(`${at}.ts`, source);
    const before = rig.provider.count;
    const { stderr } = await project.run(
      "--from",
      "page.jsonl",
      "--skip-invalid",
      "--definition",
      `${at}.ts`,
    );
    expect(stderr).toMatch(/Skipped page.jsonl:1[^]*Skipped page.jsonl:3/);
    expect(stderr.includes("Export assistant cards")).toBe(read === "withheld");
    const prompts = JSON.stringify(rig.provider.calls.slice(before).map((one) => one.messages));
    expect(prompts.match(/masked|withheld|4111/g)).toEqual([read]);
  }
});

it("staff who may only read replay protected conversations, the riskiest step first", async () => {
  const input = z.object({ order: z.string() });
  const refund = tool("refund", { description: "Pays", input, approve: true, run: () => "paid" });
  const instructions = "The old prompt";
  const options = { instructions, tools: [refund], version: "v1", forgettable: true };
  const support = assistant("support", { ...options, protection: "confidential" });
  await using secured = await startSecured(
    [
      role("host", { hosts: [support], runs: [support], models: true }),
      role("staff", { reads: [support] }),
    ],
    { log: silent },
  );
  const mesh = await secured.join("host", "host");
  await using llm = await openModels({ model: { model: "stub", baseUrl: rig.provider.url } });
  await using _ = await serve(mesh, support, { llm });
  const old = ({ messages }: StubRequest) =>
    messages.at(-1)!.text === "Refund A7" ? calling("refund", { order: "A7" }) : { text: "I see." };
  answer(old);
  const chat = conversation(mesh, support, "angry", { user: "ada", tenant: "acme" });
  await chat.send("Hi").result;
  const { questions } = await chat.send("Refund A7").result;
  await chat.answer(questions[0]!.id, { approved: false, reason: "Used" }).result;
  const { turn } = await chat.send("Please!").result;
  await chat.feedback({ turn, rating: "down" });
  await conversation(mesh, support, "calm", { user: "bo" }).send("Hi").result;

  using project = new ReplayProject(rig.provider, ["lookup", "refund"]);
  const changes: Record<string, StubReply> = {
    Hi: calling("lookup", {}),
    "Refund A7": { text: "That is not possible." },
    "Please!": calling("refund", { order: "A7" }),
  };
  answer((request) => {
    const isOld = request.messages[0]!.text === instructions;
    return (!isOld && changes[request.messages.at(-1)!.text]) || old(request);
  });
  const staff = ["--server", secured.url, "--creds", await secured.issue("ann", "staff")];
  const stored = await project.json(...staff, "--feedback", "down", "--noise");
  expect(stored).toMatchObject({
    conversations: 1,
    counts: { replayed: 5, changed: 3, risky: 2 },
    noise: { steps: 5, changed: 0, repeated: 0, exceeded: true },
    refused: { recorded: 1, repeated: 0 },
    steps: [
      { risks: ["repeats-refused", "needs-approval"], feedback: { rating: "down" } },
      { risks: ["was-refused"], definition: { version: "v1" } },
      { risks: [] },
    ],
  });

  await project.run(...staff, "--save", "saved.jsonl");
  const saved = await project.json("--from", "saved.jsonl", "--feedback", "down", "--noise");
  expect(saved.steps).toEqual(stored.steps);
  const other = await project.json("--from", "saved.jsonl", "--recorded", "--model", "other");
  expect(other).toMatchObject({ code: 0, counts: { same: 6 } });
  expect(rig.provider.calls.at(-1)).toMatchObject({ model: "other", tools: ["refund"] });
  expect(project.hasRunTool).toBe(false);
});
