import { assistant, conversation, type AssistantOptions } from "@plexus/assistant";
import { tool, type RunContext } from "@plexus/llm";
import { beforeEach, expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";
import { PATIENT, ask, atRest, lastText, obedient, orders, untilJobs } from "../../support/jobs.ts";

const rig = useAssistants();
let running: Set<AbortSignal>;
beforeEach(() => {
  running = new Set();
  rig.provider.always(obedient);
});

const spec = { description: "Digs", input: z.object({}), background: true };
const tools = [
  tool("dig", {
    ...spec,
    run: (_, { signal }: RunContext) => (running.add(signal), new Promise(() => undefined)),
  }),
  tool("blast", { ...spec, approve: true, run: () => "blasted" }),
  tool("haul", { ...spec, run: () => "ore ".repeat(500_000) }),
];
const serving = { drainTimeout: "100ms" } as const;
const stillRunning = () => [...running].filter(({ aborted }) => !aborted).length;

async function open(more: AssistantOptions = {}) {
  const { mesh } = await rig.host(assistant("lead", { tools, ...more }), serving);
  return { mesh, chat: conversation(mesh, "lead", "c", { user: "ann" }) };
}

async function openTree(more: AssistantOptions = {}) {
  await rig.host(assistant("leaf", { tools }), serving);
  await rig.host(assistant("mid", { tools: [{ assistant: "leaf", background: true }] }), serving);
  return open({ tools: [{ assistant: "mid", background: true }], ...more });
}

it("a question three levels down expires, and the tree ends without its call", async () => {
  const { mesh, chat } = await openTree();
  await chat.send(orders([ask("mid", [ask("leaf", [["blast"]])])])).result;
  await until(chat.follow(), ({ type }) => type === "question");
  const { questions } = await mesh.questions.list();
  await mesh.questions.expire(questions[0]!.id);
  await untilJobs(chat, "completed", "completed");
  expect((await atRest(chat)).filter(({ type }) => type === "answer")).toMatchObject([
    { approved: false, ended: "expired" },
  ]);
  expect(await lastText(chat)).not.toContain("blasted");
});

it("deleting a conversation ends its 50 jobs", async () => {
  const { chat } = await open({ jobs: { slots: 5 } });
  await chat.send(orders(Array.from({ length: 50 }, () => ["dig"]))).result;
  await expect.poll(stillRunning, PATIENT).toBe(5);
  await chat.delete();
  await expect.poll(stillRunning, PATIENT).toBe(0);
  await chat.send(orders([["haul"]])).result;
  await untilJobs(chat, "completed");
  expect(running.size).toBe(5);
});

it("a result of 2 MB is cut, and the model is told so", async () => {
  const { chat } = await open();
  await chat.send(orders([["haul"]])).result;
  await untilJobs(chat, "completed");
  const text = await lastText(chat);
  expect(text).toContain("The result has 2000000 characters");
  expect(text.length).toBeLessThan(66_000);
});

it("retention keeps a conversation with an open job or a reminder", async () => {
  const { mesh, chat } = await open({ reminders: true });
  const [reminded, idle] = ["reminded", "idle"].map((id) => conversation(mesh, "lead", id));
  await chat.send(orders([["dig"]])).result;
  await untilJobs(chat, "running");
  await reminded!.send(orders([["set_reminder", { note: "Rest", delay: "1d" }]])).result;
  await idle!.send("Hi").result;
  const pruned = () => mesh.prune({ conversations: "0s" }).then(() => idle!.export());
  await expect.poll(pruned, PATIENT).toEqual([]);
  await untilJobs(chat, "running");
  await untilJobs(reminded!, "scheduled");
});

it("a job for a colleague without a host ends at its deadline, and the model is woken", async () => {
  const { chat } = await open({ tools: [{ assistant: "mid", background: true, timeout: "1s" }] });
  await chat.send(orders([["ask_mid", { message: "Hi" }]])).result;
  await untilJobs(chat, "failed");
  expect(await lastText(chat)).toContain("has failed");
});

it("a budget that runs out in a tree ends all jobs, and the user hears of it without a model", async () => {
  const usage = { inputTokens: 9_000, outputTokens: 10 };
  rig.provider.always((request) => Object.assign(obedient(request), { usage }));
  const budget = { tokens: 30_000, per: "conversation" } as const;
  const { chat } = await openTree({ budget, maxTokens: 100 });
  const steps = [[ask("mid", [ask("leaf"), ask("leaf")])]];
  await chat.send(orders(...steps)).result.catch(() => undefined);
  // The budget covers three calls, and any of the assistants may get the third.
  await expect.poll(async () => (await chat.jobs())[0]?.status, PATIENT).toBe("failed");
  expect((await chat.jobs()).filter(({ endedAt }) => endedAt === undefined)).toEqual([]);
  await expect.poll(() => lastText(chat), PATIENT).toBe("job-1 has failed.");
});
