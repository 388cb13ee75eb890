import { assistant, conversation, listConversations, type Conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import type { Question } from "@plexus/mesh";
import { expect, it } from "vitest";
import { z } from "zod";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";
import { call, openShop, say } from "../../support/chat-page.ts";
import { gate } from "../../support/mesh.ts";

const rig = useAssistants();
const STALL = { kind: "stall", afterChunks: 1 } as const;
/** The texts of the last request. A tool call is an empty one. */
const prompt = () =>
  rig.provider.calls.at(-1)!.messages.map(({ text }) => (text.startsWith("{") ? "" : text));
const echo = () => rig.provider.always((request) => say(`re ${lastOf(request)}`));
const toolOf = (name: string, run: (key: string) => unknown, approve = false) =>
  tool(name, {
    description: name,
    input: z.looseObject({}),
    approve,
    run: (_, { key }) => run(key),
  });

async function open(options: Parameters<typeof assistant>[1] = {}) {
  const { mesh } = await rig.host(assistant("shop", options));
  echo();
  return { mesh, chat: conversation(mesh, "shop", "c") };
}

/** Sends messages whose ids are their texts. */
async function talk(chat: Conversation, ...texts: string[]) {
  const ends = [];
  for (const text of texts) ends.push(await chat.send(text, { id: text }).result);
  return ends;
}

/** The texts of the history, read in pages of one turn. */
async function lines(chat: Conversation, before?: string): Promise<string[]> {
  const { events, earlier } = await chat.history({ turns: 1, before });
  const own = events.flatMap((one) =>
    one.type === "message" || one.type === "reply" ? one.text : [],
  );
  return [...(earlier ? await lines(chat, earlier) : []), ...own.filter(Boolean)];
}

it("an edit leaves the abandoned branch out of the prompt and the history, and counts once", async () => {
  const { chat, mesh } = await open();
  await talk(chat, "a", "b", "c");
  const edit = () => chat.send("B", { id: "B", replaces: "b" }).result;
  const [first, second] = await Promise.all([edit(), edit()]);
  expect([second.turn, (await edit()).turn]).toEqual([first.turn, first.turn]);
  expect(prompt()).toEqual(["a", "re a", "B"]);
  expect(await lines(chat)).toEqual(["a", "re a", "B", "re B"]);
  expect(await Array.fromAsync(chat.follow({ untilIdle: true }))).toContainEqual(
    expect.objectContaining({ type: "message", id: "c" }),
  );
  await expect(chat.send("x", { replaces: "c" }).result).rejects.toThrow('has no message "c"');
  await chat.send("A", { replaces: "a" }).result;
  expect([prompt(), await lines(chat)]).toEqual([["A"], ["A", "re A"]]);
  expect((await listConversations(mesh, "shop")).conversations).toMatchObject([{ title: "A" }]);
});

it("an edit drops a summary that covers the abandoned branch", async () => {
  const { chat } = await open({ summary: { maxTokens: 100 } });
  const summary = JSON.stringify({ summary: "SECRET", decisions: [] });
  rig.provider.always((request) => say(/^\w( long)*$/.test(lastOf(request)) ? "ok" : summary));
  await talk(chat, "a", "b");
  for (const id of "cdef") await chat.send(id + " long".repeat(100)).result;
  expect(prompt().join()).toContain("SECRET");
  await chat.send("B", { replaces: "b" }).result;
  expect(prompt()).toEqual(["a", "ok", "B"]);
});

it("each version of a message that keeps its id gives its tools keys of their own", async () => {
  const keys = new Set<string>();
  const { chat } = await open({ tools: [toolOf("book", (key) => keys.add(key).size)] });
  rig.provider.always((request) =>
    request.messages.at(-1)!.role === "user" ? call("book") : say("ok"),
  );
  await talk(chat, "m");
  for (const text of ["x", "x", "m"]) await chat.send(text, { id: "m", replaces: "m" }).result;
  expect([keys.size, await lines(chat)]).toEqual([3, ["m", "ok"]]);
});

it("an edit stops the running turn and withdraws waiting messages, but a bad edit does neither", async () => {
  const { chat } = await open();
  await talk(chat, "a");
  rig.provider.next(STALL);
  const running = chat.send("b");
  await expect.poll(() => rig.provider.calls.length).toBe(2);
  const waiting = chat.send("c");
  await waiting.accepted;
  await expect(chat.send(" ", { replaces: "a" }).result).rejects.toThrow("needs a text");
  await expect(chat.send("x", { replaces: "z" }).result).rejects.toThrow("no message");
  expect((await chat.history()).events.at(-1)).toMatchObject({ type: "message", text: "c" });
  await chat.send("A", { replaces: "a" }).result;
  expect(await running.result).toMatchObject({ status: "stopped" });
  await expect(waiting.result).rejects.toThrow("withdrawn");
  expect(prompt()).toEqual(["A"]);
});

it.for(["wait", "steer"] as const)(
  "an edit of a message that has arrived during a turn (%s) keeps what was done without it",
  async (whileBusy) => {
    const slow = gate();
    const { chat } = await open({ tools: [toolOf("look", () => slow.opened.then(() => "seen"))] });
    rig.provider.next(call("look"));
    await until(chat.send("a"), ({ type }) => type === "reply");
    const late = chat.send("b", { id: "b", whileBusy });
    await late.accepted;
    slow.open();
    await late.result;
    await chat.send("B", { replaces: "b" }).result;
    const kept = whileBusy === "wait" ? ["re seen"] : [];
    expect(prompt()).toEqual(["a", "", "seen", ...kept, "B"]);
    expect(await lines(chat)).toEqual(["a", ...kept, "B", "re B"]);
    await (await chat.fork()).send("d").result;
    expect(prompt()).toEqual(["a", "", "seen", ...kept, "B", "re B", "d"]);
  },
);

it("an edit withdraws later questions, keeps earlier ones and their outcomes, and is refused while a call is owed", async () => {
  const slow = gate();
  const pay = toolOf("pay", () => slow.opened.then(() => "PAID"), true);
  const { chat, mesh } = await open({ tools: [pay] });
  rig.provider.next(
    ...["1", "2", "3"].flatMap((text) => [
      { ...say(""), toolCalls: [{ name: "pay", input: { text } }] },
      say(text),
    ]),
  );
  const [paid, kept, later] = (await talk(chat, "a", "b", "c")).map((end) => end.questions[0]!.id);
  const outcome = chat.answer(paid!, true);
  await outcome.accepted;
  await expect(chat.send("C", { replaces: "c" }).result).rejects.toThrow("An approval is being");
  slow.open();
  await outcome.result;
  for (const text of ["C", "CC"]) {
    await chat.send(text, { id: "c", replaces: "c" }).result;
    expect(prompt().slice(-3)).toEqual(["2", expect.stringContaining("PAID"), text]);
    expect((await chat.history()).events.filter(({ type }) => type === "answer")).toMatchObject([
      { id: paid },
    ]);
  }
  expect((await mesh.questions.list()).questions).toMatchObject([
    { conversation: "c", value: { input: { text: "2" } } },
  ]);
  await expect(chat.answer(later!, true).result).rejects.toThrow("has an answer already");

  const copy = await chat.fork();
  await expect(copy.answer(kept!, true).result).rejects.toThrow("has an answer already");
  expect((await mesh.questions.list()).questions).toMatchObject([
    { conversation: "c", value: { input: { text: "2" } } },
  ]);
});

/** The tool and the result of each call that the note on an abandoned branch lists. */
const listed = () =>
  prompt()
    .join()
    .match(/\w+\(\{\S*\}\) has \w+\. Result: \s*`+\n\w+/g)
    ?.map((one) => one.replace(/\(.*\n/s, " "));

it("after an edit or a regeneration, the model knows once which abandoned calls have run", async () => {
  const tools = [toolOf("pay", () => "PAID", true), toolOf("mail", () => "SENT")];
  const { chat } = await open({ tools });
  const [first] = await talk(chat, "a");
  const toolCalls = [...call("pay", "mail").toolCalls, { name: "pay", input: { again: true } }];
  rig.provider.next({ ...say(""), toolCalls }, say("wait"));
  const [approved, refused] = (await talk(chat, "b"))[0]!.questions;
  await chat.answer(approved!.id, true).result;
  await chat.answer(refused!.id, false).result;
  for (const text of ["B", "BB"]) {
    await chat.send(text, { id: "b", replaces: "b" }).result;
    expect([listed(), prompt().at(-1)]).toEqual([["mail SENT", "pay PAID"], text]);
  }
  await chat.regenerate({ replaces: first!.turn }).result;
  expect(listed()).toEqual(["mail SENT", "pay PAID"]);
  expect(await lines(chat)).not.toContain("BB");
});

it("after an edit, the model knows which calls may have taken effect", async () => {
  const begun = gate();
  const pay = tool("pay", {
    description: "pay",
    input: z.object({}),
    run: (_, { signal }) =>
      new Promise((_resolve, reject) => {
        signal.addEventListener("abort", () => reject(new Error("cut off")));
        begun.open();
      }),
  });
  const strict = tool("strict", { description: "s", input: z.object({ n: z.number() }), run() {} });
  const mail = toolOf("mail", () => Promise.reject(new Error("There is no tool to sign it.")));
  const { chat } = await open({ tools: [pay, strict, mail, toolOf("wire", () => 1, true)] });
  rig.provider.next(call("mail", "strict", "unknown", "wire"), call("pay"));
  const running = chat.send("a", { id: "a" });
  await begun.opened;
  await chat.send("A", { replaces: "a" }).result;
  await running.result;
  const calls = prompt()
    .join()
    .match(/\w+\(\{\}\) (may have taken effect|has)/g);
  expect(calls).toEqual(["mail({}) may have taken effect", "pay({}) may have taken effect"]);
});

it("a deletion erases the user's words, and keeps who has approved which amount", async () => {
  const { chat, mesh } = await open({ tools: [toolOf("pay", () => "PAID", true)] });
  const closed = async () =>
    (await (await rig.meshes.join()).questions.list({ state: "closed" })).questions;
  for (const euros of [120, 30]) {
    const toolCalls = [{ name: "pay", input: { euros, why: "SECRET" } }];
    rig.provider.next({ ...say(""), toolCalls }, say("wait"));
    await talk(chat, "SECRET");
    const [{ id }] = (await mesh.questions.list()).questions as [Question];
    await mesh.questions.answer(id, { approved: true, reason: "SECRET" }, { by: "mia" });
    await chat.delete();
    expect(await chat.delete()).toBe(false);
  }
  const kept = await closed();
  expect(kept).toMatchObject(
    [30, 120].map((euros) => ({
      by: "mia",
      answer: true,
      value: { tool: "pay", input: { euros } },
    })),
  );
  const { records } = await chat.source.store.read(chat.source.thread, { whole: true });
  expect(Buffer.concat(records.map(({ bytes }) => bytes)).toString()).not.toMatch(/SECRET|PAID/);
  expect((await chat.history()).events).toEqual([]);
  // Another process finds the question by its id alone, although the record that led to it is purged.
  expect(await (await rig.meshes.join()).questions.get(kept[1]!.id)).toMatchObject({ by: "mia" });
});

const ask = (message: string) => ({
  ...say(""),
  toolCalls: [{ name: "ask_billing", input: { message } }],
});

it("a colleague forgets what the abandoned branch has told it, and a hand-off in that branch is undone", async () => {
  const billing = assistant("billing", {
    instructions: "BILLING",
    tools: [toolOf("pay", () => 1, true)],
  });
  const sales = assistant("sales", { instructions: "SALES" });
  await Promise.all([rig.host(billing), rig.host(sales)]);
  const { chat, mesh } = await open({ tools: [billing], handoffs: [sales] });
  rig.provider.next(
    ask("one"),
    say("1"),
    say("ok"),
    ask("SECRET"),
    call("pay"),
    say("2"),
    say("ok"),
  );
  rig.provider.next(call("transfer_to_sales"), say("sales"));
  await talk(chat, "a", "b", "c");
  expect((await mesh.questions.list()).questions).toHaveLength(1);
  rig.provider.next(ask("two"));
  const end = await chat.send("B", { replaces: "b" }).result;
  expect(rig.provider.calls.at(-2)!.messages.map(({ text }) => text)).toEqual([
    "BILLING",
    "one",
    "1",
    "two",
  ]);
  expect([end.speaker, (await mesh.questions.list()).questions]).toEqual([undefined, []]);
});

it("an earlier answer is regenerated without its tools running again", async () => {
  let runs = 0;
  const { chat } = await open({ tools: [toolOf("book", () => `run ${++runs}`)] });
  rig.provider.next(call("book"), say("first"));
  const [end] = await talk(chat, "a", "b");
  await chat.regenerate({ replaces: end!.turn }).result;
  expect(prompt()).toEqual(["a", "", "run 1"]);
  expect((await chat.export({ format: "openai" })).map(({ content }) => content)).toEqual([
    "a",
    null,
    "run 1",
    "re run 1",
  ]);
  await expect(chat.regenerate({ replaces: "b" }).result).rejects.toThrow("no answer for");
});

const file = (text: string) => [{ mediaType: "text/plain", data: btoa(text.repeat(3_000)) }];

it("a fork has its own files, outlives its source, and is made once", async () => {
  const { chat } = await open();
  rig.provider.always(say("re that"));
  // The abandoned turns give the file another position in the fork.
  await talk(chat, "a", "b", "b2", "b3");
  await chat.send("B", { replaces: "b", attachments: file("KEPT") }).result;
  await talk(chat, "c");
  await chat.send("C", { replaces: "c" }).result;
  await chat.send("d", { id: "d", attachments: file("GONE") }).result;
  const copy = await chat.fork({ before: "d", id: "copy" });
  await expect(chat.fork({ id: "copy" })).rejects.toMatchObject({ code: "CONFLICT" });
  await chat.delete();
  await chat.fork({ before: "d", id: "copy" });
  await copy.send("e").result;
  const sent = JSON.stringify(rig.provider.calls.at(-1)!.body);
  expect([sent.includes("KEPTKEPT"), sent.includes("GONE")]).toEqual([true, false]);
  expect((await lines(copy)).filter((text) => !text.startsWith("re "))).toEqual([
    "a",
    "B",
    "C",
    "e",
  ]);
  await expect(chat.fork()).rejects.toThrow("has no messages");
});

it("neither an edit nor a fork of a fork resets the conversation's budget", async () => {
  const { chat } = await open({ maxTokens: 10, budget: { per: "conversation", tokens: 1_000 } });
  rig.provider.next({ ...say("ok"), usage: { inputTokens: 2_000, outputTokens: 1 } });
  await talk(chat, "a");
  const copy = await (await chat.fork()).fork({ before: "a" });
  for (const turn of [copy.send("b"), chat.send("A", { replaces: "a" })])
    await expect(turn.result).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
});

it("a page edits and regenerates any message, repeated requests count once, and another tab follows", async () => {
  const shop = await openShop(rig);
  echo();
  let isDoubled = false;
  const page = await shop.open({
    async proxy(route, pass) {
      if (route === "chat" && isDoubled) await (await pass()).text();
      return pass();
    },
  });
  const other = await shop.open();
  const { chat } = page;
  for (const text of ["a", "b", "c"]) await chat.sendMessage({ text });
  await other.shows("a", "re a", "b", "re b", "c", "re c");
  isDoubled = true;
  await chat.sendMessage({ text: "B", messageId: chat.messages[2]!.id });
  for (const tab of [page, other]) await tab.shows("a", "re a", "B", "re B");
  rig.provider.next(say("again"));
  await chat.regenerate({ messageId: chat.messages[1]!.id });
  for (const tab of [page, other, await shop.open()]) await tab.shows("a", "again");
  expect(rig.provider.calls).toHaveLength(5);
});

it("a page sends an edit again that the network has lost, and takes back one that is refused", async () => {
  const shop = await openShop(rig);
  echo();
  let losses = 0;
  const page = await shop.open({
    proxy: (route, pass) =>
      route === "chat" && losses-- > 0 ? Promise.reject(new TypeError("Failed to fetch")) : pass(),
  });
  for (const text of ["a", "b"]) await page.chat.sendMessage({ text });
  losses = 1;
  await page.chat.sendMessage({ text: "A", messageId: page.chat.messages[0]!.id });
  await page.shows("A", "re A");
  const other = await shop.open();
  await other.shows("A", "re A");
  await other.chat.sendMessage({ text: " ", messageId: other.chat.messages[0]!.id });
  await expect
    .poll(() => [other.lines(), other.chat.error?.message])
    .toEqual([["A", "re A"], "A message needs a text or an attachment."]);
});

it("a page drops a lost edit if another device has written meanwhile", async () => {
  const shop = await openShop(rig);
  echo();
  let isOffline = false;
  const page = await shop.open({
    async proxy(route, pass) {
      if (route !== "chat" || !isOffline) return pass();
      isOffline = false;
      await conversation(shop.mesh, "shop", "c", { user: "ada" }).send("b").result;
      throw new TypeError("Failed to fetch");
    },
  });
  await page.chat.sendMessage({ text: "a" });
  isOffline = true;
  await page.chat.sendMessage({ text: "A", messageId: page.chat.messages[0]!.id });
  await expect
    .poll(() => [page.lines(), page.chat.error?.message])
    .toEqual([["a", "re a", "b", "re b"], expect.stringContaining("edit was not sent")]);
});
