// Jobs and approved calls through stops, deletions, halts and deploys.
import { setTimeout as sleep } from "node:timers/promises";
import {
  assistant,
  conversation,
  customerConversation,
  listAllConversations,
  listConversations,
  type AssistantOptions,
} from "@plexus/assistant";
import { agent, assistantContract, conversationThread } from "@plexus/core";
import { openModels, tool, type RunContext } from "@plexus/llm";
import { startModelServer } from "@plexus/testing";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { Source } from "../../../packages/assistant/src/client/source.ts";
import { useAssistants } from "../../support/assistants.ts";
import { PATIENT, ask, atRest, lastText, obedient, orders, untilJobs } from "../../support/jobs.ts";

const rig = useAssistants();
const ANN = { user: "ann" };
let runs: { input: unknown; signal: AbortSignal }[];
let gate: PromiseWithResolvers<string>;
beforeEach(() => {
  [runs, gate] = [[], Promise.withResolvers()];
  rig.provider.always(obedient);
});

/** Works until the gate opens or its signal fires. */
function work(input: unknown, { signal }: Pick<RunContext, "signal">): Promise<string> {
  runs.push({ input, signal });
  return new Promise((resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason as Error));
    void gate.promise.then(resolve);
  });
}

const print = (more: object = {}) =>
  tool("print", {
    description: "Prints",
    input: z.object({}),
    background: true,
    run: work,
    ...more,
  });
const copies = (count: number) => z.object({ copies: z.number().default(count) });
const Press = agent("press", {
  capabilities: { print: { input: z.object({}), output: z.string(), durable: true } },
});
const below = (name: string, more: object = {}) => ({ assistant: name, background: true, ...more });
const host = (name: string, spec: AssistantOptions) =>
  rig.host(assistant(name, spec), { drainTimeout: "100ms" });
const untilRuns = (...stopped: boolean[]) =>
  expect.poll(() => runs.map(({ signal }) => signal.aborted), PATIENT).toEqual(stopped);
const lastPrompt = () => JSON.stringify(rig.provider.calls.at(-1)!.messages);

async function open(spec: AssistantOptions) {
  const lead = await host("lead", spec);
  return { ...lead, chat: conversation(lead.mesh, "lead", "c", ANN) };
}

describe("a stop", () => {
  it("reports the result of a tool that finishes all the same, and that a queued job had not begun", async () => {
    const run = (...given: Parameters<typeof work>) => work(...given).catch(() => gate.promise);
    const { chat, mesh } = await open({ tools: [print({ run })], jobs: { slots: 1 } });
    await chat.send(orders([["print"]])).result;
    await untilRuns(false);
    await chat.send(orders([["print"]])).result;
    await chat.stop();
    await chat.send("And?").result;
    expect(lastPrompt()).toMatch(/job-1, .*may have taken effect.*job-2, .*had not begun/);
    gate.resolve("500 copies");
    const shown = customerConversation(mesh, "lead", "c", ANN);
    await expect
      .poll(async () => (await shown.jobs())[0], PATIENT)
      .toMatchObject({ status: "canceled", finishedAnyway: true });
    await chat.send("And now?").result;
    expect([lastPrompt(), runs.length]).toEqual([expect.stringContaining("500 copies"), 1]);
  });

  it("during an approval rule does not claim that the call may have run", async () => {
    const { chat } = await open({ tools: [print({ background: false, approve: work })] });
    await chat.send(orders([["print"]])).accepted;
    await untilRuns(false);
    await chat.stop();
    await chat.send("And?").result;
    expect(lastPrompt()).toContain("has not run");
  });

  it("holds for a colleague that was asked in the foreground, and gets a host only later", async () => {
    const mid = { tools: [print({ background: false })] };
    const away = await host("mid", mid);
    const { chat, mesh } = await open({ tools: [{ assistant: "mid" }] });
    await chat.send(orders([ask("mid", [["print"]])])).accepted;
    await untilRuns(false);
    await away.drain();
    await chat.stop();
    await atRest(chat);
    await mesh.close(); // so that no stop is on its way any more
    const back = await host("mid", mid);
    const events = await atRest(conversation(back.mesh, "mid", "lead:c", ANN));
    expect([events.at(-1), runs.length]).toMatchObject([{ status: "stopped" }, 1]);
  }, 90_000);

  it("reaches a tool that the last host is draining for", async () => {
    const { mesh, drain } = await rig.host(assistant("lead", { tools: [print()] }));
    const chat = conversation(mesh, "lead", "c");
    await chat.send(orders([["print"]])).result;
    await untilRuns(false);
    const drained = drain();
    await sleep(500);
    expect(await chat.stop()).toBe(true);
    await drained;
    await untilRuns(true);
  });
});

