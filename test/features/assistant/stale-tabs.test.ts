import { Chat } from "@ai-sdk/react";
import { assistant, chatHandler, conversation, type ChatHandlerOptions } from "@plexus/assistant";
import { followChat } from "@plexus/assistant/browser";
import { startGateway } from "@plexus/gateway";
import { scriptedModel } from "@plexus/testing";
import { DefaultChatTransport, type UIMessage } from "ai";
import { expect, it, onTestFinished, vi } from "vitest";
import { useAssistants } from "../../support/assistants.ts";
import { silent } from "../../support/mesh.ts";

type Page = Chat<UIMessage>;
type Trim = (messages: UIMessage[]) => object;

const rig = useAssistants();
const api = "http://shop.invalid/chat";
const RECENT = { pageHistory: "recent" } as const;
const all: Trim = (messages) => ({ messages });
const last: Trim = (messages) => ({ messages: messages.slice(-1) });
const single: Trim = (messages) => ({
  message: messages.at(-1),
  trigger: undefined,
  messageId: undefined,
});
const textsOf = (messages: UIMessage[]) =>
  messages.flatMap(({ parts }) => parts.flatMap((one) => (one.type === "text" ? one.text : [])));
const edit = (page: Page, at: number, text: string) =>
  page.sendMessage({ text, messageId: page.messages[at]!.id });

async function site(options: Pick<ChatHandlerOptions, "pageHistory"> = {}) {
  const model = scriptedModel(Array.from({ length: 20 }, (_, at) => `A${at + 1}`));
  const { mesh } = await rig.host(assistant("shop", { model }), {}, { log: { ...silent } });
  const route = chatHandler(mesh, "shop", { owner: () => ({ user: "ada" }), ...options });
  const fetch = (url: string | URL | Request, init?: RequestInit) => route(new Request(url, init));
  const chat = conversation(mesh, "shop", "c", { user: "ada" });
  function open(shown: UIMessage[] = [], trim = all): Page {
    const transport = new DefaultChatTransport({
      api,
      fetch,
      prepareSendMessagesRequest: ({ id, messages, trigger, messageId }) => ({
        body: { id, trigger, messageId, ...trim(messages) },
      }),
    });
    return new Chat({ id: "c", messages: [...shown], transport });
  }
  return {
    mesh,
    chat,
    open,
    warn: vi.spyOn(mesh.log, "warn"),
    stored: async () => textsOf(await chat.export<UIMessage>()),
    read: () => model.requests.at(-1)!.messages.map(({ text }) => text),
    talked: async (...texts: string[]) => {
      const page = open();
      for (const text of texts) await page.sendMessage({ text });
      return page;
    },
    /** Opens a page with `followChat` that loads, but gets no events. */
    followed: async (trim = all) => {
      const page = open([], trim);
      const resume = vi.spyOn(page, "resumeStream");
      const deaf: typeof fetch = (url, init) =>
        (url as string).includes("/events") ? new Promise(() => {}) : fetch(url, init);
      onTestFinished(followChat(page, { api, fetch: deaf }));
      await expect.poll(() => resume.mock.settledResults[0]?.type).toBe("fulfilled");
      return page;
    },
  };
}

/** Requests that look like those of a page which is up to date. Each begins with a page of two exchanges. */
const DOUBTFUL: [string, (shown: UIMessage[]) => UIMessage[], ((page: Page) => Promise<void>)?][] =
  [
    ["a stale edit", (shown) => shown.slice(0, 2), (page) => edit(page, 0, "Uno")],
    [
      "a stale regeneration",
      (shown) => shown.slice(0, 2),
      (page) => page.regenerate({ messageId: page.messages[1]!.id }),
    ],
    ["a cleared list", () => []],
    ["a removed answer", (shown) => shown.toSpliced(1, 1)],
    [
      "a text changed in place",
      (shown) => shown.with(0, { ...shown[0]!, parts: [{ type: "text", text: "Uno" }] }),
    ],
  ];

it.each(DOUBTFUL)("a route refuses %s", async (_, change, act) => {
  const { talked, open, stored } = await site();
  const tab = open(change((await talked("One", "Two")).messages));
  await (act?.(tab) ?? tab.sendMessage({ text: "Three" }));
  expect(tab.error?.message).toContain("CONFLICT");
  expect(await stored()).toEqual(["One", "A1", "Two", "A2"]);
});

