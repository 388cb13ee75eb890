import { conversation, type Conversation } from "@plexus/assistant";
import type { StubBehaviour, StubRequest } from "@plexus/testing";
import { expect, it } from "vitest";
import { lastOf, useAssistants } from "../support/assistants.ts";
import { inTurn, upTo } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
const link = { mediaType: "image/png", url: "https://files.example/receipt.png" };
const refuse = (message: string, code?: string): StubBehaviour => {
  return { kind: "status", status: 400, body: { error: { message, code } } };
};

/** A model with a context of 10,000 tokens, a filter and no access to links. It calls the tool that the last message spells out. */
function strict(request: StubRequest): StubBehaviour {
  const raw = JSON.stringify(request.body);
  const last = lastOf(request);
  if (raw.length > 40_000) return refuse("Too long.", "context_length_exceeded");
  if (raw.includes("FORBIDDEN")) return refuse("Filtered.", "content_filter");
  if (raw.includes(link.url) && !last.startsWith("Look."))
    return refuse("Error while downloading.");
  if (request.schema) return { kind: "reply", json: { summary: "They talked.", decisions: [] } };
  const [, name, text, times] = /^(free|guarded) (\w+) (\d+)$/.exec(last) ?? [];
  if (name) return { kind: "reply", toolCalls: [{ name, input: { text, times: Number(times) } }] };
  return {
    kind: "reply",
    text: last === "Tell more." ? "word ".repeat(2_000) : `re: ${last.slice(-20)}`,
  };
}

const statusOf = (turn: ReturnType<Conversation["send"]>) =>
  turn.result.then(
    ({ status }) => status,
    () => "failed",
  );
const approve = async (chat: Conversation, text: string) =>
  statusOf(chat.answer((await chat.send(text).result).questions[0]!.id, true));

const WAYS_TO_GET_STUCK: Record<string, (chat: Conversation) => Promise<unknown>> = {
  link: (chat) => chat.send("Look.", { attachments: [link] }).result,
  filtered: (chat) => statusOf(chat.send("free forbidden 1")),
  "late and filtered": (chat) => approve(chat, "guarded forbidden 1"),
  "late and long": (chat) => approve(chat, "guarded row 100000"),
  full: (chat) => inTurn(upTo(5), () => statusOf(chat.send("Tell more."))),
};

const ways = Object.keys(WAYS_TO_GET_STUCK);
const hello = (chatOf: (id: string) => Conversation) =>
  Promise.all(ways.map((id) => statusOf(chatOf(id).send("Hello."))));

it("chats that 0.3.0 has left stuck recover with their next message", async () => {
  rig.provider.always(strict);
  const question = await openStore(rig.meshes, "0.3.0", "stuck-chats", async (old) => {
    const host = await old.host("tools-host", rig.provider.url);
    const mesh = await old.join();
    const chatOf = (id: string) => old.assistant.conversation(mesh, "support", id);
    await Promise.all(ways.map((id) => WAYS_TO_GET_STUCK[id]!(chatOf(id))));
    expect(await hello(chatOf)).toEqual(ways.map(() => "failed"));
    const { questions } = await chatOf("waiting").send("guarded paid 1").result;
    await chatOf("refused").send("First.").result;
    rig.provider.next(refuse("A bad setting."));
    expect(await statusOf(chatOf("refused").send("Second."))).toBe("failed");
    await host.kill("SIGTERM");
    return questions[0]!.id;
  });
  const mesh = await rig.meshes.join();
  const chatOf = (id: string) => conversation(mesh, "support", id);
  await startHost(rig.meshes, "tools-host", rig.provider.url);
  expect(await hello(chatOf)).toEqual(ways.map(() => "completed"));
  expect((await chatOf("refused").regenerate().result).text).toBe("re: Second.");
  const events = await Array.fromAsync(chatOf("waiting").answer(question, true));
  expect(events).toContainEqual(expect.objectContaining({ output: "PAID" }));
  expect(await statusOf(chatOf("waiting").send("This is FORBIDDEN."))).toBe("failed");
});