it.each(["stop", "delete"] as const)(
  "%s ends the work below a colleague without a host, which does not go on later",
  async (end) => {
    const mid = {
      tools: [below("leaf"), { agent: Press, background: true }, print({ background: false })],
    };
    const { mesh } = await host("leaf", { tools: [print()] });
    await mesh.host(Press, { print: work });
    const away = await host("mid", mid);
    const { chat } = await open({ tools: [below("mid")] });
    await chat.send(orders([ask("mid", [ask("leaf", [["print"]]), ["press_print"]], [["print"]])]))
      .result;
    await untilRuns(false, false, false);
    const ofMid = conversation(mesh, "mid", (await chat.jobs())[0]!.conversation!, ANN);
    await expect.poll(() => ofMid.jobs(), PATIENT).toHaveLength(3); // the job below `leaf` is reported later
    await away.drain();
    await chat[end]();
    await untilRuns(true, true, true);
    await host("mid", mid);
    const left = async () => (await ofMid.jobs()).map(({ status }) => status);
    await expect
      .poll(left, PATIENT)
      .toEqual(end === "stop" ? ["canceled", "canceled", "canceled"] : []);
    await atRest(ofMid);
    expect(runs).toHaveLength(3);
  },
  90_000,
);

it.each(["stop", "delete"] as const)(
  "%s ends the jobs of a foreground colleague without a host",
  async (end) => {
    const mid = { tools: [{ agent: Press, background: true }, print()] };
    const away = await host("mid", mid);
    await (await rig.meshes.join()).host(Press, { print: work });
    const { chat, mesh } = await open({ tools: [{ assistant: "mid" }] });
    await chat.send(orders([ask("mid", [["press_print"], ["print"]])])).accepted;
    await untilRuns(false, false);
    await away.drain();
    const ending = Promise.allSettled([chat[end]()]);
    await untilRuns(true, true);
    await mesh.close(); // so that no command is on its way any more
    await ending;
    const ofMid = conversation((await host("mid", mid)).mesh, "mid", "lead:c", ANN);
    const openJobs = async () => (await ofMid.jobs()).filter(({ endedAt }) => !endedAt);
    await expect.poll(openJobs, PATIENT).toEqual([]);
    expect(runs).toHaveLength(2);
  },
  90_000,
);

it.each(["stop", "delete"] as const)(
  "%s ends the foreground work below a foreground colleague without a host",
  async (end) => {
    const { mesh } = await host("leaf", { tools: [print({ background: false })] });
    await mesh.host(Press, { print: work });
    const away = await host("mid", { tools: [{ assistant: "leaf" }, Press] });
    const { chat } = await open({ tools: [{ assistant: "mid" }] });
    await chat.send(orders([ask("mid", [ask("leaf", [["print"]]), ["press_print"]])])).accepted;
    await untilRuns(false, false);
    await away.drain();
    expect(await chat[end]()).toBe(true);
    await untilRuns(true, true);
  },
  90_000,
);

