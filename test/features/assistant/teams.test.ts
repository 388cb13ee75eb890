import {
  assistant,
  chatHandler,
  conversation,
  type AssistantTool,
  type Conversation,
  type EventOf,
} from "@plexus/assistant";
import { agent, currentWork, entity, only, silence, sleep } from "@plexus/core";
import { tool } from "@plexus/llm";
import { startProxy, type StubRequest } from "@plexus/testing";
import { describe, expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";
import { fired, gate } from "../../support/mesh.ts";

const rig = useAssistants();
const PATIENT = { timeout: 30_000 };
const order = z.object({ order: z.string() });

/** The model reads `a b c` as: call the tool `a` with `b c`. Results and anything else it repeats behind its instructions. */
function obey(): void {
  rig.provider.always((request) => {
    const [name = "", ...rest] = lastOf(request).split(" ");
    const text = rest.join(" ");
    if (request.messages.at(-1)!.role === "tool" || !request.tools.includes(name)) {
      return { kind: "reply", text: `${request.messages[0]!.text}: ${lastOf(request)}` };
    }
    const input = name.startsWith("ask_") ? { message: text } : { order: text };
    return { kind: "reply", text: "", toolCalls: [{ name, input }] };
  });
}
const callsOf = (name: string): StubRequest[] =>
  rig.provider.calls.filter(({ messages }) => messages[0]!.text === name);
const named = (name: string, ...tools: AssistantTool[]) =>
  assistant(name, { instructions: name, tools });
const answerOf = async (chat: Conversation, text: string) => (await chat.send(text).result).text;
const eventsOf = async (chat: Conversation, type: string) =>
  (await chat.history()).events.filter((event) => event.type === type);

const Depot = agent("depot", {
  capabilities: {
    find: { input: order, output: z.string() },
    watch: { input: order, output: z.string(), stream: z.string() },
    scrap: { input: order, output: z.string() },
    ship: { input: order, output: z.string(), durable: true },
  },
});

async function hostDepot(shipped: Promise<unknown> = Promise.resolve()) {
  const done: string[] = [];
  const note = (what: string): string => (done.push(what), what);
  const mesh = await rig.meshes.join();
  await mesh.host(Depot, {
    find: (input) => note(`found ${input.order}`),
    async *watch(input) {
      yield "moving";
      return note(`watched ${input.order}`);
    },
    scrap: (input) => note(`scrapped ${input.order}`),
    async ship(input, { signal }) {
      note(`shipping ${input.order} for ${currentWork().tenant}`);
      await (input.order === "never" ? fired(signal) : shipped);
      return signal.aborted ? note("canceled") : "shipped";
    },
  });
  return done;
}

describe("the tools of an assistant", () => {
  it("refuse what is no tool, and a misspelled option, at once", () => {
    const Cart = entity("cart", {
      state: z.null(),
      initial: null,
      events: {},
      fold: {},
      commands: { add: { input: order, output: z.null() } },
    });
    const wrong: [unknown, string][] = [
      ["depot", 'tools[0] is "depot". Give a tool()'],
      [undefined, "Give a tool()"],
      [Cart, "cannot be a tool"],
      [only(Cart, "add"), "cannot be a tool"],
      [{ agent: "depot", aprove: true }, "Did you mean"],
      [{ agent: "depot", approve: "scrap" }, "lists of capabilities"],
      [{ agent: Depot, approve: ["scrab"] }, "not a capability of depot"],
      [{ agent: undefined }, "contract or name"],
      [{ assistant: "a b" }, "name of an assistant"],
    ];
    for (const [item, text] of wrong) {
      expect(() => named("desk", item as AssistantTool)).toThrow(
        expect.objectContaining({
          code: "INVALID_CONTRACT",
          message: expect.stringContaining(text),
        }),
      );
    }
  });

  it("are capabilities of a contract, and a task runs once although its turn moves", async () => {
    const slow = gate();
    const desk = named("desk", only(Depot, "find", "watch", "ship"));
    const [done, first] = await Promise.all([hostDepot(slow.opened), rig.host(desk)]);
    obey();
    const chat = conversation(await rig.meshes.join(), desk, "c", { tenant: "acme" });

    expect(await answerOf(chat, "depot_find A1")).toContain("found A1");
    expect(await answerOf(chat, "depot_watch A1")).toContain("watched A1");
    expect(callsOf("desk")[0]!.tools).toEqual(["depot_find", "depot_watch", "depot_ship"]);
    const shipped = answerOf(chat, "depot_ship A2");
    await expect.poll(() => done.length, PATIENT).toBe(3);
    await first.drain(); // does not wait for the task
    await rig.host(desk);
    slow.open();
    expect(await shipped).toContain("shipped");

    const stopped = chat.send("depot_ship never");
    await expect.poll(() => done.length, PATIENT).toBe(4);
    await chat.stop();
    expect((await stopped.result).status).toBe("stopped");
    await expect
      .poll(() => done.slice(2), PATIENT)
      .toEqual(["shipping A2 for acme", "shipping never for acme", "canceled"]);
  });

  it("are those of a live agent from the moment it runs", async () => {
    const tools = [
      { agent: "depot", only: ["find", "scrap"], approve: ["scrap"], background: false },
    ];
    const desk = assistant("desk", { instructions: "desk", tools, userApproves: ["depot_scrap"] });
    const { mesh } = await rig.host(desk);
    obey();
    const chat = conversation(mesh, desk, "c");
    expect(await answerOf(chat, "depot_find A1")).toBe("desk: depot_find A1");

    const done = await hostDepot();
    await mesh.agents.waitFor("depot");
    expect(await answerOf(chat, "depot_find A2")).toContain("found A2");
    const [question] = (await chat.send("depot_scrap A3").result).questions;
    expect(done).toEqual(["found A2"]);
    await chat.answer(question!.id, true, { asUser: true }).result;
    expect(done).toEqual(["found A2", "scrapped A3"]);
  });
});

function billingWith(opened: Promise<unknown> = Promise.resolve(), ...more: AssistantTool[]) {
  const done: unknown[] = [];
  const work = (name: string, approve: boolean) =>
    tool(name, {
      description: name,
      input: order,
      approve,
      timeout: "1m",
      async run(input, context) {
        done.push({ name, ...input, ...context.conversation });
        await (input.order === "never" ? fired(context.signal) : opened);
        return `${name} of ${input.order} done`;
      },
    });
  return { done, billing: named("billing", work("audit", false), work("refund", true), ...more) };
}

describe("an assistant that asks another one", () => {
  it("has one conversation with it, which is stopped and deleted with its own, and never a circle", async () => {
    const { billing, done } = billingWith(undefined, { assistant: "desk" });
    const desk = named("desk", billing, { assistant: "absent" });
    const [{ mesh }] = await Promise.all([rig.host(desk), rig.host(billing)]);
    obey();
    const owner = { user: "u/1", tenant: "t" };
    const chat = conversation(mesh, desk, "c", owner);
    const child = conversation(mesh, billing, "desk:c", owner);

    expect(await answerOf(chat, "ask_billing audit B1")).toMatch(/^desk: .*billing: .*of B1 done/);
    expect(done).toEqual([{ name: "audit", order: "B1", id: "desk:c", ...owner }]);
    expect(await answerOf(chat, "ask_billing ask_desk hi")).toContain("desk → billing → desk");
    expect(callsOf("billing").at(-1)!.messages[1]!.text).toBe("audit B1");
    const long = conversation(mesh, desk, "x".repeat(200));
    expect(await answerOf(long, "ask_billing hi")).toContain("billing: hi");

    const stopped = chat.send("ask_billing audit never");
    await expect.poll(() => done.length, PATIENT).toBe(2);
    await chat.stop();
    expect((await stopped.result).status).toBe("stopped");
    const ends = await Array.fromAsync(child.follow({ untilIdle: true }));
    expect(ends.at(-1)).toMatchObject({ type: "turn-end", status: "stopped" });

    // A message that still waits behind another turn is taken back, and that turn goes on.
    const other = child.send("audit never");
    await expect.poll(() => done.length, PATIENT).toBe(3);
    chat.send("ask_billing audit B2");
    await expect.poll(async () => (await eventsOf(child, "message")).length, PATIENT).toBe(5);
    await chat.stop();
    await Array.fromAsync(chat.follow({ untilIdle: true }));
    expect(await child.stop()).toBe(true);
    await other.result;
    await answerOf(chat, "ask_billing hi");
    expect(done).toHaveLength(3);

    expect(await chat.delete()).toBe(true);
    expect((await child.history()).events).toEqual([]);
  });

  it("waits longer than a silent tool may, and repeats nothing when its host is cut off", async () => {
    const slow = gate();
    const { billing, done } = billingWith(slow.opened);
    const desk = named("desk", { assistant: "billing", description: "Knows invoices." });
    await using proxy = await startProxy({ target: rig.meshes.broker.url });
    const [cut] = await Promise.all([
      rig.host(desk, {}, { servers: proxy.url }),
      rig.host(billing),
    ]);
    obey();
    const chat = conversation(await rig.meshes.join(), desk, "c");
    const answer = answerOf(chat, "ask_billing audit B1");
    await expect.poll(() => done.length, PATIENT).toBe(1);

    const usual = silence.ms;
    onTestFinished(() => void (silence.ms = usual));
    silence.ms = 1_000;
    await proxy.cut();
    await rig.host(desk);
    await chat.stop("no such turn"); // answered once the conversation has its next owner
    await sleep(2 * silence.ms);
    silence.ms = usual;
    slow.open();

    expect(await answer).toContain("audit of B1 done");
    expect([done.length, callsOf("desk").length, callsOf("billing").length]).toEqual([1, 2, 2]);
    await proxy.heal();
    await cut.mesh.close();
  });

  it("pays for it from its own budget, and counts its cost", async () => {
    const billing = assistant("billing", { instructions: "billing", maxTokens: 2_000 });
    const limited = (name: string, tokens: number) =>
      assistant(name, {
        instructions: name,
        tools: [billing],
        maxTokens: 50,
        budget: { tokens, per: "conversation" },
      });
    const [rich, poor] = [limited("rich", 100_000), limited("poor", 1_500)];
    const [{ mesh }] = await Promise.all([rig.host(rich), rig.host(poor), rig.host(billing)]);
    obey();

    const chat = conversation(mesh, rich, "c");
    const end = await chat.send("ask_billing hi").result;
    const replies = [
      ...(await eventsOf(chat, "reply")),
      ...(await eventsOf(conversation(mesh, billing, "rich:c"), "reply")),
    ] as EventOf<"reply">[];
    expect(replies).toHaveLength(3);
    expect(end.inputTokens).toBe(replies.reduce((sum, one) => sum + one.inputTokens, 0));
    expect(end.costUsd).toBeCloseTo(
      replies.reduce((sum, one) => sum + one.costUsd, 0),
      12,
    );

    expect(await answerOf(conversation(mesh, poor, "c"), "ask_billing hi")).toContain(
      "chat:poor:c",
    );
    expect(callsOf("billing")).toHaveLength(1);
  });

  it("shows its questions, also those of a third one, and passes on the answers of those who may give them", async () => {
    const { billing, done } = billingWith();
    const office = assistant("office", {
      instructions: "office",
      tools: [billing, { agent: Depot, only: ["scrap"], approve: true }],
      userApproves: ["depot_scrap"],
    });
    const desk = named("desk", office);
    const [{ mesh }] = await Promise.all([rig.host(desk), rig.host(office), rig.host(billing)]);
    obey();
    const chat = conversation(mesh, desk, "c", { user: "u" });

    const [refund] = (await chat.send("ask_office ask_billing refund B1").result).questions;
    const [scrap] = (await chat.send("ask_office depot_scrap B1").result).questions;
    expect([refund, scrap]).toMatchObject([
      { from: "billing", answerer: "staff", call: { name: "refund", input: { order: "B1" } } },
      { from: "office", answerer: "user" },
    ]);
    const { questions } = await mesh.questions.list();
    expect(questions.map((one) => one.assistant)).toEqual(
      expect.arrayContaining(["billing", "office"]),
    );
    expect(questions).toHaveLength(2);
    await expect(chat.answer(refund!.id, true, { asUser: true }).result).rejects.toMatchObject({
      code: "UNAUTHORIZED",
    });

    const approved = chat.answer(refund!.id, true, { by: "ada" });
    const events = await Array.fromAsync(approved);
    expect(events.filter(({ type }) => type === "answer" || type === "tool-result")).toMatchObject([
      { id: refund!.id, approved: true, by: "ada" },
      { question: refund!.id, call: refund!.call },
    ]);
    expect((await approved.result).text).toContain("refund of B1 done");
    expect(done).toHaveLength(1);
    await expect(chat.answer(refund!.id, false).result).rejects.toMatchObject({ code: "CONFLICT" });

    const refused = await chat.answer(scrap!.id, false, { asUser: true }).result;
    expect(refused.text).toContain("was refused");
    const [report] = (await eventsOf(chat, "report")).slice(-1) as EventOf<"report">[];
    const [reply] = (await eventsOf(chat, "reply")).slice(-1) as EventOf<"reply">[];
    const handler = chatHandler(mesh, desk, { owner: () => ({ user: "u" }) });
    const page = await handler(new Request("http://localhost/c/messages"));
    const { messages } = (await page.json()) as { messages: { parts: { type: string }[] }[] };
    expect(
      messages.flatMap(({ parts }) => parts).filter(({ type }) => /refund|scrap/.test(type)),
    ).toMatchObject([{ state: "output-available" }, { state: "output-denied" }]);
    expect(report!.cost.outputTokens).toBeGreaterThan(0);
    expect(refused.outputTokens).toBe(report!.cost.outputTokens + reply!.outputTokens);
  });

  it("is told the outcome of an approval once, through an assistant between them that was away", async () => {
    const { billing, done } = billingWith();
    const office = named("office", billing);
    const desk = named("desk", office);
    const [{ mesh }, between, first] = await Promise.all([
      rig.host(desk),
      rig.host(office),
      rig.host(billing),
    ]);
    obey();
    const chat = conversation(mesh, desk, "c", { user: "u" });
    const child = conversation(mesh, billing, "office:desk:c", { user: "u" });
    const asked = await chat.send("ask_office ask_billing refund B1").result;
    expect(asked.text).toContain("waitingForApproval");
    const [question] = await eventsOf(child, "question");

    await between.drain();
    const approved = child.answer((question as { id: string }).id, true);
    await until(approved, ({ type }) => type === "reply");
    await first.drain(); // in the middle of its report
    await Promise.all([rig.host(billing), rig.host(office)]);

    const late = await until(chat.follow({ after: asked.position }), (e) => e.type === "turn-end");
    expect(late.slice(0, 2)).toMatchObject([
      { type: "report", assistant: "office" },
      { type: "answer", id: asked.questions[0]!.id, approved: true },
    ]);
    expect(late.at(-1)).toMatchObject({ text: expect.stringContaining("refund of B1 done") });
    await approved.result;
    const middle = conversation(mesh, office, "desk:c", { user: "u" });
    expect([await eventsOf(middle, "report"), await eventsOf(chat, "report"), done]).toMatchObject([
      [{ assistant: "billing" }],
      [{ assistant: "office" }],
      [{ name: "refund", user: "u" }],
    ]);

    // If its model fails behind the call, the report still says what was done.
    const again = await chat.send("ask_office ask_billing refund B2").result;
    const second = (await eventsOf(child, "question")).at(-1) as { id: string };
    rig.provider.next({ kind: "status", status: 400 });
    child.answer(second.id, true);
    const told = await until(chat.follow({ after: again.position }), (e) => e.type === "turn-end");
    expect(told.at(-1)).toMatchObject({
      text: expect.stringMatching(/B2.* was approved, and has run/),
    });
  });
});
