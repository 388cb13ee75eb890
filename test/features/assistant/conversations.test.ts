import { setImmediate } from "node:timers/promises";
import { assistant, conversation, listConversations } from "@plexus/assistant";
import { assistantContract, conversationThread } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { StubBehaviour } from "@plexus/testing";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { lastOf, shown, until, useAssistants } from "../../support/assistants.ts";
import { gate, inTurn, upTo } from "../../support/mesh.ts";

const rig = useAssistants();
const say = (text: string) => ({ kind: "reply", text }) as const;
const call = (name: string, input: object) =>
  ({ kind: "reply", text: "", toolCalls: [{ name, input }] }) as const;
const echo = () => rig.provider.always((request) => say(`re: ${lastOf(request)}`));
const lastPrompt = () => rig.provider.calls.at(-1)!.messages.map(({ text }) => text);

/** A tool that notes its calls, and waits for `opened`. */
function noting(name: string, options: { approve?: true; opened?: Promise<unknown> } = {}) {
  const calls: unknown[] = [];
  const made = tool(name, {
    description: name,
    input: z.object({ order: z.string() }),
    approve: options.approve ?? false,
    async run({ order }, context) {
      calls.push({ order, ...context.conversation });
      await options.opened;
      return `${name} of ${order} done`;
    },
  });
  return { made, calls };
}