it("a colleague erases deleted conversations when it is back, and keeps what a reused id has said since", async () => {
  const spec = { tools: [{ assistant: "mid" }] };
  const [away, first] = [await host("mid", {}), await host("lead", spec)];
  const mesh = await rig.meshes.join();
  const chat = (id: string) => conversation(mesh, "lead", id, ANN);
  const say = (id: string, message: string) =>
    chat(id).send(orders([["ask_mid", { message }]])).result;
  const ofMid = async (id: string) =>
    JSON.stringify(await conversation(mesh, "mid", `lead:${id}`, ANN).export());
  await Promise.all([say("gone", "gout"), say("reused", "gout")]);
  await away.drain();
  expect(await Promise.all([chat("gone").delete(), chat("reused").delete()])).toEqual([true, true]);
  await first.mesh.close(); // so that no command is on its way any more
  expect((await listConversations(mesh, "lead", ANN)).conversations).toEqual([]);
  expect((await listAllConversations(mesh, "lead")).conversations).toEqual([]);
  await host("mid", {});
  await host("lead", spec);
  const before = rig.provider.count;
  await say("reused", "tulips");
  const store = mesh.threads(assistantContract("lead"));
  const stateOf = async (id: string) =>
    (await store.summary(conversationThread({ ...ANN, id })))?.state;
  await expect
    .poll(() => Promise.all(["gone", "reused"].map(stateOf)), PATIENT)
    .toEqual(["canceled", "over"]);
  expect([await ofMid("gone"), await ofMid("reused")]).toEqual([
    "[]",
    expect.stringContaining("tulips"),
  ]);
  expect(
    JSON.stringify(rig.provider.calls.slice(before).map(({ messages }) => messages)),
  ).not.toContain("gout");
}, 90_000);

it("an id that is reused while its deletion waits keeps the new work, also if the command is repeated", async () => {
  const away = await host("mid", {});
  const { chat, mesh } = await open({ tools: [{ assistant: "mid" }] });
  const say = (message: string) => chat.send(orders([["ask_mid", { message }]])).result;
  const source = new Source(mesh, "lead", conversationThread({ ...ANN, id: "c" }));
  await say("gout");
  await away.drain();
  const deleting = source.sendCommand("delete", null, { id: "d" });
  await expect.poll(() => chat.export(), PATIENT).toEqual([]);
  const before = rig.provider.count;
  const saying = say("tulips");
  await expect.poll(() => rig.provider.count, PATIENT).toBe(before + 1);
  await host("mid", {});
  await Promise.all([deleting, saying]);
  await source.sendCommand("delete", null, { id: "d" });
  const thread = conversationThread({ ...ANN, id: "lead:c" });
  expect(await new Source(mesh, "mid", thread).sendCommand("delete", { upTo: 0 })).toBe(false);
  expect(JSON.stringify(await conversation(mesh, "mid", "lead:c", ANN).export())).toContain(
    "tulips",
  );
  expect(
    JSON.stringify(rig.provider.calls.slice(before).map(({ messages }) => messages)),
  ).not.toContain("gout");
}, 90_000);

it("gives up the deletion of a job's conversation after 30 days, with an error and a dead letter", async () => {
  await host("mid", { tools: [print({ background: false })] });
  const { chat, mesh } = await open({ tools: [below("mid")] });
  const errors = vi.spyOn(mesh.log, "error");
  const now = Date.now;
  using clock = vi.spyOn(Date, "now");
  onTestFinished(() => sleep(1_100)); // the timestamps of messages follow the clock back within a second
  const pass = (days: number) => clock.mockImplementation(() => now() + days * 86_400_000);
  const letters = () => mesh.tasks.deadLetters.list();
  const logged = () => errors.mock.calls.map(([, text]) => text).join();
  await chat.send(orders([ask("mid", [["print"]])])).result;
  await untilRuns(false);
  await mesh.halt("assistant-mid");
  await chat.delete();
  await sleep(5_000);
  expect([await letters(), logged()]).toEqual([[], ""]);
  let days = 0;
  await expect
    .poll(() => (pass((days += 31)), letters()), { ...PATIENT, interval: 2_000 })
    .toMatchObject([{ agent: "jobs-of-lead" }]);
  await expect
    .poll(() => (pass((days += 1)), logged()), { ...PATIENT, interval: 2_000 })
    .toContain("for 30 days");
}, 120_000);

