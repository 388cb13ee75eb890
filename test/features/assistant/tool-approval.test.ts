import { anthropic } from "@ai-sdk/anthropic";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import {
  assistant,
  conversation,
  type AssistantOptions,
  type ToolApprovalStatus,
} from "@plexus/assistant";
import { agent } from "@plexus/core";
import { tool as ownTool } from "@plexus/llm";
import { dynamicTool, stepCountIs, streamText, tool, type ToolApprovalConfiguration } from "ai";
import { expect, it, vi } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { comparable, pageOf, reading, type Part } from "../../support/ui-parts.ts";

const rig = useAssistants();
const input = z.object({ usd: z.number().default(70) });
const run = vi.fn<() => string>(() => "paid");
const tools = { pay: tool({ inputSchema: input, execute: run, needsApproval: true }) };
const own = { description: "Pays", input, run };

function calling(name = "pay", given = {}) {
  run.mockClear();
  rig.provider.next({ kind: "reply", toolCalls: [{ id: "call-1", name, input: given }] });
}

async function asked(options: AssistantOptions, name?: string) {
  const { mesh } = await rig.host(assistant("shop", options));
  const chat = conversation(mesh, "shop", "c", { user: "ada" });
  calling(name);
  const { questions } = await chat.send("Pay").result;
  expect(run).not.toHaveBeenCalled();
  return { chat, questions };
}

const lastRead = () => (rig.provider.calls.at(-1)!.body["messages"] as unknown[]).at(-1);

function outcome(parts: Part[]) {
  const { approval, ...part } = comparable(parts).find(({ type }) => type === "tool-pay")!;
  const read = part["state"] !== "approval-requested" && lastRead();
  return { part, approval: { ...(approval as object), id: "" }, read, runs: run.mock.calls.length };
}

it.each<[string, ToolApprovalConfiguration<typeof tools, unknown>]>([
  ["not-applicable", { pay: "not-applicable" }],
  ["approved", { pay: { type: "approved", reason: "Small" } }],
  ["denied", { pay: "denied" }],
  ["user-approval", { pay: { type: "user-approval", reason: "Large" } }],
  ["a function without a result", () => undefined],
  [
    "a tool's function",
    {
      pay: async (given, { toolCallId, messages, runtimeContext }) => ({
        type: "denied",
        reason: JSON.stringify([given, toolCallId, messages.length, runtimeContext]),
      }),
    },
  ],
  [
    "one function",
    ({ toolCall, tools: all }) => ({
      type: "denied",
      reason: JSON.stringify([toolCall, all?.pay === tools.pay]),
    }),
  ],
])("page, model and tool get the same as with streamText for %s", async (_, toolApproval) => {
  const model = createOpenAICompatible({ name: "stub", baseURL: rig.provider.url })("stub");
  calling("pay", { usd: 5 });
  const result = streamText({
    model,
    tools,
    toolApproval,
    prompt: "Hello",
    stopWhen: stepCountIs(2),
  });
  const expected = outcome(await reading(result.toUIMessageStreamResponse()).done);
  const { mesh } = await rig.host(
    assistant("shop", { tools, toolApproval, show: { outputs: true } }),
  );
  const page = pageOf(mesh, "shop");
  calling("pay", { usd: 5 });
  const { done, chunks } = page.send();
  expect(outcome(await done)).toEqual(expected);
  expect(chunks.filter(({ type }) => type === "tool-input-available")).toHaveLength(1);
  expect(outcome(await page.reload())).toEqual(expected);
});

const Bank = agent("bank", { capabilities: { pay: { input, output: z.string() } } });
const client = {
  tools: async () => ({ pay: dynamicTool({ inputSchema: input, execute: run }) }),
  close() {},
};

it.each<[string, string, AssistantOptions]>([
  ["a background tool", "pay", { tools: [ownTool("pay", { ...own, background: true })] }],
  ["a client's dynamic tool", "pay", { tools: () => client }],
  ["a forced tool", "pay", { tools, toolChoice: "required", maxSteps: 5 }],
  ["a capability", "bank_pay", { tools: [Bank] }],
  ["a live agent's tool", "bank_pay", { tools: [{ agent: "bank" }] }],
])("%s runs only after the user has approved", async (_, name, options) => {
  await (await rig.meshes.join()).host(Bank, { pay: run });
  const { chat, questions } = await asked(
    {
      ...options,
      toolApproval: {
        [name]: ({ usd }: { usd: number }) => (usd > 50 ? "user-approval" : undefined),
      },
    },
    name,
  );
  expect(rig.provider.calls).toHaveLength(options.toolChoice ? 1 : 2);
  await chat.answer(questions[0]!.id, true, { asUser: true }).result;
  await expect.poll(() => run.mock.calls.length, { timeout: 20_000 }).toBe(1);
});

it("a rule can still deny a call that the user has approved", async () => {
  let status: ToolApprovalStatus = "user-approval";
  const { chat, questions } = await asked({ tools, toolApproval: () => status });
  status = { type: "denied", reason: "The account is frozen." };
  await chat.answer(questions[0]!.id, true, { asUser: true }).result;
  expect(run).not.toHaveBeenCalled();
  expect(JSON.stringify(lastRead())).toContain("frozen");
});

it.each(["approved", "user-approval"] as const)(
  "%s leaves a tool's approve to staff",
  async (pay) => {
    const { questions } = await asked({
      tools: [ownTool("pay", { ...own, approve: true })],
      toolApproval: { pay },
    });
    expect(questions).toMatchObject([{ answerer: "staff" }]);
  },
);

it.each<[string, AssistantOptions]>([
  ["throws", { tools, toolApproval: () => Promise.reject(new Error("No policy")) }],
  ["returns no status", { tools, toolApproval: () => true as never }],
  [
    "asks about a page's tool",
    { tools: { pay: { inputSchema: input } }, toolApproval: () => "user-approval" },
  ],
])("a rule that %s refuses the call", async (_, options) => {
  expect((await asked(options)).questions).toEqual([]);
  expect(JSON.stringify(lastRead())).toContain("unknown whether this is allowed");
});

it.each<[string, AssistantOptions]>([
  ["not in tools", { tools: { pays: tools.pay } }],
  ["the provider runs", { tools: { pay: anthropic.tools.webSearch_20250305() } }],
  ["page answers", { tools: { pay: { inputSchema: input } } }],
])("a rule that would guard nothing is refused: %s", async (text, options) => {
  const defined = assistant("shop", { ...options, toolApproval: { pay: "user-approval" } });
  await expect(rig.host(defined)).rejects.toThrow(text);
});
