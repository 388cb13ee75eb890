import {
  assistant,
  chatHandler,
  conversation,
  listConversations,
  type AssistantSpec,
} from "@plexus/assistant";
import { assistantContract, sleep } from "@plexus/core";
import { tool } from "@plexus/llm";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";
import { gate } from "../../support/mesh.ts";
import { carries, photo } from "../../support/photos.ts";

const rig = useAssistants();
const MIB = 1024 * 1024;
const lastCall = () => rig.provider.calls.at(-1);

/** The model calls the tool that the user's message names. `slow` ends when its gate is opened. */
async function begin(spec: AssistantSpec = {}) {
  const [shot, slow, working] = [photo(600_000, "shot.jpg"), gate(), gate()];
  const about = { description: "A tool", input: z.object({}) };
  const tools = [
    tool("camera", { ...about, run: () => ({ title: "Shelf", shot }) }),
    tool("slow", { ...about, run: () => (working.open(), slow.opened.then(() => "done")) }),
  ];
  rig.provider.always((request) => {
    const name = /^\w*/.exec(lastOf(request))![0];
    return request.tools.includes(name)
      ? { kind: "reply", toolCalls: [{ name, input: {} }] }
      : { kind: "reply", text: "I see." };
  });
  const support = assistant("support", { tools, ...spec });
  const host = await rig.host(support);
  const mesh = await rig.meshes.join();
  const chat = conversation(mesh, "support", "c", { user: "ada" });
  const keepBusy = async () => (await chat.send("slow").accepted, working.opened);
  return { support, host, mesh, chat, shot, slow, keepBusy };
}

/** The bytes of the messages on these subjects while `work` runs. */
async function traffic(subject: string, work: () => Promise<unknown>): Promise<number> {
  const nats = await rig.meshes.nats();
  let bytes = 0;
  const listening = nats.subscribe(subject, {
    callback: (_error, { data }) => void (bytes += data.length),
  });
  await nats.flush();
  await work();
  await nats.flush();
  listening.unsubscribe();
  return bytes;
}

describe("the model gets the bytes of", () => {
  it.each([false, true])("earlier files on another host (forgettable: %s)", async (forgettable) => {
    const { support, host, chat, shot } = await begin({ forgettable });
    const photos = [photo(), photo(700_000), photo()];
    await chat.send("Two.", { attachments: photos.slice(0, 2) }).result;
    await chat.send("camera").result;
    await chat.send("One more.", { attachments: photos.slice(2) }).result;
    await host.drain();
    await rig.host(support);

    await chat.send("Compare them.").result;

    expect([...photos, shot].filter((one) => !carries(lastCall(), one))).toEqual([]);
  });

  it("a file that has waited, and of a text file", async () => {
    const { chat, slow, keepBusy } = await begin();
    const [file, table] = [photo(), "a,b\n".repeat(5_000)];
    await keepBusy();
    const attachments = [file, { mediaType: "text/csv", data: Buffer.from(table) }];
    const turn = chat.send("Look.", { attachments });
    await turn.accepted;
    slow.open();
    await turn.result;

    expect(carries(lastCall(), file)).toBe(true);
    expect(lastOf(lastCall()!)).toContain(table);
  });

  it("a waiting file after a take-over, and so does the next host's check", async () => {
    const seen: unknown[] = [];
    const { support, host, chat, slow, keepBusy } = await begin({
      checks: { before: ({ attachments }) => void seen.push(...attachments) },
    });
    const file = photo();
    await keepBusy();
    const turn = chat.send("Look.", { attachments: [file] });
    await turn.accepted;
    await Promise.all([host.drain(), sleep(300).then(() => slow.open())]);
    await rig.host(support);

    await turn.result;

    expect(seen).toEqual([file]);
    expect(carries(lastCall(), file)).toBe(true);
  });

  it("a file after a hand-off", async () => {
    const billing = assistant("billing", { instructions: "billing" });
    await rig.host(billing);
    const { chat } = await begin({ handoffs: [billing] });
    const file = photo();
    await chat.send("Look.", { attachments: [file] }).result;

    await chat.send("transfer_to_billing").result;

    expect(lastCall()!.messages[0]!.text).toBe("billing");
    expect(carries(lastCall(), file)).toBe(true);
  });

  it("a file that a check has seen and staff have released", async () => {
    const seen: unknown[] = [];
    const { support, host, mesh, chat } = await begin({
      checks: { before: ({ attachments }) => (seen.push(...attachments), { ask: "A photo." }) },
    });
    const file = photo(600_000);
    const { questions } = await chat.send("Look.", { attachments: [file] }).result;
    const listed = await traffic("_INBOX.>", () =>
      listConversations(mesh, support, { user: "ada" }),
    );
    await host.drain();
    await rig.host(support);

    await chat.answer(questions[0]!.id, true).result;

    expect(seen).toEqual([file]);
    expect(listed).toBeLessThan(50_000);
    expect(carries(lastCall(), file)).toBe(true);
  });

  it("a file that a check has passed, on another host", async () => {
    const { support, host, chat } = await begin({ checks: { before: () => true } });
    const file = photo();
    await chat.send("Look.", { attachments: [file] }).result;
    await host.drain();
    await rig.host(support);

    await chat.send("Again.").result;

    expect(carries(lastCall(), file)).toBe(true);
  });
});

