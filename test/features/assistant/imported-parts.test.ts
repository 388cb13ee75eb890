import { assistant, conversation } from "@plexus/assistant";
import { tool as ownTool } from "@plexus/llm";
import { dynamicTool, simulateReadableStream, tool, validateUIMessages } from "ai";
import { MockLanguageModelV3 } from "ai/test";
import { expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { call, say } from "../../support/chat-page.ts";
import { statesOfAnswer } from "../../support/stored-messages.ts";
import { comparable, pageOf } from "../../support/ui-parts.ts";

const rig = useAssistants();
const text = (words: string) => ({ type: "text", text: words });
const user = (id: string) => ({ id, role: "user", parts: [text("Hi")] });
const inputSchema = z.object({ a: z.number() });

async function open(show = {}, tools: ReturnType<typeof ownTool>[] = []) {
  const { mesh } = await rig.host(assistant("shop", { show: { outputs: true, ...show }, tools }));
  const chatOf = (id: string) => conversation(mesh, "shop", id, { user: "ada" });
  return { mesh, chatOf, chat: chatOf("c"), page: pageOf(mesh, "shop") };
}

const finish = (unified: string) => ({
  type: "finish",
  finishReason: { unified },
  usage: { inputTokens: {}, outputTokens: {} },
});

/** The states of an answer with each kind of part that a model makes. */
function richAnswer() {
  const providerMetadata = { anthropic: { signature: "SIGNATURE" } };
  const block = (type: string, id: string, delta: string) => [
    { type: `${type}-start`, id, providerMetadata },
    { type: `${type}-delta`, id, delta },
    { type: `${type}-end`, id },
  ];
  const called = (toolName: string, more = {}) => [
    { type: "tool-input-start", id: toolName, toolName, ...more },
    {
      type: "tool-call",
      toolCallId: toolName,
      toolName,
      input: '{"a":1}',
      providerMetadata,
      ...more,
    },
  ];
  const steps = [
    [
      ...block("reasoning", "r", "THOUGHT"),
      ...called("search", { providerExecuted: true, dynamic: true }),
      { type: "tool-result", toolCallId: "search", toolName: "search", result: "FOUND" },
      { type: "source", sourceType: "url", id: "s", url: "https://a.invalid", providerMetadata },
      ...block("text", "1", "One. "),
      ...["track", "broken", "remote"].flatMap((name) => called(name)),
      ...block("text", "2", "Two."),
      finish("tool-calls"),
    ],
    [
      { type: "file", mediaType: "image/png", data: "AAAA" },
      ...block("text", "3", "Done."),
      finish("stop"),
    ],
  ];
  const model = new MockLanguageModelV3({
    doStream: async () => ({
      stream: simulateReadableStream({ chunks: steps.shift() as never[] }),
    }),
  });
  return statesOfAnswer(model, {
    track: tool({ inputSchema, execute: () => "Lyon" }),
    broken: tool({ inputSchema, execute: (): Promise<string> => Promise.reject(new Error("No")) }),
    remote: dynamicTool({ inputSchema, execute: () => "far" }),
  });
}

it("an answer of streamText shows on a page as it did, and the model reads only its texts and its own calls", async () => {
  const { chat, page } = await open({ exceptions: true, reasoning: true });
  const answer = (await richAnswer()).at(-1)!;
  const data = { type: "data-card", id: "k", data: { attachments: [{ data: 1 }] } };
  const parts = [...answer.parts, data, { type: "custom", kind: "a.b" }];
  const file = { type: "file", mediaType: "image/png", url: "https://a.invalid/a.png" };
  const asked = {
    id: "u",
    role: "user",
    metadata: { at: 1 },
    parts: [text("A"), file, data, text("B")],
  };
  const messages = [asked, { ...answer, parts, metadata: { tokens: 7 } }];
  await chat.import(messages);
  expect(await chat.export()).toEqual(messages);
  const shown = await page.messages();
  expect(shown[0]).toEqual(asked);
  expect(shown[1]!.metadata).toEqual({ tokens: 7, status: "completed" });
  expect(comparable(shown[1]!.parts)).toEqual(comparable(parts));
  expect(JSON.stringify(shown)).not.toContain("SIGNATURE");
  await chat.send("More").result;
  const sent = JSON.stringify(rig.provider.calls[0]!.body["messages"]);
  expect(sent).toMatch(/One\. Two\..*Lyon.*Done\./);
  expect(sent).not.toMatch(/SIGNATURE|THOUGHT|search|FOUND/);
});

it("an answer that was stopped after any chunk is imported, and a page gets only what the assistant shows", async () => {
  const { chat, page } = await open({ sources: false });
  const states = await richAnswer();
  const messages = states.flatMap((one, at) => [user(`u${at}`), one]);
  await chat.import(messages);
  expect(await chat.export()).toEqual(messages);
  const shown = await validateUIMessages({ messages: await page.messages() });
  expect(JSON.stringify(shown)).not.toMatch(/THOUGHT|source-url|"streaming"|input-streaming/);
  const { events } = await chat.history({ turns: 100 });
  const made = events.flatMap((one) => (one.type === "reply" ? one.toolCalls : []));
  expect(events.flatMap((one) => (one.type === "tool-result" ? one.call : []))).toEqual(made);
  expect((await chat.send("More").result).status).toBe("completed");
});

const paying = (id: string, state: string, approval: object, more = {}) => {
  return {
    type: "tool-pay",
    toolCallId: id,
    input: {},
    state,
    approval: { id, ...approval },
    ...more,
  };
};

it("finished approvals keep their decision, an open one never runs, and empty messages stay", async () => {
  const { chat, page } = await open();
  const decided = [
    paying("1", "output-available", { approved: true }, { output: "paid" }),
    paying("2", "output-denied", { approved: false, reason: "Too much" }),
  ];
  await chat.import([
    user("u"),
    { id: "a", role: "assistant", parts: [...decided, paying("3", "approval-requested", {})] },
    { ...user("v"), parts: [text("")] },
    { id: "b", role: "assistant", parts: [] },
  ]);
  const [, answer, ...empty] = await validateUIMessages({ messages: await page.messages() });
  expect(comparable(answer!.parts.slice(1, 3))).toEqual(decided);
  expect(answer!.parts[3]).toMatchObject({ errorText: expect.stringContaining("never") as string });
  expect(empty).toMatchObject([{ parts: [text("")] }, { metadata: { status: "stopped" } }]);
});

it("OpenAI's messages may have reasoning, citations, refusals, null content and unfinished calls", async () => {
  const { chat, page } = await open({ reasoning: true });
  const annotations = [{ type: "url_citation", url_citation: { url: "https://a.invalid" } }];
  const cut = { id: "1", type: "function", function: { name: "track", arguments: '{"a' } };
  const messages = [
    { role: "user", content: "Hi" },
    { role: "developer", content: "OLD PROMPT" },
    { role: "assistant", content: "Yes", reasoning_content: "Hm", refusal: null, annotations },
    { role: "assistant", content: [{ type: "refusal", refusal: "No" }] },
    { role: "assistant", content: null, tool_calls: [cut] },
  ];
  await chat.import(messages);
  expect(await chat.export({ format: "openai" })).toEqual(messages);
  expect((await page.reload()).map((one) => one["text"] ?? one["type"]).join()).toBe(
    "step-start,Hm,Yes,source-url,step-start,No,step-start,tool-track",
  );
});

it("an answer that waited for the user's tool is exported as one message, and survives an import", async () => {
  const pick = ownTool("pick", {
    description: "Asks",
    input: z.object({}),
    output: z.string(),
    by: "user",
  });
  const { chat, chatOf, page } = await open({}, [pick]);
  rig.provider.next(call("pick"), say("Seat 1A."));
  const { questions } = await chat.send("Book").result;
  await chat.answer(questions[0]!.id, { output: "1A" }).result;
  const messages = await chat.export();
  expect(messages.map(({ id }) => id)).toEqual((await page.messages()).map(({ id }) => id));
  expect(messages[1]!["parts"]).toMatchObject([{}, { output: "1A" }, {}, text("Seat 1A.")]);
  await chatOf("copy").import(messages);
  expect(await chatOf("copy").export()).toEqual(messages);
});

it("a call that a person has refused is exported with the decision", async () => {
  const input = z.object({});
  const pay = ownTool("pay", { description: "Pays", input, approve: true, run: () => "paid" });
  const { mesh } = await rig.host(assistant("shop", { tools: [pay], userApproves: ["pay"] }));
  const chat = conversation(mesh, "shop", "c", { user: "ada" });
  rig.provider.next(call("pay"), say("Please confirm."), say("Not paid."));
  const { id } = (await chat.send("Pay").result).questions[0]!;
  await chat.answer(id, { approved: false, reason: "No" }).result;
  const [, answer] = await validateUIMessages({ messages: await chat.export() });
  const approval = { id, approved: false, reason: "No" };
  expect(answer!.parts[1]).toMatchObject({ state: "output-denied", approval });
});
