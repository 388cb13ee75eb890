import {
  assistant,
  chatHandler,
  conversation,
  listConversations,
  serve,
  type AssistantHandoff,
  type AssistantSpec,
  type ConversationEvent,
} from "@plexus/assistant";
import { role } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import { startProxy, type StubRequest } from "@plexus/testing";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { lastOf, shown, until, useAssistants } from "../../support/assistants.ts";
import { fired, gate, silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const rig = useAssistants();
const PATIENT = { timeout: 30_000 };
const speakerOf = ({ messages }: StubRequest): string => messages[0]!.text;
const callsOf = (name: string) => rig.provider.calls.filter((one) => speakerOf(one) === name);

/**
 * The user's last message is a plan, such as `transfer_to_billing audit`. The model calls the first of these tools that it has, and that
 * has not been called since. Without one it repeats the last message behind its instructions.
 */
function plan(request: StubRequest) {
  const { messages, tools } = request;
  const at = messages.findLastIndex((one) => one.role === "user");
  const words = messages[at]!.text.split(" ");
  const name = words[messages.slice(at).filter((one) => one.role === "tool").length] ?? "";
  if (!tools.includes(name)) {
    return { kind: "reply", text: `${speakerOf(request)}: ${lastOf(request)}` } as const;
  }
  return { kind: "reply", text: "", toolCalls: [{ name, input: { message: "hi" } }] } as const;
}

function team(billingSpec: AssistantSpec = {}, deskSpec: AssistantSpec = {}) {
  const done: string[] = [];
  const slow = gate();
  const work = (name: string, approve: boolean, wait: (signal: AbortSignal) => unknown) =>
    tool(name, {
      description: name,
      input: z.object({}),
      approve,
      timeout: "1m",
      async run(_input, { signal, conversation: where }) {
        done.push(`${name} ${where!.id}`);
        await wait(signal);
        return `${name} ${signal.aborted ? "aborted" : "done"}`;
      },
    });
  const billing = assistant("billing", {
    instructions: "billing",
    tools: [
      work("refund", true, () => undefined),
      work("audit", false, () => slow.opened),
      work("hang", false, fired),
      { assistant: "archive" },
    ],
    handoffs: [{ assistant: "desk", description: "All but invoices." }],
    ...billingSpec,
  });
  const desk = assistant("desk", { instructions: "desk", handoffs: [billing], ...deskSpec });
  rig.provider.always(plan);
  return { desk, billing, done, slow };
}

const typed = <T extends ConversationEvent["type"]>(
  events: readonly ConversationEvent[],
  type: T,
) => events.filter((one): one is Extract<ConversationEvent, { type: T }> => one.type === type);

describe("a hand-off", () => {
  it("is refused at once if it names no other assistant", () => {
    const wrong: [unknown, string][] = [
      ["billing", "handoffs is a list"],
      [["billing"], 'handoffs[0] is "billing"'],
      [[undefined], "Give an assistant"],
      [[{ agent: "billing" }], "is no assistant"],
      [[{ assistant: "billing", descripton: "" }], "Did you mean"],
      [[{ assistant: "desk" }], "itself"],
      [[assistant("billing"), { assistant: "billing" }], "a second time"],
    ];
    for (const [handoffs, text] of wrong) {
      expect(() => assistant("desk", { handoffs: handoffs as AssistantHandoff[] })).toThrow(text);
    }
  });

  it("lets the other assistant answer, stay and hand back, and brings its approvals to it", async () => {
    const { desk, billing, done } = team({ userApproves: ["refund"] });
    const [{ mesh }] = await Promise.all([rig.host(desk), rig.host(billing)]);
    const chat = conversation(mesh, desk, "c", { user: "u" });
    await chat.send("Hello").result;

    const handed = chat.send("transfer_to_billing");
    const events = await Array.fromAsync(handed);
    const [replies, end] = [typed(events, "reply"), await handed.result];
    expect(typed(events, "handoff")).toMatchObject([{ from: "desk", to: "billing" }]);
    expect(replies.map(({ speaker }) => speaker)).toEqual([undefined, "billing"]);
    expect(shown(events)).toEqual([end.text]);
    expect(end).toMatchObject({
      speaker: "billing",
      inputTokens: replies[0]!.inputTokens + replies[1]!.inputTokens,
    });
    const [first] = callsOf("billing");
    expect(first!.tools).toEqual(["refund", "audit", "hang", "ask_archive", "transfer_to_desk"]);
    expect(first!.messages.slice(1, 4).map(({ text }) => text)).toEqual([
      "Hello",
      "desk: Hello",
      "transfer_to_billing",
    ]);

    const [question] = (await chat.send("refund").result).questions;
    expect(question).toMatchObject({ speaker: "billing", answerer: "user" });
    expect((await chat.regenerate().result).speaker).toBe("billing");
    expect((await chat.send("transfer_to_desk").result).text).toMatch(/^desk: /);

    // Staff answer when the desk speaks again, and it goes on speaking afterwards.
    const { position: after } = await chat.history();
    const { questions } = await mesh.questions.list();
    expect(questions).toMatchObject([{ assistant: "desk", conversation: "c", user: "u" }]);
    await mesh.questions.answer(questions[0]!.id, true);
    const late = await until(chat.follow({ after }), ({ type }) => type === "turn-end");
    expect(late.at(-1)).toMatchObject({
      speaker: "billing",
      text: expect.stringContaining("refund done"),
    });
    expect(done).toEqual(["refund c"]);
    expect((await chat.send("Thanks").result).text).toBe("desk: Thanks");

    const handler = chatHandler(mesh, desk, { owner: () => ({ user: "u" }) });
    const page = await handler(new Request("http://localhost/c/messages"));
    const { messages } = (await page.json()) as { messages: { metadata?: { speaker?: string } }[] };
    expect(messages.flatMap(({ metadata }) => (metadata ? [metadata.speaker] : []))).toEqual([
      undefined,
      "billing",
      "billing",
      "billing",
      "desk",
      "billing",
      undefined,
    ]);
    expect((await listConversations(mesh, billing, { user: "desk" })).conversations).toEqual([]);

    const circle = "transfer_to_billing transfer_to_desk ".repeat(4);
    const tired = await Array.fromAsync(chat.send(circle));
    expect(typed(tired, "handoff")).toHaveLength(5);
    expect(typed(tired, "tool-result")[5]).toMatchObject({ failed: true });
    expect(tired.at(-1)).toMatchObject({ status: "completed", speaker: "billing" });
  });

  it("keeps to the checks of the other assistant and the budgets of both, and needs a host", async () => {
    const { desk, billing } = team(
      {
        maxTokens: 2_000,
        checks: {
          before: ({ text }) =>
            text.includes("rude") ? { block: "No." } : { rewrite: text.replace("4111", "****") },
        },
      },
      { maxTokens: 50 },
    );
    const poor = assistant("poor", {
      handoffs: [billing],
      maxTokens: 50,
      budget: { tokens: 1_500, per: "conversation" },
    });
    const lonely = assistant("lonely", {
      instructions: "lonely",
      handoffs: [{ assistant: "absent" }],
      toolTimeout: "200ms",
    });
    const [{ mesh }] = await Promise.all([
      rig.host(desk),
      rig.host(billing),
      rig.host(poor),
      rig.host(lonely),
    ]);
    const absent = conversation(mesh, lonely, "a").send("transfer_to_absent").result;

    await conversation(mesh, desk, "card").send("transfer_to_billing 4111").result;
    expect(callsOf("billing")[0]!.messages[1]!.text).toBe("transfer_to_billing ****");
    const rude = await conversation(mesh, desk, "rude").send("transfer_to_billing rude").result;
    expect(rude).toMatchObject({ blocked: true, text: "No.", speaker: "billing" });
    expect((await absent).text).toMatch(/^lonely: /);

    const capped = conversation(mesh, poor, "c").send("transfer_to_billing").result;
    await expect(capped).rejects.toMatchObject({
      code: "BUDGET_EXCEEDED",
      details: { budget: "chat:poor:c" },
    });
    expect(callsOf("billing")).toHaveLength(1);
  });

  it("keeps to the checks of the conversation's own assistant while another one speaks", async () => {
    const { desk, billing } = team(
      { checks: { after: ({ text }) => ({ rewrite: text.replace("code", "code X9") }) } },
      {
        checks: {
          before({ text }) {
            if (text.includes("crash")) throw new Error("The filter is down.");
            return text.includes("rude") ? { block: "No." } : { rewrite: `${text} (seen)` };
          },
          after: [
            ({ text }) => ({ rewrite: text.replace("X9", "**") }),
            ({ text }) => (text.includes("promise") ? { ask: "It promises.", say: "Wait." } : true),
          ],
        },
      },
    );
    const [{ mesh }] = await Promise.all([rig.host(desk), rig.host(billing)]);
    const chat = conversation(mesh, desk, "c");
    await chat.send("transfer_to_billing").result;
    expect(callsOf("billing")[0]!.messages[1]!.text).toBe("transfer_to_billing (seen)");

    expect(await chat.send("rude").result).toMatchObject({ blocked: true, text: "No." });
    await expect(chat.send("crash").result).rejects.toThrow("A check of desk has failed");
    const events = await Array.fromAsync(chat.send("my code"));
    expect(events.at(-1)).toMatchObject({ speaker: "billing", text: "billing: my code ** (seen)" });
    expect(JSON.stringify(events)).not.toContain("X9");
    expect(JSON.stringify(callsOf("billing"))).not.toMatch(/rude|crash/);

    const held = await chat.send("promise").result;
    expect(held.text).toBe("Wait.");
    const released = await chat.answer(held.questions[0]!.id, true).result;
    expect(released.text).toBe("billing: promise (seen)");
  });

  it("is steered, stopped and deleted like any turn, and outlasts a drain of either host", async () => {
    const { desk, billing, done, slow } = team();
    const archive = assistant("archive", { instructions: "archive" });
    const [first, second] = await Promise.all([
      rig.host(desk),
      rig.host(billing),
      rig.host(archive),
    ]);
    const mesh = await rig.meshes.join();
    const chat = conversation(mesh, desk, "c");
    const audited = chat.send("transfer_to_billing audit").result;
    await expect.poll(() => done.length, PATIENT).toBe(1);
    await chat.send("Hurry", { whileBusy: "steer" }).accepted;
    const drained = Promise.all([first.drain(), second.drain()]);
    slow.open();
    await drained;
    await Promise.all([rig.host(desk), rig.host(billing)]);
    expect((await audited).text).toBe("billing: Hurry");
    expect([done.length, callsOf("desk").length, callsOf("billing").length]).toEqual([1, 1, 2]);

    const hanging = Array.fromAsync(chat.send("hang"));
    await expect.poll(() => done.length, PATIENT).toBe(2);
    await chat.stop();
    expect((await hanging).slice(-2)).toMatchObject([
      { output: "hang aborted" },
      { status: "stopped" },
    ]);

    rig.provider.next({ kind: "stall", afterChunks: 3 });
    const cut = chat.send("Tell me a long story");
    const [piece] = typed(await until(cut, ({ type }) => type === "text"), "text");
    await chat.stop();
    expect(await cut.result).toMatchObject({
      status: "stopped",
      text: expect.stringContaining(piece!.text),
    });

    expect((await chat.send("ask_archive").result).text).toContain("archive: hi");
    await chat.delete();
    expect((await conversation(mesh, archive, "desk:c").history()).events).toEqual([]);
    expect((await chat.send("Hello").result).text).toBe("desk: Hello");
  });

  it("ends when nobody serves the other assistant any more, but an approved call waits for it, also after a stop", async () => {
    const { desk, billing, done } = team();
    const [{ mesh }, leaving] = await Promise.all([rig.host(desk), rig.host(billing)]);
    const [left, owed] = [conversation(mesh, desk, "left"), conversation(mesh, desk, "owed")];
    await left.send("transfer_to_billing").result;
    const [question] = (await owed.send("transfer_to_billing refund").result).questions;
    const stopped = conversation(mesh, desk, "stopped");
    const { questions } = await stopped.send("transfer_to_billing refund").result;
    await leaving.drain();

    const cutShort = stopped.answer(questions[0]!.id, true);
    await cutShort.accepted;
    await expect.poll(() => stopped.stop()).toBe(true);
    const approved = owed.answer(question!.id, true);
    await approved.accepted;
    const events = await Array.fromAsync(left.send("Hello?"));
    expect(typed(events, "handoff")).toMatchObject([{ from: "billing", to: "desk" }]);
    expect(shown(events)).toEqual(["desk: Hello?"]);
    expect(await cutShort.result).toMatchObject({ status: "stopped" });

    await rig.host(billing);
    expect(await approved.result).toMatchObject({ status: "completed", speaker: "billing" });
    await expect
      .poll(() => done.toSorted(), { timeout: 60_000 })
      .toEqual(["refund owed", "refund stopped"]);
  }, 150_000);

  it("needs the rights of the two assistants to each other, and none of their callers", async () => {
    const { desk, billing } = team();
    await using secured = await startSecured([
      role("desk", { hosts: [desk], runs: [billing], models: true }),
      role("billing", { hosts: [billing], runs: [desk], models: true }),
      role("web", { runs: [desk] }),
    ]);
    const model = { model: "stub", baseUrl: rig.provider.url, price: { input: 1, output: 1 } };
    await using opened = new AsyncDisposableStack();
    for (const one of [desk, billing]) {
      const fleet = await secured.join(one.name, one.name, { log: silent });
      opened.use(await serve(fleet, one, { llm: opened.use(await openModels({ fleet, model })) }));
    }
    const chat = conversation(await secured.join("web", "web", { log: silent }), desk, "c");
    expect((await chat.send("transfer_to_billing").result).text).toMatch(/^billing: /);
    expect((await chat.send("transfer_to_desk").result).text).toMatch(/^desk: /);
  });

  it("runs no tool twice and shows no piece twice when first one host is lost, and then the other", async () => {
    const { desk, billing, done, slow } = team();
    const target = rig.meshes.broker.url;
    await using toDesk = await startProxy({ target });
    await using toBilling = await startProxy({ target });
    const lease = "2s";
    const lost = await Promise.all([
      rig.host(desk, { lease }, { servers: toDesk.url }),
      rig.host(billing, { lease }, { servers: toBilling.url }),
    ]);
    const chat = conversation(await rig.meshes.join(), desk, "c");
    const turn = chat.send("transfer_to_billing audit");
    const events: ConversationEvent[] = [];
    const read = until(turn, (event) => events.push(event) < 0);
    await expect.poll(() => done.length, PATIENT).toBe(1);

    await toDesk.cut();
    rig.provider.next({ kind: "stall", afterChunks: 3 });
    slow.open(); // its result has nobody to go to
    await rig.host(desk, { lease });
    await expect.poll(() => shown(events), PATIENT).toHaveLength(1);

    await toBilling.cut();
    await rig.host(billing, { lease });
    await read;
    expect(shown(events)).toEqual(["billing: audit done"]);
    expect(typed(events, "tool-result")).toHaveLength(2);
    // The answer that was cut off is the only call that was made again.
    expect([done.length, callsOf("desk").length, callsOf("billing").length]).toEqual([1, 1, 3]);
    await Promise.all([toDesk.heal(), toBilling.heal()]);
    await Promise.all(lost.map(({ mesh }) => mesh.close()));
  });
});
