import {
  assistant,
  chatHandler,
  conversation,
  customerConversation,
  type AssistantOptions,
} from "@plexus/assistant";
import { agent } from "@plexus/core";
import { tool, type RunContext } from "@plexus/llm";
import { beforeEach, describe, expect, it } from "vitest";
import { z } from "zod";
import { testChat } from "../../../packages/assistant/src/testing/test-chat.ts";
import { until, useAssistants } from "../../support/assistants.ts";
import {
  PATIENT,
  ask,
  atRest,
  lastText,
  obedient,
  orders,
  untilJobs,
  wakings,
} from "../../support/jobs.ts";

const rig = useAssistants();
const gates = new Map<string, PromiseWithResolvers<unknown>>();
const gate = (name: string) =>
  gates.get(name) ?? gates.set(name, Promise.withResolvers()).get(name)!;
let ran: string[];
let aborted: string[];

beforeEach(() => {
  gates.clear();
  [ran, aborted] = [[], []];
  rig.provider.always(obedient);
});

const options = {
  description: "Digs",
  input: z.object({ hole: z.string() }),
  background: true,
  async *run({ hole }: { hole: string }, { signal, context }: RunContext) {
    ran.push(context ? `${hole} for ${JSON.stringify(context)}` : hole);
    signal.addEventListener("abort", () => aborted.push(hole));
    yield { digging: hole };
    return await gate(hole).promise;
  },
};
const dig = tool("dig", options);
const blast = tool("blast", { ...options, approve: true });
const digs = (hole: string) => ["dig", { hole }] as const;
const context = z.object({ plan: z.string() }).optional();

async function open(spec: AssistantOptions = {}) {
  const host = await rig.host(assistant("lead", { tools: [dig, blast], ...spec }), {
    drainTimeout: "100ms",
  });
  return { ...host, chat: conversation(await rig.meshes.join(), "lead", "c", { user: "ann" }) };
}

/** lead asks mid, and mid asks leaf, both in the background. Each has one slot. */
async function openTree(spec: AssistantOptions = {}, ofLeaf: AssistantOptions = {}) {
  const common = { context, jobs: { slots: 1 } };
  const serving = { drainTimeout: "100ms" } as const;
  await rig.host(assistant("leaf", { ...common, tools: [dig, blast], ...ofLeaf }), serving);
  await rig.host(
    assistant("mid", { ...common, tools: [{ assistant: "leaf", background: true }] }),
    serving,
  );
  return open({ ...common, tools: [{ assistant: "mid", background: true }], ...spec });
}