it("readers get files with their data", async () => {
  const { chat, shot } = await begin();
  const file = photo(600_000);
  const streamed = await Array.fromAsync(chat.send("camera", { attachments: [file] }));
  const followed = await until(chat.follow(), ({ type }) => type === "turn-end");

  for (const events of [streamed, followed, (await chat.history()).events]) {
    expect(events.find(({ type }) => type === "message")).toMatchObject({ attachments: [file] });
    expect(events.find(({ type }) => type === "tool-result")).toMatchObject({ output: { shot } });
  }
});

it("a list reads no file, also while a turn runs and a message waits", async () => {
  const { mesh, chat, slow, keepBusy } = await begin();
  const list = () => listConversations(mesh, "support", { user: "ada" });
  await chat.send("camera", { attachments: [photo(600_000)] }).result;
  const atRest = await traffic("_INBOX.>", list);
  await keepBusy();
  await chat.send("Look.", { attachments: [photo(900_000)] }).accepted;

  expect(Math.max(atRest, await traffic("_INBOX.>", list))).toBeLessThan(50_000);
  expect((await list()).conversations).toMatchObject([{ title: "camera", busy: true }]);
  slow.open();
});

it("a caller that awaits only the result does not read its file back", async () => {
  const { chat } = await begin();
  const send = () => chat.send("Look.", { attachments: [photo(600_000)] }).result;

  expect(await traffic("_INBOX.>", send)).toBeLessThan(100_000);
});

it("a repeated message is recognized by its files", async () => {
  const { chat } = await begin();
  const attachments = [photo(2 * MIB)];
  const first = await chat.send("Look.", { id: "m", attachments }).result;

  expect((await chat.send("Look.", { id: "m", attachments }).result).turn).toBe(first.turn);
  const other = chat.send("Look.", { id: "m", attachments: [photo()] });
  await expect(other.accepted).rejects.toMatchObject({ code: "CONFLICT" });
});

it("a user cannot send a reference", async () => {
  const { chat } = await begin();
  const stored = { at: 1, digest: "x", bytes: 1, tokens: { likely: 1, most: 1 } };
  const attachments = [{ mediaType: "image/png", stored }] as never;

  await expect(chat.send("Look.", { attachments }).accepted).rejects.toMatchObject({
    code: "INVALID_INPUT",
  });
});

it("a deletion leaves neither a file nor its name in the store", async () => {
  const { mesh, chat } = await begin();
  await chat.send("Look.", { attachments: [photo(60_000, "passport.jpg")] }).result;
  await chat.delete();

  const store = mesh.threads(assistantContract("support"));
  const [thread] = await Array.fromAsync(store.list());
  const { snapshot } = await store.read(thread!);
  const { records } = await store.read(thread!, { whole: true });
  const left = Buffer.concat([...(snapshot?.parts ?? []), ...records.map(({ bytes }) => bytes)]);
  expect(left.includes("passport")).toBe(false);
  expect(left.length).toBeLessThan(1_000);
});

describe("limits in bytes", () => {
  it("refuse a message that is too large without sending it", async () => {
    const chat = conversation(await rig.meshes.join(), "support", "c");

    await expect(chat.send("x".repeat(33 * MIB)).accepted).rejects.toMatchObject({
      code: "MESSAGE_TOO_LARGE",
      message: "A message may have 32 MiB of text and files, and this one has 33 MiB.",
    });
  });

  it("refuse waiting messages before their upload, and still take a short or repeated one", async () => {
    const { chat, slow, keepBusy } = await begin();
    const attachments = [photo(9 * MIB)];
    await keepBusy();
    await chat.send("Look.", { id: "first", attachments }).accepted;

    const sent = await traffic(">", async () => {
      for (const turn of [chat.send("x".repeat(9 * MIB)), chat.send("More.", { attachments })]) {
        await expect(turn.accepted).rejects.toMatchObject({ code: "OVERLOADED", retryable: true });
      }
    });

    expect(sent).toBeLessThan(MIB);
    await chat.send("Look.", { id: "first", attachments }).accepted;
    await chat.send("Short.").accepted;
    await chat.delete();
    slow.open();
  });

  it("let a chat handler skip the large bodies for a full conversation, and no others", async () => {
    const { mesh, chat, slow, keepBusy } = await begin();
    const handler = chatHandler(mesh, "support", { owner: () => ({ user: "ada" }) });
    let read = 0;
    async function post(id: string, mib: number): Promise<number> {
      const parts = [{ type: "text", text: "x".repeat(mib * MIB) }];
      const json = Buffer.from(JSON.stringify({ id, message: { id: "m", role: "user", parts } }));
      const body = ReadableStream.from(
        (function* () {
          for (let at = 0; at < json.length; at += 65_536, read += 65_536)
            yield json.subarray(at, at + 65_536);
        })(),
      );
      const init = { method: "POST", headers: { "content-type": "application/json" }, body };
      const response = await handler(new Request("http://app.test/", { ...init, duplex: "half" }));
      await response.body!.cancel();
      return response.status;
    }
    await keepBusy();
    await chat.send("Look.", { attachments: [photo(9 * MIB)] }).accepted;

    expect(await Promise.all([post("c", 9), post("c", 9), post("c", 9)])).toEqual([503, 503, 503]);
    expect(read).toBeLessThan(13 * MIB);
    expect(await post("other", 2)).toBe(200);
    await chat.delete();
    slow.open();
  });
});