describe("a conversation", () => {
  it("streams a turn with a tool, and the next turn reads it", async () => {
    const track = noting("track");
    const support = assistant("support", { instructions: "Be brief.", tools: [track.made] });
    await rig.host(support);
    rig.provider.next(call("track", { order: "A7" }), say("It is in Lyon today."), say("Bye."));
    const chat = conversation(await rig.meshes.join(), support, "c", { user: "u", tenant: "t" });

    const turn = chat.send("Where is A7?");
    const events = await Array.fromAsync(turn);

    expect(events.map(({ type }) => type).filter((type) => type !== "text")).toEqual([
      "message",
      "turn-start",
      "reply",
      "tool-result",
      "reply",
      "turn-end",
    ]);
    expect(shown(events)).toEqual(["It is in Lyon today."]);
    expect(await turn.result).toMatchObject({ status: "completed", text: "It is in Lyon today." });
    expect((await turn.result).costUsd).toBeGreaterThan(0);
    expect(track.calls).toEqual([{ order: "A7", id: "c", user: "u", tenant: "t" }]);
    await chat.send("Thanks.").result;
    expect(lastPrompt()).toEqual([
      "Be brief.",
      "Where is A7?",
      expect.stringContaining("A7"),
      expect.stringContaining("track of A7 done"),
      "It is in Lyon today.",
      "Thanks.",
    ]);
  });

  it("is apart from those of the same id with another user or tenant", async () => {
    const { mesh } = await rig.host(assistant("support"));
    echo();
    const owners = [
      {},
      { user: "a" },
      { tenant: "a" },
      { user: "a/b" },
      { user: "b", tenant: "a" },
    ];
    await inTurn(owners, async (owner) => {
      await conversation(mesh, "support", "c", owner).send("hi").result;
      expect(lastPrompt()).toEqual(["hi"]);
    });
  });

  it("answers a message once however often it is sent, and refuses another one of its id", async () => {
    const { mesh } = await rig.host(assistant("support"));
    echo();
    const chat = conversation(mesh, "support", "c");
    const both = await Promise.all([1, 2].map(() => chat.send("one", { id: "m1" }).result));
    await chat.send("two").result;

    expect(shown(await Array.fromAsync(chat.send("one", { id: "m1" })))).toEqual(["re: one"]);
    expect(both[0]!.turn).toBe(both[1]!.turn);
    expect(rig.provider.count).toBe(2);
    await expect(chat.send("other", { id: "m1" }).result).rejects.toMatchObject({
      code: "CONFLICT",
    });
    await expect(chat.send(" ").result).rejects.toMatchObject({ code: "INVALID_INPUT" });
  });

  it("continues from the position of any event with exactly the rest", async () => {
    const { mesh } = await rig.host(assistant("support"));
    const text = "one two 😀 three four five";
    rig.provider.always(say(text));
    const chat = conversation(mesh, "support", "c");
    const events = await Array.fromAsync(chat.send("count"));

    await inTurn([...events.keys()], async (at) => {
      const rest = await Array.fromAsync(
        chat.follow({ after: events[at]!.position, untilIdle: true }),
      );
      const all = [...events.slice(0, at + 1), ...rest];
      expect(shown(all)).toEqual([text]);
      expect(all.filter(({ type }) => type !== "text")).toHaveLength(4);
    });
    expect(() => chat.follow({ after: "soon" })).toThrow(/not a position/);
  });

  it("shows a reader that joins in mid-answer the text so far, and keeps it when the turn is stopped", async () => {
    const { mesh } = await rig.host(assistant("support"));
    rig.provider.next({ kind: "stall", afterChunks: 3 }, say("Sure."));
    const chat = conversation(mesh, "support", "c");
    const turn = chat.send("Tell me a story.");
    await until(turn, ({ type }) => type === "text");

    const late = await until(chat.follow(), ({ type }) => type === "text");
    expect(await chat.stop()).toBe(true);

    const { status, text } = await turn.result;
    expect(status).toBe("stopped");
    expect(text.startsWith(shown(late)[0]!)).toBe(true);
    expect(await chat.stop()).toBe(false);
    await chat.send("Go on.").result;
    expect(lastPrompt()).toEqual(["Tell me a story.", text, "Go on."]);
  });

  it("asks again when the provider breaks off, and retracts what that had said", async () => {
    const { mesh } = await rig.host(assistant("support"));
    rig.provider.next({ kind: "streamError", afterChunks: 3 }, say("Whole again."));
    const events = await Array.fromAsync(conversation(mesh, "support", "c").send("hi"));
    expect(shown(events)).toEqual(["Whole again."]);
    expect(events.map(({ type }) => type)).toContain("retract");
  });

  it("regenerates an answer without running its tools again, and tries a failed turn again", async () => {
    const pay = noting("pay");
    const { mesh } = await rig.host(assistant("support", { tools: [pay.made] }));
    rig.provider.next(call("pay", { order: "A7" }));
    rig.provider.always({ kind: "status", status: 400 });
    const chat = conversation(mesh, "support", "c");
    await expect(chat.regenerate().result).rejects.toMatchObject({ code: "INVALID_INPUT" });
    await expect(chat.send("Pay.").result).rejects.toThrow(/400/);

    rig.provider.next(say("Paid."), say("It is paid."));
    expect((await chat.regenerate().result).text).toBe("Paid.");
    expect((await chat.regenerate().result).text).toBe("It is paid.");
    expect(lastPrompt()).not.toContain("Paid.");
    expect(pay.calls).toHaveLength(1);
  });

  it("is read in pages of whole turns, while its model reads a summary of the old ones", async () => {
    const { mesh } = await rig.host(assistant("support", { summary: { maxTokens: 4_000 } }));
    const summary = { kind: "reply", json: { summary: "They counted.", decisions: [] } } as const;
    rig.provider.always((request) => (request.stream ? say("x".repeat(3_000)) : summary));
    const chat = conversation(mesh, "support", "c");
    await inTurn(upTo(40), (n) => chat.send(`message ${n}`).result);

    expect(lastPrompt()[0]).toContain("They counted.");
    expect(lastPrompt().length).toBeLessThan(14);
    const pages = [await chat.history({ turns: 15 })];
    while (pages[0]!.earlier)
      pages.unshift(await chat.history({ turns: 15, before: pages[0]!.earlier }));
    const said = pages.map(({ events }) =>
      events.flatMap((one) => (one.type === "message" ? [one.text] : [])),
    );
    expect(said.map(({ length }) => length)).toEqual([10, 15, 15]);
    expect(said.flat()).toEqual(upTo(40).map((n) => `message ${n}`));
  });

  it("is listed for its owner alone, the last used first, in pages", async () => {
    const { mesh } = await rig.host(assistant("support"));
    const of = (id: string, user = "ü/1") => conversation(mesh, "support", id, { user });
    const list = (options = {}) => listConversations(mesh, "support", { user: "ü/1", ...options });
    expect(await list()).toEqual({ conversations: [] });
    const long = "l".repeat(200);
    await inTurn(["a", "b.c", long, "gone", "a"], (id, at) => of(id).send(`text ${at}`).result);
    await of("other", "ü").send("not mine").result;
    await of("gone").delete();
    await of("never").stop();

    const first = await list({ limit: 2 });
    const second = await list({ limit: 2, cursor: first.next });

    expect(first.conversations).toMatchObject([
      { id: "a", title: "text 0", busy: false, questions: 0 },
      { id: long, title: "text 2" },
    ]);
    expect(second).toEqual({ conversations: [expect.objectContaining({ id: "b.c" })] });
    expect((await listConversations(mesh, "support")).conversations).toEqual([]);
  });

  it("is gone when it is deleted, and can begin anew", async () => {
    const { mesh } = await rig.host(assistant("support"));
    echo();
    const chat = conversation(mesh, "support", "c");
    const { position } = await chat.send("secret").result;

    expect([await chat.delete(), await chat.delete()]).toEqual([true, false]);
    expect((await chat.history()).events).toEqual([]);
    expect((await chat.history({ before: position })).events).toEqual([]);
    await chat.send("fresh").result;
    expect(lastPrompt()).toEqual(["fresh"]);
    expect(shown(await Array.fromAsync(chat.follow({ untilIdle: true })))).toEqual(["re: fresh"]);
  });
});