describe("a background tool", () => {
  it("gives a receipt, lets the user talk, shows its progress, and starts one turn with its result", async () => {
    const { chat } = await open({ context });
    const first = await chat.send(orders([digs("a")]), { context: { plan: "pro" } }).result;
    expect(first.text).toContain("job-1");
    await expect
      .poll(() => chat.jobs(), PATIENT)
      .toMatchObject([
        {
          id: "job-1",
          name: "dig",
          input: { hole: "a" },
          status: "running",
          progress: { digging: "a" },
        },
      ]);
    expect((await chat.send("Still there?").result).text).toBe("heard: Still there?");
    gate("a").resolve("gold");
    await untilJobs(chat, "completed");
    expect(await lastText(chat)).toMatch(
      /job-1, dig\(\{"hole":"a"\}\), has completed:\s+```\ngold/,
    );
    expect([ran, await wakings(chat)]).toEqual([['a for {"plan":"pro"}'], [["job-1"]]]);
  });

  it("does not wake the model with a result that it has waited for, and can be read again whole", async () => {
    const { chat } = await open();
    gate("a").resolve(`${"x".repeat(5_000)}gold`);
    expect((await chat.send(orders([digs("a")], [["wait_for_jobs"]])).result).text).toContain(
      "xgold",
    );
    const again = await chat.send(orders([["wait_for_jobs", { jobs: ["job-1"] }]])).result;
    expect([again.text.includes("xgold"), await wakings(chat)]).toEqual([true, []]);
  });

  it("ends a wait when the user writes", async () => {
    const { chat } = await open();
    const waiting = chat.send(orders([digs("a")], [["wait_for_jobs"]]));
    await until(
      waiting,
      (one) => one.type === "reply" && one.toolCalls[0]!.name === "wait_for_jobs",
    );
    expect((await chat.send("Hello?").result).text).toBe("heard: Hello?");
    await untilJobs(chat, "running");
  });

  it("queues behind the slots, refuses a call beyond the limit, and cuts many long results to one prompt", async () => {
    const { chat } = await open({ jobs: { slots: 1, max: 3 } });
    const { text } = await chat.send(orders(["a", "b", "c", "d"].map(digs))).result;
    expect(text).toContain("3 jobs are open, which is the limit");
    const statuses = async () => (await chat.jobs()).map(({ status }) => status).toSorted();
    await expect.poll(statuses, PATIENT).toEqual(["queued", "queued", "running"]);
    for (const hole of "abc") gate(hole).resolve(hole.repeat(100_000));
    await untilJobs(chat, "completed", "completed", "completed");
    expect((await wakings(chat)).flat().toSorted()).toEqual(["job-1", "job-2", "job-3"]);
    expect((await lastText(chat)).length).toBeLessThan(66_000);
  });

  it("does not keep a result back for long because another job of its step goes on", async () => {
    const { chat } = await open();
    gate("a").resolve("gold");
    await chat.send(orders([digs("a"), digs("b")])).result;
    await until(chat.follow(), ({ type }) => type === "report");
    expect(await wakings(chat)).toEqual([["job-1"]]);
  });

  it("fails at its deadline, and its signal fires", async () => {
    const { chat } = await open({ jobs: { deadline: "500ms" } });
    await chat.send(orders([digs("a")])).result;
    await untilJobs(chat, "failed");
    expect(await lastText(chat)).toContain("deadline of 0.5 s");
    expect(aborted).toEqual(ran);
  });

  it("starts only after its approval", async () => {
    const { chat } = await open();
    const { questions } = await chat.send(orders([["blast", { hole: "a" }]])).result;
    expect(await chat.jobs()).toEqual([]);
    await chat.answer(questions[0]!.id, true).result;
    await untilJobs(chat, "running");
  });

  it("is canceled by the model, by a stop of its turn and by an edit, and kept by a replacing message and a fork", async () => {
    const { chat } = await open();
    await chat.send(orders([digs("a"), digs("kept")])).result;
    const { turn } = await chat.send(orders([digs("b")])).result;
    await chat.send(orders([digs("c")]), { id: "edited" }).result;
    await expect.poll(() => ran.length, PATIENT).toBe(4);
    expect(await (await chat.fork()).jobs()).toEqual([]);
    await chat.send(orders([["cancel_job", { job: "job-1" }]]), {
      replaces: "edited",
      whileBusy: "replace",
    }).result;
    expect(await chat.stop(turn)).toBe(true);
    await untilJobs(chat, "canceled", "running", "canceled");
    await expect.poll(() => aborted.toSorted(), PATIENT).toEqual(["a", "b", "c"]);
    await chat.send("And?").result;
    const prompt = JSON.stringify(rig.provider.calls.at(-1)!.messages);
    expect(prompt).toMatch(/job-3, dig\S+ was canceled/);
    expect([prompt.includes("job-4"), await wakings(chat)]).toEqual([false, []]);
  });

  it("runs after a hand-off, on the speaker's host", async () => {
    await rig.host(assistant("miner", { tools: [dig] }));
    const { chat } = await open({ tools: [], handoffs: [{ assistant: "miner" }] });
    await chat.send(orders([["transfer_to_miner"]], [digs("a")])).result;
    gate("a").resolve("gold");
    await untilJobs(chat, "completed");
    expect((await atRest(chat)).findLast((one) => one.type === "turn-end")).toMatchObject({
      speaker: "miner",
      text: expect.stringContaining("gold") as string,
    });
  });

  it("is waited for in the turn of a colleague that was asked in the foreground", async () => {
    await rig.host(assistant("miner", { tools: [dig] }));
    const { chat } = await open({ tools: [{ assistant: "miner" }] });
    gate("a").resolve("gold");
    expect((await chat.send(orders([ask("miner", [digs("a")])])).result).text).toContain("gold");
  });

  it("works in testChat", async () => {
    const script = [{ toolCalls: [{ name: "dig", input: { hole: "a" } }] }, "Started.", "Done."];
    const mesh = await rig.meshes.join();
    await using chat = await testChat(assistant("lead", { tools: [dig] }), { script, mesh });
    await chat.send("Dig.");
    gate("a").resolve("gold");
    expect((await chat.woken()).text).toBe("Done.");
  });
});

it("a durable capability runs in the background, and its task is canceled with the job", async () => {
  const input = z.object({ hole: z.string() });
  const Mine = agent("mine", {
    capabilities: { dig: { input, output: z.string(), durable: true } },
  });
  const { mesh, chat } = await open({ tools: [{ agent: Mine, background: true }] });
  await mesh.host(Mine, {
    dig: ({ hole }, { signal }) => {
      ran.push(hole);
      signal.addEventListener("abort", () => gate(hole).resolve(String(aborted.push(hole))));
      return gate(hole).promise as Promise<string>;
    },
  });
  gate("a").resolve("gold");
  await chat.send(
    orders([
      ["mine_dig", { hole: "a" }],
      ["mine_dig", { hole: "b" }],
    ]),
  ).result;
  await expect.poll(() => ran.length, PATIENT).toBe(2);
  await untilJobs(chat, "completed", "running");
  await chat.cancelJob("job-2");
  await expect.poll(() => aborted, PATIENT).toContain("b");
  expect(await lastText(chat)).toContain("gold");
});

const deep = (call: readonly [string, object]) => ask("mid", [ask("leaf", [call])]);

describe("a tree of jobs", () => {
  it("passes the context down, ends from the leaves up, and adds the costs up", async () => {
    const { chat } = await openTree();
    await chat.send(orders([deep(digs("a"))]), { context: { plan: "pro" } }).result;
    await untilJobs(chat, "running", "running", "running");
    gate("a").resolve("gold");
    await untilJobs(chat, "completed", "completed", "completed");
    expect(await lastText(chat)).toContain("gold");
    expect([ran, await wakings(chat)]).toEqual([['a for {"plan":"pro"}'], [["job-1"]]]);
    const jobs = await chat.jobs();
    expect(jobs.map(({ id, parent }) => [id, parent])).toEqual([
      ["job-1", undefined],
      ["job-1.1", "job-1"],
      ["job-1.1.1", "job-1.1"],
    ]);
    const ofMid = await atRest(
      conversation(await rig.meshes.join(), "mid", jobs[0]!.conversation!, { user: "ann" }),
    );
    const own = ofMid.reduce((sum, one) => sum + (one.type === "reply" ? one.inputTokens : 0), 0);
    expect(jobs[0]!.cost!.inputTokens).toBe(own + jobs[1]!.cost!.inputTokens);
  });

  it("shows a deep question at the root and once in the inbox, and takes its answer there", async () => {
    const { chat, mesh } = await openTree({}, { userApproves: ["blast"] });
    await chat.send(orders([deep(["blast", { hole: "a" }])])).result;
    const asked = (await until(chat.follow(), ({ type }) => type === "question")).at(-1)!;
    expect(asked).toMatchObject({ from: "leaf", call: { name: "blast" } });
    await untilJobs(chat, "waiting", "waiting");
    expect((await mesh.questions.list()).questions).toHaveLength(1);
    const handler = chatHandler(mesh, "lead", { owner: () => ({ user: "ann" }) });
    const page = await handler(new Request("http://localhost/api/chat/c/messages"));
    expect(await page.text()).toContain('"state":"approval-requested"');
    await chat.answer((asked as { id: string }).id, true).result;
    gate("a").resolve("gold");
    await untilJobs(chat, "completed", "completed", "completed");
    expect(await lastText(chat)).toContain("gold");
  });

  it("is stopped at every level while no turn runs, with its questions, and then deleted", async () => {
    const { chat, mesh } = await openTree();
    await chat.send(orders([deep(["blast", { hole: "b" }])])).result;
    await untilJobs(chat, "waiting", "waiting");
    await chat.send(orders([deep(digs("a"))])).result;
    await untilJobs(chat, "waiting", "waiting", "running", "running", "running");
    await expect.poll(() => ran, PATIENT).toEqual(["a"]);
    const calls = rig.provider.count;
    expect(await chat.stop()).toBe(true);
    await expect.poll(() => aborted, PATIENT).toEqual(["a"]);
    await expect.poll(() => mesh.questions.list(), PATIENT).toEqual({ questions: [] });
    const jobs = await chat.jobs();
    expect(jobs.map(({ status }) => status)).toEqual(jobs.map(() => "canceled"));
    expect(await wakings(chat)).toEqual([]);
    // The two turns that have started the last jobs may still have been writing their answers.
    expect(rig.provider.count - calls).toBeLessThanOrEqual(2);
    await chat.delete();
    for (const job of jobs.filter((one) => one.conversation)) {
      const { events } = await conversation(mesh, job.assistant!, job.conversation!, {
        user: "ann",
      }).history();
      expect(events.filter(({ type }) => type !== "deleted")).toEqual([]);
    }
  });

  it("asks a colleague only after an approval", async () => {
    const { chat } = await openTree({
      tools: [{ assistant: "mid", background: true, approve: true }],
    });
    const { questions } = await chat.send(orders([["ask_mid", { message: "Hi" }]])).result;
    expect(await chat.jobs()).toEqual([]);
    await chat.answer(questions[0]!.id, true).result;
    await untilJobs(chat, "completed");
  });

  it("refuses a level too many", async () => {
    const { chat } = await openTree({ jobs: { depth: 2 } });
    await chat.send(orders([deep(digs("a"))])).result;
    await untilJobs(chat, "completed", "completed");
    expect([await lastText(chat), ran]).toEqual([expect.stringContaining("nested 2 deep"), []]);
  });

  it("stops an assistant at its deadline, and keeps the error from the customer", async () => {
    const { chat, mesh } = await openTree({
      tools: [{ assistant: "mid", background: true, timeout: "1s" }],
    });
    const { text } = await chat.send(
      orders([["ask_mid", { message: "hang" }]], [["wait_for_jobs"]]),
    ).result;
    expect(text).toContain("deadline of 1 s");
    const [job] = await chat.jobs();
    const ofMid = await atRest(conversation(mesh, "mid", job!.conversation!, { user: "ann" }));
    expect(ofMid.at(-1)).toMatchObject({ status: "stopped" });
    const { events } = await customerConversation(mesh, "lead", "c", { user: "ann" }).history();
    const shown = events.filter(({ type }) => type === "job" || type === "tool-result");
    expect(JSON.stringify(shown)).not.toContain("deadline");
  });

  it("goes on through a deploy of the assistant that has asked", async () => {
    const { chat, drain } = await openTree();
    await chat.send(orders([deep(digs("a"))])).result;
    await untilJobs(chat, "running", "running", "running");
    await drain();
    gate("a").resolve("gold");
    await open({ context, tools: [{ assistant: "mid", background: true }] });
    await untilJobs(chat, "completed", "completed", "completed");
    expect([ran, await wakings(chat)]).toEqual([["a"], [["job-1"]]]);
  });

  it("spends from the root's budget", async () => {
    const budget = { tokens: 30_000, per: "conversation" } as const;
    const { chat } = await openTree({ budget }, { instructions: "A long prompt. ".repeat(10_000) });
    await chat.send(orders([deep(digs("a"))])).result;
    await untilJobs(chat, "completed", "failed");
    expect((await chat.jobs())[1]!.error).toMatch(/budget/i);
  });

  it("takes a further message, and serves the tree to its customer, who can cancel a deep job", async () => {
    const { chat, mesh } = await openTree({ show: { cost: false } });
    await chat.send(orders([deep(digs("a"))])).result;
    await untilJobs(chat, "running", "running", "running");
    await chat.send(orders([["message_job", { job: "job-1", message: "Hurry." }]])).result;
    await expect
      .poll(() => rig.provider.calls.map(({ messages }) => messages.at(-1)!.text), PATIENT)
      .toContain("Hurry.");
    const handler = chatHandler(mesh, "lead", { owner: () => ({ user: "ann" }) });
    const request = (path: string, method = "GET") =>
      handler(new Request(`http://localhost/api/chat/c/${path}`, { method }));
    const { jobs } = (await (await request("jobs")).json()) as { jobs: object[] };
    const hidden = jobs.map((job) => ["input", "cost", "conversation"].filter((key) => key in job));
    expect(hidden).toEqual([["input"], [], []]);
    expect((await request("jobs/job-9/cancel", "POST")).status).toBe(400);
    expect(await (await request("jobs/job-1.1.1/cancel", "POST")).json()).toEqual({
      canceled: true,
    });
    await untilJobs(chat, "completed", "completed", "canceled");
  });
});

const remind = (input: object) => ["set_reminder", { note: "Water the plants", ...input }] as const;

it("a reminder outlives its host and a stop, and its turn is no message of the user", async () => {
  const spec = { tools: [], reminders: true };
  const { chat, drain } = await open(spec);
  const { text } = await chat.send(orders([remind({ delay: "1d" }), remind({ at: "tomorrow" })]))
    .result;
  expect(text).toContain("at is a date and a time");
  await chat.stop();
  await chat.send(orders([remind({ delay: "1s" })])).result;
  await drain();
  await open(spec);
  await untilJobs(chat, "scheduled", "completed");
  expect(await lastText(chat)).toMatch(/reminder job-2 for \S+ is due[^]*Water the plants/);
  for (const format of ["ui", "openai"] as const) {
    const messages = await chat.export<{ role: string }>({ format });
    expect(messages.filter(({ role }) => role === "user")).toHaveLength(2);
  }
});

it("only an assistant with jobs has tools for them, and a malformed option is refused", async () => {
  const { chat } = await open({ tools: [tool("plain", { ...options, background: false })] });
  await chat.send("Hi").result;
  expect(rig.provider.calls[0]!.tools).toEqual(["plain"]);
  const Plain = agent("plain", { capabilities: { dig: { input: z.null(), output: z.null() } } });
  expect(() => assistant("a", { tools: [{ agent: Plain, background: true }] })).toThrow(
    "no durable capability",
  );
  expect(() => assistant("a", { jobs: { slots: 0 } })).toThrow("jobs.slots");
});
