import { assistant, conversation } from "@plexus/assistant";
import { validateUIMessages } from "ai";
import { expect, it } from "vitest";
import { useAssistants } from "../../support/assistants.ts";
import { call, openShop, say } from "../../support/chat-page.ts";

const rig = useAssistants();
const asking = (args: string) => ({
  role: "assistant",
  content: null,
  tool_calls: [{ id: "same", type: "function", function: { name: "track", arguments: args } }],
});
const result = (content: string) => ({
  role: "tool",
  tool_call_id: "same",
  name: "track",
  content,
});
const text = (words: string) => ({ type: "text", text: words });
const user = { id: "u", role: "user", parts: [text("Hi")] };

it("OpenAI's messages are imported once, exported unchanged, edited and continued", async () => {
  const { mesh, ran } = await openShop(rig);
  const chat = conversation(mesh, "shop", "c");
  const image = { type: "image_url", image_url: { url: "https://shop.invalid/a.png" } };
  const messages = [
    { role: "system", content: "OLD PROMPT" },
    { role: "user", content: [image, text("Where?")] },
    asking('{ "a": 1 }'),
    result("Lyon"),
    asking("{}"),
    result(""),
    { role: "assistant", content: "In Lyon." },
    { role: "user", content: "When?" },
  ];
  await Promise.all([chat.import(messages), chat.import(messages)]);
  await chat.import(messages);
  await expect(chat.import([user])).rejects.toMatchObject({ code: "CONFLICT" });
  expect([await chat.export({ format: "openai" }), ran, rig.provider.calls]).toEqual([
    messages,
    [],
    [],
  ]);
  await validateUIMessages({ messages: await chat.export() });

  rig.provider.always(say("Soon."));
  await chat.regenerate().result;
  const { messages: sent } = rig.provider.calls[0]!.body as { messages: Record<string, unknown>[] };
  expect(sent.map(({ role }) => role).join()).toBe(
    "user,assistant,tool,assistant,tool,assistant,user",
  );
  expect(sent[2]!["tool_call_id"]).not.toBe(sent[4]!["tool_call_id"]);
  await chat.send("Why?", { replaces: "imported-7" }).result;
  expect(await (await chat.fork()).export({ format: "openai" })).toEqual([
    ...messages.slice(0, -1),
    { role: "user", content: "Why?" },
    { role: "assistant", content: "Soon." },
  ]);
});

it("a conversation that is exported as UIMessages and imported shows the same on a page", async () => {
  const { mesh, open } = await openShop(rig);
  const chat = conversation(mesh, "shop", "c", { user: "ada" });
  rig.provider.next(call("track"), say("In Lyon."));
  await chat.send("Where?", { attachments: [{ mediaType: "text/plain", data: btoa("A7") }] })
    .result;
  const messages = await validateUIMessages({ messages: await chat.export() });
  messages[0]!.metadata = { mine: true };
  await chat.delete();
  await chat.import(messages);
  expect(await chat.export()).toEqual(messages);
  const page = await open();
  await page.shows("Where?", "tool-track output-available", "In Lyon.");
  expect(page.chat.messages.map(({ id }) => id)).toEqual(messages.map(({ id }) => id));
});

it("an import names what it cannot keep, and stores nothing", async () => {
  const { mesh } = await rig.host(assistant("shop", {}));
  const chat = conversation(mesh, "shop", "c");
  const answer = (part: object) => [user, { id: "a", role: "assistant", parts: [part] }];
  const refused: [unknown[], string][] = [
    [answer({ type: "video" }), 'messages.1.parts.0: A part of the type "video"'],
    [answer({ type: "tool-pay", toolCallId: "1", state: "paid" }), "messages.1.parts.0.state"],
    [answer({ type: "source-url", sourceId: "1" }), "messages.1.parts.0.url"],
    [[user, user], 'Two messages have the id "u"'],
    [[result("")], "No call waits"],
    [[{ role: "assistant", content: "", toolCalls: [] }], "toolCalls"],
    [[null], "messages.0"],
  ];
  for (const [messages, problem] of refused)
    await expect(chat.import(messages)).rejects.toThrow(problem);
  expect((await chat.history()).position).toBe("0");
});

it("an edit of the second of two messages in a row is answered together with the first", async () => {
  const { mesh } = await rig.host(assistant("shop", {}));
  const chat = conversation(mesh, "shop", "c");
  await chat.import([
    user,
    { ...user, id: "v" },
    { id: "a", role: "assistant", parts: [text("Old")] },
  ]);
  await chat.send("New", { replaces: "v" }).result;
  expect(rig.provider.calls.map(({ messages }) => messages.map((one) => one.text))).toEqual([
    ["Hi", "New"],
  ]);
});
