import {
  assistant,
  chatHandler,
  conversation,
  listConversations,
  type Assistant,
  type Conversation,
} from "@plexus/assistant";
import type { Mesh } from "@plexus/mesh";
import { describe, expect, it } from "vitest";
import { followChat } from "../../../packages/assistant/src/web/follow-chat.ts";
import { useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const support = assistant("support");
const ada = { user: "ada" };

async function typesOf(chat: Conversation): Promise<string[]> {
  return (await chat.history({ turns: 100 })).events.map(({ type }) => type);
}

/** Asks the chat routes as a user. With a body, the request is a POST. */
function routesOf(mesh: Mesh, served: Assistant, user: string) {
  const handler = chatHandler(mesh, served, { owner: () => ({ user }) });
  return async (path: string, body?: unknown) => {
    const headers = { "content-type": "application/json" };
    const post = body !== undefined && { method: "POST", headers, body: JSON.stringify(body) };
    const response = await handler(new Request(`http://shop.test/api${path}`, { ...post }));
    return { status: response.status, text: await response.text() };
  };
}

async function begun(text = "Hi") {
  const { mesh } = await rig.host(support);
  const chat = conversation(mesh, support, "c", ada);
  const { turn } = await chat.send(text).result;
  return { mesh, chat, turn, ask: routesOf(mesh, support, "ada") };
}

describe("a rename", () => {
  it("changes the list, tells readers, starts no turn, and ends with the conversation", async () => {
    const { mesh, chat, ask } = await begun();
    expect(await ask("/c/title", { title: " My\nparcel " })).toEqual({
      status: 200,
      text: '{"title":"My parcel"}',
    });
    await chat.rename("My parcel");
    expect(await typesOf(chat)).toEqual(["message", "turn-start", "reply", "turn-end", "title"]);
    expect((await ask("/c/stream")).status).toBe(204);
    await chat.send("More").result;
    expect((await ask("/conversations")).text).toContain('"title":"My parcel"');
    await chat.delete();
    await expect(chat.rename("Gone")).rejects.toMatchObject({ code: "INVALID_INPUT" });
    expect((await listConversations(mesh, support, ada)).conversations).toEqual([]);
    await chat.send("Anew").result;
    expect((await chat.details()).title).toBe("Anew");
  });

  it("reaches an open page, as does feedback from another one", async () => {
    const { mesh, chat, turn } = await begun();
    const handler = chatHandler(mesh, support, { owner: () => ada });
    const page = {
      id: "c",
      status: "ready",
      error: undefined,
      messages: [] as { id: string; role: string }[],
      sendMessage: async () => undefined,
      resumeStream: async () => undefined,
    };
    const titles: string[] = [];
    const leave = followChat(page, {
      api: "http://shop.test/api",
      fetch: (url, init) => handler(new Request(url, init)),
      onTitle: (title) => titles.push(title),
    });
    using _ = { [Symbol.dispose]: leave };
    await expect.poll(() => page.messages).toHaveLength(2);
    await chat.rename("Mine");
    await chat.feedback({ turn, rating: "up" });
    await expect.poll(() => titles).toEqual(["Mine"]);
    await expect
      .poll(() => page.messages[1])
      .toMatchObject({ metadata: { feedback: { rating: "up" } } });
  });

  it("is refused if it is malformed, or repeated without bound between two turns", async () => {
    const { chat, ask } = await begun();
    for (const body of [null, {}, { title: " " }, { title: "x".repeat(201) }, { title: "a", b: 1 }])
      expect((await ask("/c/title", body)).status).toBe(400);
    await Promise.all(Array.from({ length: 100 }, (_, at) => chat.rename(`Title ${at}`)));
    expect((await ask("/c/title", { title: "One more" })).status).toBe(409);
    await chat.send("More").result;
    await chat.rename("One more");
  });

  it("leaves the messages to a chat that is mounted at a path like its route", async () => {
    const { ask } = await begun();
    const messages = [{ id: "m", role: "user", parts: [{ type: "text", text: "Hi" }] }];
    expect((await ask("/feedback", { id: "d", messages })).text).toContain("text-delta");
  });
});

describe("metadata", () => {
  it("is in the server's lists, and reaches no customer, no reader and no model", async () => {
    const { mesh } = await rig.host(support);
    const chat = conversation(mesh, support, "c", ada);
    const metadata = { order: "SECRET-1", files: [{ mediaType: "image/png", data: "AAAA" }] };
    await chat.setMetadata(metadata);
    expect((await listConversations(mesh, support, ada)).conversations).toEqual([]);
    await chat.send("Hi").result;
    expect((await listConversations(mesh, support, ada)).conversations).toMatchObject([
      { title: "Hi", metadata },
    ]);
    const ask = routesOf(mesh, support, "ada");
    const outside = [await ask("/conversations"), await ask("/c/messages"), await chat.history()];
    expect(JSON.stringify([outside, rig.provider.calls[0]!.body])).not.toContain("SECRET");
  });

  it("is deleted with a conversation that has no message", async () => {
    const chat = conversation((await rig.host(support)).mesh, support, "c");
    await chat.setMetadata({ a: 1 });
    expect(await chat.delete()).toBe(true);
    expect(await chat.details()).toEqual({ metadata: {}, feedback: [] });
  });

  it("is refused unless it is a small object of JSON values", async () => {
    const chat = conversation(await rig.meshes.join(), support, "c");
    const cycle: Record<string, unknown> = {};
    cycle["self"] = cycle;
    const large = { a: "é".repeat(2_048) };
    for (const bad of [null, [], "a", new Map(), { a: new Date() }, { a: NaN }, cycle, large])
      await expect(chat.setMetadata(bad as never)).rejects.toMatchObject({ code: "INVALID_INPUT" });
  });
});

describe("feedback", () => {
  it("can be changed and taken back, and is shown on older pages across snapshots", async () => {
    const { mesh, chat, turn, ask } = await begun();
    await chat.send("x".repeat(140_000)).result;
    const { turn: last } = await chat.send("Third").result;
    await ask("/c/feedback", { turn, rating: "up" });
    await ask("/c/feedback", { turn, rating: "down", comment: "Wrong" });
    await ask("/c/feedback", { turn: last, rating: "up" });
    const pageOf = async (query: string) => {
      const { messages, earlier } = JSON.parse((await ask(`/c/messages?${query}`)).text) as {
        messages: { metadata?: { feedback?: object } }[];
        earlier: string;
      };
      return { earlier, feedback: messages.map(({ metadata }) => metadata?.feedback ?? null) };
    };
    const { earlier, feedback } = await pageOf("turns=2");
    expect(feedback).toEqual([null, null, null, { rating: "up" }]);
    const older = () => pageOf(`before=${earlier}`).then((page) => page.feedback);
    expect(await older()).toEqual([null, { rating: "down", comment: "Wrong" }]);
    await chat.feedback({ turn, rating: null });
    expect(await older()).toEqual([null, null]);
    expect((await chat.details()).feedback).toEqual([{ turn: last, rating: "up" }]);
    const counter = mesh.meter.counter("plexus_assistant_feedback_total", "", [
      "assistant",
      "rating",
    ]);
    const count = (rating: string) => counter.with({ assistant: "support", rating }).value;
    expect(["up", "down", "withdrawn"].map(count)).toEqual([2, 1, 1]);
  });

  it("is taken only for a turn that the customer's own conversation has", async () => {
    const { mesh, chat, turn, ask } = await begun();
    await conversation(mesh, support, "c", { user: "bob" }).send("Hi").result;
    const rated = { turn, rating: "up" };
    expect((await routesOf(mesh, support, "bob")("/c/feedback", rated)).status).toBe(400);
    for (const bad of [
      { turn: "made-up" },
      { rating: 5 },
      { comment: "x".repeat(2_001) },
      { rating: null, comment: "Why?" },
    ])
      expect((await ask("/c/feedback", { ...rated, ...bad })).status).toBe(400);
    await chat.delete();
    await chat.send("Anew").result;
    expect((await ask("/c/feedback", rated)).status).toBe(400);
  });

  it("adds no entry when it is repeated, and a bounded number when it is changed", async () => {
    const { chat, turn } = await begun();
    const rate = (comment: string) => chat.feedback({ turn, rating: "up", comment });
    await Promise.all([rate("same"), rate("same")]);
    expect((await typesOf(chat)).slice(4)).toEqual(["feedback"]);
    await Promise.all(Array.from({ length: 49 }, (_, at) => rate(String(at))));
    await expect(rate("more")).rejects.toMatchObject({ code: "CONFLICT" });
  });
});