async function during(whileBusy: "wait" | "steer" | "replace") {
  const slow = gate();
  const track = noting("track", { opened: slow.opened });
  const { mesh } = await rig.host(assistant("support", { tools: [track.made], whileBusy }));
  rig.provider.next(call("track", { order: "A7" }));
  echo();
  const chat = conversation(mesh, "support", "c");
  const first = chat.send("first");
  await expect.poll(() => track.calls.length).toBe(1);
  const second = chat.send("second");
  await second.accepted;
  slow.open();
  return Promise.all([first.result, second.result]);
}

describe("a message that arrives during a turn", () => {
  it("waits for a turn of its own", async () => {
    const [first, second] = await during("wait");
    expect([first.text, second.text]).toEqual([expect.stringContaining("done"), "re: second"]);
  });

  it("steers the turn", async () => {
    const [first, second] = await during("steer");
    expect(second).toMatchObject({ turn: first.turn, text: "re: second" });
    expect(rig.provider.count).toBe(2);
  });

  it("replaces the turn, whose tool's result is kept", async () => {
    const [first, second] = await during("replace");
    expect([first.status, second.text]).toEqual(["replaced", "re: second"]);
    expect(lastPrompt().join()).toContain("track of A7 done");
  });
});

async function asked(userApproves: string[] = []) {
  const refund = noting("refund", { approve: true });
  const { mesh } = await rig.host(assistant("support", { tools: [refund.made], userApproves }));
  rig.provider.next(call("refund", { order: "A7" }), say("I have asked."));
  echo();
  const chat = conversation(mesh, "support", "c");
  const { questions } = await chat.send("Refund A7.").result;
  return { chat, calls: refund.calls, id: questions[0]!.id };
}

describe("a call that needs approval", () => {
  it("blocks nothing, is asked about once, and runs once when it is approved", async () => {
    const { chat, calls, id } = await asked();
    rig.provider.next(call("refund", { order: "A7" }));
    expect(await chat.send("Well?").result).toMatchObject({ status: "completed", questions: [] });
    expect(calls).toEqual([]);

    const answers = await Promise.allSettled([1, 2].map(() => chat.answer(id, true).result));

    expect(answers.map(({ status }) => status).toSorted()).toEqual(["fulfilled", "rejected"]);
    expect(lastPrompt().at(-1)).toContain("refund of A7 done");
    expect(calls).toHaveLength(1);
  });

  it("is carried out when it is approved, also if the user's next message replaces that turn", async () => {
    const slow = gate();
    const signals: AbortSignal[] = [];
    const refund = tool("refund", {
      description: "Refunds",
      input: z.object({}),
      approve: true,
      async run(_input, { signal }) {
        signals.push(signal);
        await slow.opened;
        signal.throwIfAborted();
        return "money is back";
      },
    });
    const { mesh } = await rig.host(
      assistant("support", { tools: [refund], whileBusy: "replace" }),
    );
    rig.provider.next(call("refund", {}), say("I have asked."));
    const chat = conversation(mesh, "support", "c");
    const { questions } = await chat.send("Refund.").result;
    await chat.answer(questions[0]!.id, true).accepted;
    await expect.poll(() => signals.length).toBe(1);

    const next = chat.send("Hello?");
    await next.accepted;
    slow.open();
    await next.result;

    expect(lastPrompt().slice(-2)).toEqual([expect.stringContaining("money is back"), "Hello?"]);
    expect(signals).toHaveLength(1);
  });

  it("does not run when it is refused, and the model is told why", async () => {
    const { chat, calls, id } = await asked();
    const { text } = await chat.answer(id, { approved: false, reason: "too late" }).result;
    expect(text).toMatch(/refused.*too late/);
    expect(calls).toEqual([]);
  });

  it("is approved by the user only if the assistant allows that", async () => {
    const { chat, id } = await asked();
    await expect(chat.answer(id, true, { asUser: true }).result).rejects.toMatchObject({
      code: "UNAUTHORIZED",
    });
    await expect(chat.answer("none", true).result).rejects.toMatchObject({ code: "NO_QUESTION" });
  });
});

