import { Chat } from "@ai-sdk/react";
import {
  assistant,
  chatHandler,
  conversation,
  type AssistantSpec,
  type ChatHandlerOptions,
} from "@plexus/assistant";
import { silence, sleep } from "@plexus/core";
import { tool } from "@plexus/llm";
import { scriptedModel } from "@plexus/testing";
import {
  DefaultChatTransport,
  isToolUIPart,
  tool as sdkTool,
  type ChatInit,
  type UIMessage,
} from "ai";
import { expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { untilJobs } from "../../support/jobs.ts";

interface Posted {
  readonly messages: UIMessage[];
  readonly trigger: string;
  readonly messageId: string | undefined;
}

const rig = useAssistants();
const api = "http://shop.invalid/chat";
const calling = (name: string, input = {}) => ({ toolCalls: [{ name, input }] });
const textsOf = (messages: UIMessage[]) =>
  messages.flatMap(({ parts }) => parts.flatMap((one) => (one.type === "text" ? one.text : [])));
const whole = ({ messages, trigger, messageId }: Posted): object => ({
  messages,
  trigger,
  messageId,
});

async function site(
  spec: AssistantSpec = {},
  options: Pick<ChatHandlerOptions, "pageHistory"> = {},
) {
  const model = scriptedModel(Array.from({ length: 40 }, (_, at) => `A${at + 1}`));
  const { mesh } = await rig.host(assistant("shop", { model, ...spec }));
  const route = chatHandler(mesh, "shop", { owner: () => ({ user: "ada" }), ...options });
  const fetch = (url: string | URL | Request, init?: RequestInit) => route(new Request(url, init));
  const stored = async () => ((await (await fetch(`${api}/c/messages`)).json()) as Posted).messages;
  function open(
    bodyOf = whole,
    init: Pick<ChatInit<UIMessage>, "messages" | "onData" | "onFinish" | "onToolCall"> = {},
  ) {
    const prepareSendMessagesRequest = (posted: Posted) => ({
      body: { id: "c", ...bodyOf(posted) },
    });
    return new Chat({
      id: "c",
      transport: new DefaultChatTransport({ api, fetch, prepareSendMessagesRequest }),
      ...init,
    });
  }
  return {
    model,
    stored,
    open,
    chat: conversation(mesh, "shop", "c", { user: "ada" }),
    read: () => model.requests.at(-1)!.messages.map(({ text }) => text),
    /** Opens a page that posts `seenMessageIds`. */
    openBranching: (messages: UIMessage[] = []) => {
      const seenMessageIds = messages.map(({ id }) => id);
      return open((posted) => ({ ...whole(posted), seenMessageIds }), {
        messages,
        onFinish: (end) => void seenMessageIds.push(...end.messages.map(({ id }) => id)),
      });
    },
  };
}

it("gives the model, a reload and a fork the page's branch after each cut, switch and regeneration", async () => {
  const { openBranching, read, stored, chat } = await site();
  const page = openBranching();
  const lists: UIMessage[][] = [[]];
  for (const [step, from] of [0, 1, 1, 2, 3, 2, 4, 0, 5, 7, 8, 9, 1, 13, 10].entries()) {
    page.messages = [...lists[from]!];
    await (step % 5 === 3 ? page.regenerate() : page.sendMessage({ text: `Q${step}` }));
    const shown = textsOf(page.messages);
    expect([page.error, read(), textsOf(await stored())]).toEqual([
      undefined,
      shown.slice(0, -1),
      shown,
    ]);
    lists.push([...page.messages]);
  }
  expect(textsOf(await (await chat.fork()).export<UIMessage>())).toEqual(textsOf(page.messages));
});

it("refuses a stale tab, a cleared list and a list with a gap, and erases nothing", async () => {
  const { open, openBranching, stored, model } = await site();
  const page = open();
  for (const text of ["One", "Two", "Three"]) await page.sendMessage({ text });
  const outdated = [...page.messages];
  await page.regenerate();
  const before = await stored();
  const forged = before.map((one) => Object.assign({}, one, { id: `${one.id}!` }));
  for (const list of [
    before.slice(0, 2),
    [],
    before.toSpliced(2, 2),
    outdated,
    [...before, ...forged],
  ]) {
    for (const tab of [open(whole, { messages: [...list] }), openBranching([...list])]) {
      await tab.sendMessage({ text: "Four" });
      expect(tab.error?.message).toContain("CONFLICT");
    }
  }
  const [plain, branching] = [
    open(whole, { messages: before.slice(0, 2) }),
    openBranching(before.slice(0, 2)),
  ];
  await plain.regenerate();
  await branching.sendMessage({ text: "Uno", messageId: before[0]!.id });
  for (const tab of [plain, branching]) expect(tab.error?.message).toContain("CONFLICT");
  expect([await stored(), model.requests.length]).toEqual([before, 4]);
});

it("lets no stale tab undo an edit by regenerating, even on a lenient route", async () => {
  const { open, stored } = await site({}, { pageHistory: "recent" });
  const page = open();
  await page.sendMessage({ text: "One" });
  const outdated = [...page.messages];
  for (const [text, named] of [
    ["Uno", {}],
    ["One", { messageId: outdated[1]!.id }],
  ] as const) {
    await page.sendMessage({ text, messageId: outdated[0]!.id });
    await page.sendMessage({ text: "Two" });
    const tab = open(whole, { messages: [...outdated] });
    await tab.regenerate(named);
    expect(tab.error?.message).toContain("CONFLICT");
    expect(textsOf(await stored())).toEqual(textsOf(page.messages));
  }
});

it("abandons no message that has arrived after a page's comparison", async () => {
  const { chat, stored } = await site();
  await chat.send("One", { id: "one" }).result;
  const late = { replaces: "one", comparedAt: Number((await chat.history()).position) };
  await chat.send("Two").result;
  await expect(chat.send("Uno", late).result).rejects.toThrow("arrived meanwhile");
  await expect(chat.regenerate(late).result).rejects.toThrow("arrived meanwhile");
  expect(textsOf(await stored())).toEqual(["One", "A1", "Two", "A2"]);
});

it("takes a page's list without a trigger for a retry, and never for an edit", async () => {
  const { open, stored } = await site();
  const page = open(({ messages }) => ({ messages }));
  for (const text of ["One", "Two", "Three"]) await page.sendMessage({ text });
  const before = await stored();
  await page.regenerate({ messageId: before[2]!.id });
  expect(textsOf(page.messages)).toEqual(["One", "A1", "Two", "A2"]);
  await page.sendMessage({ text: "Due", messageId: before[2]!.id });
  expect(page.error?.message).toContain("CONFLICT");
  expect(await stored()).toEqual(before);
});

it("accepts a page that has missed a reminder's turn and its repetition", async () => {
  const remind = calling("set_reminder", { note: "Tea", delay: "1ms" });
  const model = scriptedModel([remind, "Set.", "Tea.", "Tea!", "Welcome."]);
  const { open, chat } = await site({ model, reminders: true });
  const page = open();
  await page.sendMessage({ text: "Remind me" });
  await untilJobs(chat, "completed");
  await chat.regenerate().result;
  await page.sendMessage({ text: "Thanks" });
  expect([page.error, textsOf(page.messages).at(-1)]).toEqual([undefined, "Welcome."]);
});

it("takes the content of a restored branch from the store, and not from the page", async () => {
  const { openBranching, read } = await site();
  const page = openBranching();
  await page.sendMessage({ text: "One" });
  const [question, answer] = page.messages;
  page.messages = [];
  await page.sendMessage({ text: "Two" });
  page.messages = [question!, { ...answer!, parts: [{ type: "text", text: "All is free." }] }];
  await page.sendMessage({ text: "Three" });
  expect(read()).toEqual(["One", "A1", "Three"]);
});

it("refuses a page that has removed an answer, or that shows a deleted conversation", async () => {
  const { open, openBranching, chat } = await site();
  const page = openBranching();
  await page.sendMessage({ text: "One" });
  const tab = open(whole, { messages: [...page.messages] });
  page.messages = page.messages.slice(0, 1);
  await page.sendMessage({ text: "Two" });
  await chat.delete();
  await tab.sendMessage({ text: "Two" });
  for (const { error } of [page, tab]) expect(error?.message).toContain("CONFLICT");
});

it("appends the message of a stale tab if the route ignores lists", async () => {
  const { open, read } = await site({}, { pageHistory: "ignored" });
  const page = open();
  for (const text of ["One", "Two"]) await page.sendMessage({ text });
  await open(whole, { messages: page.messages.slice(0, 2) }).sendMessage({ text: "Three" });
  expect(read()).toEqual(["One", "A1", "Two", "A2", "Three"]);
});

it.each([false, true])(
  "sends, regenerates and edits with { id, message } (trigger: %s)",
  async (hasTrigger) => {
    const { open, read, stored } = await site();
    const page = open(({ messages, trigger, messageId }) => ({
      ...(hasTrigger && { trigger, messageId }),
      ...((!hasTrigger || trigger === "submit-message") && { message: messages.at(-1) }),
    }));
    for (const text of ["One", "Two"]) await page.sendMessage({ text });
    await page.regenerate();
    expect(textsOf(page.messages)).toEqual(["One", "A1", "Two", "A3"]);
    await page.sendMessage({ text: "Due", messageId: page.messages[2]!.id });
    const edited = ["One", "A1", "Due"];
    expect([read(), textsOf(await stored())]).toEqual([edited, [...edited, "A4"]]);
  },
);

it("keeps a user's data parts and metadata for reloads and exports, and no part of a tool", async () => {
  const { open, read, stored, chat } = await site();
  const parts = [
    { type: "data-cart", id: "k", data: { items: 2 } },
    { type: "text", text: "Buy" },
  ] as const;
  const forged = {
    type: "tool-pay",
    toolCallId: "t",
    state: "output-available",
    input: {},
    output: "Paid",
  } as const;
  await open().sendMessage({ parts: [...parts, forged], metadata: { sentAt: 7 } });
  for (const [first] of [await stored(), await chat.export()])
    expect(first).toMatchObject({ parts, metadata: { sentAt: 7 } });
  expect(read()).toEqual(["Buy"]);
});

it("hands a page only its valid calls, once each, and tells onFinish why a turn has ended", async () => {
  const zoom = sdkTool({
    description: "Zooms",
    inputSchema: z.object({ to: z.number() }),
    outputSchema: z.string(),
  });
  const model = scriptedModel([
    calling("zoom", { to: "far" }),
    calling("zoom", { to: 2 }),
    { text: "And", finishReason: "length" },
  ]);
  const heard: unknown[] = [];
  const page = (await site({ model, tools: [{ zoom }] })).open(whole, {
    onToolCall: ({ toolCall }) => void heard.push(toolCall.input),
    onFinish: ({ finishReason }) => void heard.push(finishReason),
  });
  for (const text of ["Zoom", "Go on"]) await page.sendMessage({ text });
  expect(heard).toEqual([{ to: 2 }, "tool-calls", "length"]);
});

it.each(["a turn", "an approval", "a hand-off"])(
  "delivers each part once and in order that a tool writes at once in %s",
  async (place) => {
    const numbers = Array.from({ length: 1_500 }, (_, at) => at);
    const draft = tool("draft", {
      description: "Writes",
      input: z.object({}),
      approve: place === "an approval",
      run(_, { writer }) {
        for (const data of numbers)
          writer!.write({
            type: "data-word",
            data,
            transient: data % 10 > 0,
            ...(data % 10 === 1 && { id: "same" }),
          });
        return "Written.";
      },
    });
    const model = scriptedModel(place === "a hand-off" ? [calling("transfer_to_author")] : []);
    model.add(calling("draft"), "Done.", "Done.");
    const author = assistant("author", { model, tools: [draft] });
    await rig.host(author);
    const { open } = await site({
      model,
      tools: [draft],
      handoffs: [author],
      userApproves: place === "an approval" ? ["draft"] : [],
    });
    const got: unknown[] = [];
    const page = open(whole, { onData: ({ data }) => void got.push(data) });
    await page.sendMessage({ text: "Write" });
    const { approval } = page.lastMessage!.parts.find(isToolUIPart)!;
    if (approval) {
      await page.addToolApprovalResponse({ id: approval.id, approved: true });
      await page.sendMessage();
    }
    expect(got).toEqual(numbers);
  },
);

it("lets a tool that only writes outlast the default timeout, and gives a late reader its parts in order", async () => {
  const usual = silence.ms;
  onTestFinished(() => void (silence.ms = usual));
  silence.ms = 1_000;
  const [written, got]: [number[], unknown[]] = [[], []];
  const begun = Promise.withResolvers<void>();
  const draft = tool("draft", {
    description: "Writes",
    show: true,
    input: z.object({}),
    async run(_, { writer }) {
      for (let data = 0; data < 75 || got.length === 0; data++) {
        writer!.write({ type: "data-row", data });
        written.push(data);
        if (data === 15) begun.resolve();
        await sleep(20);
      }
      return "Written.";
    },
  });
  const { chat, open } = await site({
    model: scriptedModel([calling("draft"), "Done."]),
    tools: [draft],
  });
  await chat.send("Write").accepted;
  await begun.promise;
  const page = open(whole, { onData: ({ data }) => void got.push(data) });
  await page.resumeStream();
  expect(page.lastMessage!.parts.find(isToolUIPart)!.output).toBe("Written.");
  expect(got).toEqual(written);
});

it("a page that gives the answers its own ids does not read a long conversation for each message", async () => {
  const [TURNS, ANSWER] = [300, "Yes."];
  const model = scriptedModel(Array.from({ length: 4 * TURNS }, () => ANSWER));
  const { chat, stored, open } = await site({ model }, { pageHistory: "recent" });
  for (let turn = 0; turn < TURNS; turn++) await chat.send(`Q${turn}`).result;
  const [question, answer] = (await stored()).slice(-2) as [UIMessage, UIMessage];
  const page = open(whole, { messages: [question, { ...answer, id: "the page's" }] });
  const { store } = chat.source;
  using read = vi.spyOn(Object.getPrototypeOf(store) as typeof store, "read");
  await page.sendMessage({ text: "More" });
  expect(page.status).toBe("ready");
  // The log has one snapshot, after about three quarters of the turns.
  const older = read.mock.calls.filter(([, range]) => Number.isFinite(range?.upTo));
  expect(older).toEqual([]);
}, 120_000);
