import { assistant, conversation } from "@plexus/assistant";
import { MeshError, agent, type Duration } from "@plexus/core";
import { tool as toolOf } from "@plexus/llm";
import { END, START, StateGraph } from "@plexus/workflow";
import { describe, expect, it, vi } from "vitest";
import { z } from "zod";
import { uiHistory } from "../../../packages/assistant/src/web/ui-history.ts";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { PATIENT, atRest } from "../../support/jobs.ts";
import { refusal, serviceTool } from "../../support/service-tool.ts";

const rig = useAssistants();
const context = z.string();
const FOR_AN_HOUR = refusal(429, { "retry-after": "3600" });
const calling = (...names: string[]) => ({
  kind: "reply" as const,
  toolCalls: names.map((name) => ({ id: name, name, input: {} })),
});

describe.each([
  { approve: false, handsOff: false },
  { approve: true, handsOff: false },
  { approve: true, handsOff: true },
])("a tool in an unattended turn, with %o,", ({ approve, handsOff }) => {
  /** Starts a turn that calls two tools, and returns when `seat` has failed once. */
  async function start(wait?: Duration, error = refusal(503)) {
    const seat = Object.assign(serviceTool("seat", { ...(wait && { wait }), approve }), { error });
    const hotel = serviceTool("hotel", {}, 0);
    const { mesh } = await rig.host(
      assistant("clerk", { context, tools: [seat.tool, hotel.tool] }),
    );
    if (handsOff) {
      await rig.host(assistant("front", { context, handoffs: [{ assistant: "clerk" }] }));
      rig.provider.next(calling("transfer_to_clerk"));
    }
    rig.provider.next(calling("hotel", "seat"));
    rig.provider.always((request) => ({ kind: "reply", text: lastOf(request) }));
    const chat = conversation(mesh, handsOff ? "front" : "clerk", "c");
    const turn = chat.send("Oslo", { unattended: true, context: "event" });
    await turn.accepted;
    if (approve) await chat.answer((await turn.result).questions[0]!.id, true).accepted;
    await expect.poll(() => seat.keys.length, PATIENT).toBeGreaterThan(0);
    const paid = rig.provider.count;
    const letters = () => mesh.tasks.deadLetters.list();
    const untilPostponed = () =>
      expect
        .poll(async () => (await chat.details()).postponed?.waitsFor, PATIENT)
        .toBe("rate-limit");
    async function expectDone(modelCalls: number) {
      const end = (await atRest(chat)).findLast(({ type }) => type === "turn-end");
      expect(end).toMatchObject({
        status: "completed",
        text: expect.stringContaining("seat done"),
      });
      expect([new Set(seat.keys).size, seat.refusals, hotel.keys.length]).toEqual([1, -1, 1]);
      expect(new Set(seat.contexts)).toEqual(new Set(["event"]));
      expect(rig.provider.count - paid).toBe(modelCalls);
      expect(JSON.stringify(rig.provider.calls)).not.toContain("Refused with");
      expect(await letters()).toEqual([]);
      const page = JSON.stringify(await uiHistory(chat, {}));
      expect(page).toContain('"output":"seat done"');
      expect(page).not.toContain("input-available"); // no call is shown as still waiting
    }
    return { mesh, chat, seat, letters, untilPostponed, expectDone };
  }

  it("postpones the turn", async () => {
    const { seat, letters, expectDone } = await start();
    seat.refusals = 1;
    await expectDone(1);
    expect(await letters()).toEqual([]);
  });

  it("goes on waiting after a stray 504", async () => {
    const { seat, expectDone } = await start("1d");
    Object.assign(seat, { error: refusal(504), refusals: 2 });
    await expectDone(1);
    expect(seat.keys.length).toBeGreaterThan(3);
  });

  it("leaves a dead letter that continues at the tool, also a second time", async () => {
    const { mesh, chat, seat, letters, expectDone } = await start(300);
    for (const refusals of [Infinity, 0]) {
      await atRest(chat);
      await expect.poll(letters).toHaveLength(1);
      seat.refusals = refusals;
      await (await mesh.tasks.deadLetters.retry((await letters())[0]!.id)).result();
    }
    await expectDone(1);
  });

  it("lets a person go first, and keeps its call", async () => {
    const { chat, seat, untilPostponed, expectDone } = await start(undefined, FOR_AN_HOUR);
    for (const refusals of [Infinity, 0]) {
      await untilPostponed();
      seat.refusals = refusals;
      expect(await chat.send("Hi", { context: "person" }).result).toMatchObject({ text: "Hi" });
    }
    await expectDone(3);
  });

  it("outlasts a stop only if a person has approved the call", async () => {
    const { chat, seat, untilPostponed } = await start("1d", FOR_AN_HOUR);
    await untilPostponed();
    seat.refusals = 1;
    await chat.stop();
    const results = (await atRest(chat)).filter((one) => one.type === "tool-result");
    expect(results.some(({ output }) => output === "seat done")).toBe(approve);
  });
});

it("the retry of a turn runs all its postponed calls before it asks the model", async () => {
  const services = ["seat", "bed"].map((name) => serviceTool(name, { wait: "1m" }, 1));
  services[0]!.error = FOR_AN_HOUR;
  const { mesh } = await rig.host(assistant("clerk", { tools: services.map(({ tool }) => tool) }));
  rig.provider.next(calling("seat", "bed"));
  const chat = conversation(mesh, "clerk", "c");
  await chat.send("Oslo", { unattended: true }).accepted;
  await atRest(chat);
  const [letter] = await mesh.tasks.deadLetters.list();
  await (await mesh.tasks.deadLetters.retry(letter!.id)).result();
  await atRest(chat);
  expect(rig.provider.count).toBe(2);
  expect(JSON.stringify(rig.provider.calls[1])).toMatch(/seat done.*bed done/);
});