it.each(DOUBTFUL)("a lenient route accepts %s, and keeps every event", async (_, change, act) => {
  const { talked, open, chat } = await site(RECENT);
  const tab = open(change((await talked("One", "Two")).messages));
  const events = () => Array.fromAsync(chat.follow({ after: "0", untilIdle: true }));
  const before = await events();
  expect(before).toContainEqual(expect.objectContaining({ text: "A2" }));
  await (act?.(tab) ?? tab.sendMessage({ text: "Three" }));
  expect(tab.error).toBeUndefined();
  expect((await events()).slice(0, before.length)).toEqual(before);
});

it("accepts trimmed lists without a warning if the route has chosen to", async () => {
  const { open, read, warn } = await site({ pageHistory: "recent" });
  const page = open([], last);
  for (const text of ["One", "Two"]) await page.sendMessage({ text });
  expect([read(), warn.mock.calls]).toEqual([["One", "A1", "Two"], []]);
});

it.each([
  ["a list", all],
  ["one message", single],
])(
  "a plain page that posts %s changes its last exchange, but no other tab's edit",
  async (_, trim) => {
    const { open, stored } = await site();
    const page = open(
      [{ id: "hi", role: "assistant", parts: [{ type: "text", text: "Hi" }] }],
      trim,
    );
    await page.sendMessage({ text: "One" });
    await page.regenerate();
    await page.regenerate();
    await page.sendMessage({ text: "Two" });
    const tab = open(page.messages, trim);
    await edit(page, 3, "Due");
    await edit(tab, 3, "Zwei");
    expect(tab.error?.message).toContain("CONFLICT");
    expect(await stored()).toEqual(["One", "A3", "Due", "A5"]);
  },
);

it.each([
  ["all messages", all],
  ["the last message", last],
  ["one message", single],
])("follows a page with followChat that posts %s", async (_, trim) => {
  const { talked, followed, read, stored, warn } = await site();
  await talked("One", "Two");
  const page = await followed(trim);
  const first = [...page.messages];
  const sendAfter = (messages: UIMessage[]) => {
    page.messages = messages;
    return page.sendMessage({ text: "More" });
  };
  for (const act of [
    () => edit(page, 0, "Uno"),
    () => edit(page, 0, "Eins"),
    () => sendAfter(first),
    () => page.regenerate({ messageId: first[1]!.id }),
    () => sendAfter([]),
  ]) {
    await act();
    const shown = textsOf(page.messages);
    expect([page.error, read(), await stored()]).toEqual([undefined, shown.slice(0, -1), shown]);
  }
  expect(warn).not.toHaveBeenCalled();
});

it.each([
  ["a later message", (page: Page) => page.sendMessage({ text: "Three" })],
  ["an edit of the same message", (page: Page) => edit(page, 2, "Due")],
  ["an edit of an earlier message", (page: Page) => edit(page, 0, "Uno")],
])("a tab with followChat that has missed %s erases nothing, and catches up", async (_, act) => {
  const { talked, followed, stored, read } = await site();
  await talked("One", "Two");
  const [page, tab] = [await followed(), await followed(last)];
  await act(page);
  const before = await stored();
  await edit(tab, 2, "Zwei");
  expect(tab.error).toMatchObject({ code: "CONFLICT" });
  await expect.poll(() => textsOf(tab.messages)).toEqual(before);
  await tab.sendMessage({ text: "More" });
  expect(read()).toEqual([...before, "More"]);
});

it.each([
  ["a route takes one", {}, 1],
  ["a lenient route takes both", RECENT, 2],
])("%s of two messages that tabs send at the same moment", async (_, options, taken) => {
  const { open, chat, stored } = await site(options);
  for (let round = 0; round < 2; round++) {
    const tabs = [open(), open()];
    await Promise.all(tabs.map((tab, at) => tab.sendMessage({ text: `Tab ${at}` })));
    const refused = tabs.filter(({ error }) => error?.message.includes("CONFLICT"));
    expect([refused.length, (await stored()).length]).toEqual([2 - taken, 2 * taken]);
    await chat.delete();
  }
});