it("a reminder is running until its turn has ended", async () => {
  const { chat } = await open({
    reminders: true,
    context: z.object({}),
    renewContext: (_, options) => work({}, options).then(() => ({})),
  });
  await chat.send(orders([["set_reminder", { note: "Water", delay: "1ms" }]])).result;
  await untilRuns(false);
  expect(await chat.jobs()).toMatchObject([{ status: "running" }]);
  gate.resolve("done");
  await untilJobs(chat, "completed");
  const statuses = (await atRest(chat)).flatMap((one) =>
    one.type === "job" ? one.job.status : [],
  );
  expect(statuses).toEqual(["scheduled", "running", "completed"]);
});

it("a job's exception is hidden from customers by default", async () => {
  const { chat, mesh } = await open({
    tools: [print({ run: () => Promise.reject(new Error("Tray 9 of Bob")) })],
  });
  await chat.send(orders([["print"]])).result;
  await untilJobs(chat, "failed");
  const events = await atRest(customerConversation(mesh, "lead", "c", ANN));
  expect(events.findLast((one) => one.type === "job")?.job.error).toBe("The tool has failed.");
});

it("a halt stops the whole tree, and all but a canceled task continues afterwards", async () => {
  const inTurn = { ...print({ background: false }), name: "bind" };
  const { mesh } = await host("mid", { tools: [print(), inTurn] });
  await mesh.host(Press, { print: work });
  const { chat } = await open({ tools: [below("mid"), { agent: Press, background: true }] });
  await chat.send(orders([ask("mid", [["print"]], [["bind"]]), ["press_print"]])).result;
  await untilRuns(false, false, false);
  await mesh.halt("assistant-lead");
  await untilRuns(true, true, true);
  const calls = rig.provider.count;
  await sleep(2_000);
  expect([runs.length, rig.provider.count]).toEqual([3, calls]);
  gate.resolve("done");
  await mesh.resume("assistant-lead");
  await untilJobs(chat, "completed", "completed", "failed");
  expect((await chat.jobs())[2]!.error).toContain("may have taken effect");
}, 90_000);

it("a tool's model calls wait out an outage, and the tool runs once", async () => {
  await using other = await startModelServer();
  const model = { model: "other", baseUrl: other.url, breaker: { reset: "500ms" } } as const;
  await using llm = await openModels({ fleet: await rig.meshes.join(), model });
  const run = async (input: unknown, { signal }: RunContext) => {
    runs.push({ input, signal });
    await Promise.all([llm.generate("a", "Hi"), llm.stream("a", "Hi").answer]);
  };
  other.always({ kind: "status", status: 500 });
  const { chat } = await open({ tools: [print({ run })] });
  await chat.send(orders([["print"]])).result;
  await expect
    .poll(() => chat.jobs(), PATIENT)
    .toMatchObject([{ progress: { waitingFor: "provider" } }]);
  await sleep(1_500);
  other.always({ kind: "reply", text: "Hello" });
  await untilJobs(chat, "completed");
  expect(runs).toHaveLength(1);
}, 90_000);