it("the model reads a tool's outage if a person waits for the turn", async () => {
  const { mesh } = await rig.host(
    assistant("clerk", { tools: [serviceTool("seat", { wait: "1d" }).tool] }),
  );
  rig.provider.next(calling("seat"));
  rig.provider.always((request) => ({ kind: "reply", text: lastOf(request) }));
  expect((await conversation(mesh, "clerk", "c").send("Oslo").result).text).toContain("503");
});

it("the model of an unattended turn reads that a colleague's turn has failed at a limit", async () => {
  const limited = new MeshError("RATE_LIMITED", "No more today.");
  await rig.host(assistant("expert", { instructions: () => Promise.reject(limited) }));
  const { mesh } = await rig.host(assistant("clerk", { tools: [{ assistant: "expert" }] }));
  rig.provider.next({
    kind: "reply",
    toolCalls: [{ name: "ask_expert", input: { message: "?" } }],
  });
  rig.provider.always((request) => ({ kind: "reply", text: lastOf(request) }));
  const turn = conversation(mesh, "clerk", "c").send("Oslo", { unattended: true });
  expect((await turn.result).text).toContain("No more today.");
});

it("a turn that was handed off does not repeat an unsafe call that has begun", async () => {
  const Bank = agent("bank", { capabilities: { pay: { input: z.object({}), output: z.void() } } });
  const pay = vi.fn<() => Promise<void>>().mockRejectedValue(refusal(503));
  const { mesh } = await rig.host(assistant("clerk", { tools: [{ agent: Bank }] }));
  await mesh.host(Bank, { pay });
  await rig.host(assistant("front", { handoffs: [{ assistant: "clerk" }] }));
  rig.provider.next(calling("transfer_to_clerk"));
  rig.provider.next(calling("bank_pay"));
  await conversation(mesh, "front", "c").send("Oslo", { unattended: true }).accepted;
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
  expect(pay).toHaveBeenCalledOnce();
});

it("a graph without a checkpointer repeats no send when its node or its tool runs again", async () => {
  const Till = agent("till", { capabilities: { charge: { input: z.number(), output: z.void() } } });
  const charge = vi.fn<() => Promise<void>>().mockResolvedValue();
  const ship = vi.fn<() => Promise<void>>().mockRejectedValueOnce(refusal(503));
  const print = vi.fn<() => Promise<void>>().mockRejectedValueOnce(new Error("Out of paper."));
  const retry = { attempts: 2, first: 1 };
  const mesh = await rig.meshes.join();
  const checkout = new StateGraph({ note: z.string().optional() })
    .addNode("charge", async () => (await mesh.get(Till).charge(7), await print(), {}), { retry })
    .addEdge(START, "charge")
    .addEdge("charge", END)
    .compile();
  const run = () => checkout.invoke({}).then(ship);
  const tools = [toolOf("order", { description: "Orders", input: z.object({}), run })];
  await rig.host(assistant("clerk", { tools }));
  await mesh.host(Till, { charge });
  rig.provider.next(calling("order"));
  await conversation(mesh, "clerk", "c").send("Oslo", { unattended: true }).accepted;
  await expect.poll(() => ship.mock.calls.length, PATIENT).toBe(2);
  expect([print.mock.calls.length, charge.mock.calls.length]).toEqual([3, 1]);
});

it.each(["a retry of its dead letter", "a person's message"])(
  "a postponed call repeats no send after %s",
  async (cause) => {
    const Bank = agent("bank", { capabilities: { pay: { input: z.null(), output: z.number() } } });
    const receipts: number[] = [];
    const book = toolOf("book", {
      description: "Books",
      input: z.object({}),
      wait: cause === "a person's message" ? "1d" : "1m",
      async run(): Promise<string> {
        if (receipts.push(await mesh.get(Bank).pay(null)) < 3) throw FOR_AN_HOUR;
        return "booked";
      },
    });
    const { mesh } = await rig.host(assistant("clerk", { tools: [book] }));
    let payments = 0;
    await mesh.host(Bank, { pay: () => ++payments });
    rig.provider.next(calling("book"));
    const chat = conversation(mesh, "clerk", "c");
    await chat.send("Oslo", { unattended: true }).accepted;
    const letters = () => mesh.tasks.deadLetters.list();
    async function write(): Promise<void> {
      await expect.poll(async () => (await chat.details()).postponed, PATIENT).toBeDefined();
      await chat.send("Hi").result;
    }
    async function retry(): Promise<void> {
      await atRest(chat);
      await expect.poll(letters, PATIENT).toHaveLength(1);
      await (await mesh.tasks.deadLetters.retry((await letters())[0]!.id)).result();
    }
    for (const runs of [1, 2]) {
      await expect.poll(() => receipts, PATIENT).toHaveLength(runs);
      await (cause === "a person's message" ? write() : retry());
    }
    await expect.poll(() => receipts, PATIENT).toHaveLength(3);
    expect(receipts).toEqual([1, 1, 1]);
    expect(JSON.stringify(await atRest(chat))).not.toContain("sends");
  },
);