it("a route continues a fork whose log is shorter than its source's", async () => {
  const { mesh, open, read } = await site();
  const source = conversation(mesh, "shop", "source", { user: "ada" });
  await source.send("One", { id: "one" }).result;
  await source.send("Uno", { replaces: "one" }).result;
  const fork = await source.fork({ id: "c" });
  await open(await fork.export<UIMessage>()).sendMessage({ text: "Two" });
  expect(read()).toEqual(["Uno", "A2", "Two"]);
});

it("a route answers both copies of a request that arrive together", async () => {
  const { talked, open, stored } = await site();
  const { messages } = await talked("One");
  const tabs = [open(messages), open(messages)];
  await Promise.all(
    tabs.map((tab) => tab.sendMessage({ id: "two", parts: [{ type: "text", text: "Two" }] })),
  );
  for (const tab of tabs) expect(textsOf(tab.messages)).toEqual(await stored());
});

it.each([
  ["all messages", all],
  ["one message", single],
])("a followed tab that posts %s regenerates only an answer that it has shown", async (_, trim) => {
  const { talked, followed, stored } = await site();
  const page = await talked("One");
  const tab = await followed(trim);
  await page.regenerate();
  await tab.regenerate();
  expect(tab.error).toMatchObject({ code: "CONFLICT" });
  await expect.poll(() => textsOf(tab.messages)).toEqual(["One", "A2"]);
  await tab.regenerate();
  await tab.regenerate();
  expect(await stored()).toEqual(["One", "A4"]);
});

it("a plain tab that names an outdated answer does not replace the current one", async () => {
  const { talked, open, stored } = await site();
  const page = await talked("One");
  const tab = open(page.messages);
  for (const one of [page, page, tab]) await one.regenerate({ messageId: one.messages[1]!.id });
  expect(tab.error?.message).toContain("CONFLICT");
  expect(await stored()).toEqual(["One", "A3"]);
});

it("on a lenient route, followChat adds no field, and a cleared page erases nothing", async () => {
  const { talked, followed, stored } = await site(RECENT);
  await talked("One");
  const trim = vi.fn<Trim>(all);
  const page = await followed(trim);
  page.messages = [];
  await page.sendMessage({ text: "Two" });
  expect.soft(await stored()).toEqual(["One", "A1", "Two", "A2"]);
  expect(trim.mock.lastCall![0]).toEqual([page.messages[0]]);
});

it("a route lets a followed page drop its oldest messages, and tells a plain one what it needs", async () => {
  const { talked, followed, open, read } = await site();
  await talked("One", "Two");
  const page = await followed(last);
  page.messages = page.messages.slice(-1);
  await page.sendMessage({ text: "Three" });
  expect(read()).toEqual(["One", "A1", "Two", "A2", "Three"]);
  const plain = open(page.messages, last);
  await plain.sendMessage({ text: "Four" });
  expect(plain.error?.message).toContain("followChat()");
});

const exchanges = (length: number) =>
  Array.from({ length }, (_, at) => [
    { role: "user" as const, content: `Q${at}` },
    { role: "assistant" as const, content: `R${at}` },
  ]).flat();

it("finds a gap at the start of a long list", async () => {
  const { chat, open } = await site();
  await chat.import(exchanges(40));
  const shown = await chat.export<UIMessage>();
  const [tab, page] = [open(shown.toSpliced(2, 2)), open(shown)];
  for (const one of [tab, page]) await one.sendMessage({ text: "More" });
  expect([tab.error?.message, page.error]).toEqual([
    expect.stringContaining("CONFLICT"),
    undefined,
  ]);
});

it("takes { id, message } with the id of an imported message for an edit", async () => {
  const { chat, open, read } = await site(RECENT);
  await chat.import(exchanges(2));
  await edit(open(await chat.export<UIMessage>(), single), 0, "Uno");
  expect(read()).toEqual(["Uno"]);
});

it("a gateway refuses a cleared list", async () => {
  const { mesh } = await site();
  await using gateway = await startGateway(mesh, { port: 0 });
  const transport = new DefaultChatTransport({ api: `${gateway.address}/assistants/shop` });
  const page = new Chat({ transport });
  await page.sendMessage({ text: "One" });
  page.messages = [];
  await page.sendMessage({ text: "Two" });
  expect(page.error?.message).toContain("CONFLICT");
});