describe("a deploy", () => {
  it("leaves a job to the host that reads its input as the approval rule did", async () => {
    gate.resolve("done");
    const { chat, mesh } = await open({
      tools: [print({ input: copies(1), approve: () => false })],
    });
    await mesh.queues.pause("jobs-of-lead");
    await chat.send(orders(Array.from({ length: 8 }, () => ["print"]))).result;
    await host("lead", { tools: [print({ input: copies(9_000), approve: true })] });
    await host("lead", { jobs: {} });
    await mesh.queues.resume("jobs-of-lead");
    await untilJobs(chat, ...Array<string>(8).fill("completed"));
    expect(runs.map(({ input }) => input)).toEqual(
      Array.from({ length: 8 }, () => ({ copies: 1 })),
    );
  }, 90_000);

  it.each([
    ["its tool", { jobs: {} }, "There is no background tool print"],
    ["all background tools", {}, "No host executes this job any more"],
  ])(
    "that removes %s fails a job, and wakes the model",
    async (_, spec, why) => {
      const { chat, drain } = await open({ tools: [print()] });
      await chat.send(orders([["print"]])).result;
      await untilRuns(false);
      await drain();
      await host("lead", spec);
      await untilJobs(chat, "failed");
      expect(await lastText(chat)).toContain(why);
    },
    90_000,
  );

  it("keeps a job whose question is older than its deadline, and the question stays in the inbox", async () => {
    gate.resolve("done");
    await host("mid", { tools: [print({ background: false, approve: true })], reminders: true });
    const spec = { tools: [below("mid", { timeout: "8s" })] };
    const { chat, drain, mesh } = await open(spec);
    const calls = [["print"], ["set_reminder", { note: "Ask", delay: "9s" }]] as const;
    await chat.send(orders([ask("mid", calls)])).result;
    await untilJobs(chat, "waiting", "scheduled");
    const { questions } = await mesh.questions.list();
    expect(questions.map(({ expiresAt }) => expiresAt)).toEqual([undefined]);
    await untilJobs(chat, "waiting", "completed");
    await drain();
    await host("lead", spec);
    await sleep(2_000);
    await mesh.questions.answer(questions[0]!.id, true);
    await untilJobs(chat, "completed", "completed");
  }, 90_000);
});

describe("an approved call that cannot begin", () => {
  const tools = [print({ background: false, approve: true })];
  const stricter = { tools, context: z.object({ branch: z.string() }) };

  it("keeps its question open if the context no longer fits", async () => {
    gate.resolve("done");
    const { chat, drain } = await open({ tools });
    const { id } = (await chat.send(orders([["print"]])).result).questions[0]!;
    await drain();
    const broken = await host("lead", stricter);
    await expect(chat.answer(id, true).result).rejects.toThrow(/stays open[^]*branch/);
    await broken.drain();
    await host("lead", { tools });
    expect((await chat.answer(id, true).result).text).toContain("has run");
  });

  it("runs by itself once a host of its speaker can read the context again", async () => {
    gate.resolve("done");
    const first = await host("shop", { tools });
    const { chat } = await open({ handoffs: [{ assistant: "shop" }] });
    const { questions } = await chat.send(orders([["transfer_to_shop"]], [["print"]])).result;
    await first.drain();
    const broken = await host("shop", stricter);
    await expect(chat.answer(questions[0]!.id, true).result).rejects.toThrow("branch");
    expect(await lastText(chat)).toContain("has not run yet");
    await broken.drain();
    await host("shop", { tools });
    await expect.poll(() => lastText(chat), PATIENT).toContain("was approved, and has run");
    expect([runs.length, lastPrompt().includes("taken effect")]).toEqual([1, false]);
  }, 90_000);

  it("runs by itself once renewContext no longer throws", async () => {
    gate.resolve("done");
    let renewals = 0;
    const renewContext = () => (renewals++ === 0 ? Promise.reject(new Error("No directory")) : {});
    const { chat } = await open({ tools, context: z.object({}), renewContext });
    const { questions } = await chat.send(orders([["print"]])).result;
    await expect(chat.answer(questions[0]!.id, true).result).rejects.toThrow("No directory");
    await expect.poll(() => lastText(chat), PATIENT).toContain("was approved, and has run");
    expect(runs).toHaveLength(1);
  }, 90_000);

  it("waits as a job, beyond its deadline, for a colleague without a host", async () => {
    const { chat } = await open({ tools: [below("mid", { approve: true, timeout: "6s" })] });
    const { questions } = await chat.send(orders([ask("mid")])).result;
    await chat.answer(questions[0]!.id, true).result;
    await sleep(7_500);
    expect(await chat.jobs()).toMatchObject([
      { status: "queued", progress: { waitingFor: "a host of mid" } },
    ]);
    await host("mid", {});
    await untilJobs(chat, "completed");
  }, 90_000);
});