it("moves to another host in the middle of a turn, and repeats nothing", async () => {
  const slow = gate();
  const pay = noting("pay", { opened: slow.opened });
  const support = assistant("support", { tools: [pay.made] });
  const first = await rig.host(support);
  rig.provider.next(call("pay", { order: "A7" }), say("Paid."));
  const turn = conversation(await rig.meshes.join(), support, "c").send("Pay.");
  const events = Array.fromAsync(turn);
  await expect.poll(() => pay.calls.length).toBe(1);

  await rig.host(support);
  const drained = first.drain();
  slow.open();
  await drained;

  expect(shown(await events)).toEqual(["Paid."]);
  expect([pay.calls.length, rig.provider.count]).toEqual([1, 2]);
});

it("is followed page by page when it is long, from any position, and not from before a deletion", async () => {
  const { mesh } = await rig.host(assistant("support", {}));
  echo();
  const chat = conversation(mesh, "support", "long");
  await chat.send("Forget this.").result;
  await chat.delete();
  const sent = Array.from({ length: 100 }, (_, i) => `Line ${i}`);
  for (const text of sent) await chat.send(text).result;

  const pages = await Array.fromAsync(
    mesh.threads(assistantContract("support")).readOnwards(conversationThread(chat.address), 0),
  );
  expect(pages.length).toBeGreaterThan(1);
  const all = await Array.fromAsync(chat.follow({ untilIdle: true }));
  expect([all[0]!.type, ...shown(all)]).toEqual(["deleted", ...sent.map((one) => `re: ${one}`)]);
  const at = all.findIndex((one) => one.type === "message" && one.text === "Line 20");
  const rest = await Array.fromAsync(chat.follow({ after: all[at]!.position, untilIdle: true }));
  expect(rest).toEqual(all.slice(at + 1));
});

it("a reader of an idle conversation ends when its mesh closes, and not at its next look", async () => {
  echo();
  await rig.host(assistant("support"));
  const mesh = await rig.meshes.join();
  const chat = conversation(mesh, "support", "c");
  await chat.send("Hi").result;
  let [seen, ended] = ["", undefined as unknown];
  const reading = (async () => {
    for await (const { type } of chat.follow({ after: "0" })) seen = type;
  })().catch((error: unknown) => (ended = error));
  await expect.poll(() => seen).toBe("turn-end");

  await mesh.close();

  await setImmediate();
  expect(ended).toMatchObject({ code: "NOT_CONNECTED" });
  await reading;
});

const archive = { mediaType: "application/zip", data: new Uint8Array([80, 75, 3, 4, 0, 255]) };
const filter = { error: { code: "content_filter", message: "The prompt was filtered." } };

it.each<[string, string, StubBehaviour | undefined, (typeof archive)[]]>([
  ["a file that the model does not read", "unsupported", undefined, [archive]],
  ["a text that a filter stops", "refused", { kind: "status", status: 400, body: filter }, []],
  ["a request that the provider calls invalid", "request", { kind: "status", status: 400 }, []],
])("a conversation goes on without %s", async (_, kind, refusal, attachments) => {
  const { mesh } = await rig.host(assistant("support", {}));
  rig.provider.always(({ messages }) =>
    messages.some(({ text }) => text.includes("Trouble")) ? refusal : undefined,
  );
  const chat = conversation(mesh, "support", "c");

  const failed = chat.send("Trouble.", { attachments }).result;
  await expect(failed).rejects.toMatchObject({ details: { kind } });
  const before = rig.provider.count;
  const { leftOut } = await chat.send("Hello.").result;

  const note = expect.stringMatching(refusal ? /earlier message is left out/ : /Not shown.*zip/);
  expect(lastPrompt()).toEqual([note, "Hello."]);
  expect(leftOut).toMatchObject([{ what: refusal ? "message" : "file", why: "refused", count: 1 }]);
  expect(rig.provider.count).toBe(before + 1);
});
