import { agent, sleep } from "@plexus/core";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../support/gateway.ts";
import { jsonOf } from "../../support/http.ts";
import { gate } from "../../support/mesh.ts";
import { nextQuestion } from "./support.ts";

const meshes = useGateways();
const patient = { timeout: 20_000 };
const job = { input: z.object({}), output: z.unknown(), durable: true } as const;
const Airline = agent("airline", { capabilities: { upgrade: job, rebook: job, waive: job } });
const may = ["answer" as const];
const guest = testKey("guest", { questions: { from: ["another-graph"], may } });
const purser = testKey("purser", { questions: { from: ["upgrade"], may } });

async function openAirline() {
  const host = await meshes.join();
  const channels = { lounge: z.boolean(), free: z.boolean() };
  const upgrade = new StateGraph(channels, { name: "upgrade" })
    .addNode("ask", (_, ctx) => ({
      lounge: ctx.interrupt("With lounge?", z.boolean(), { key: ["lounge"], for: "caller" }),
      free: ctx.interrupt("SECRET: free of charge?", z.boolean(), { key: ["free"] }),
    }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  const rebook = new StateGraph(channels, { name: "rebook" })
    .addNode("ask", (_, ctx) => ({ free: ctx.interrupt("SECRET: rebook?", z.boolean()) }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await Promise.all([hostGraph(host, upgrade), hostGraph(host, rebook)]);
  await host.host(Airline, {
    upgrade: graphTask(host, upgrade),
    rebook: graphTask(host, rebook),
    async waive(_, { id }) {
      await sleep(300); // the caller already waits when the question opens
      return (await host.questions.ask("SECRET: waive the fee?", { key: id })).answer;
    },
  });
  const callers = { keys: [guest.entry, purser.entry] };
  const gateway = await meshes.gateway({ questions: true, callers });
  const submit = (capability: string, { headers }: typeof guest) =>
    jsonOf(
      gateway.post(
        `/agents/airline/${capability}`,
        {},
        { ...headers, prefer: "respond-async, wait=20" },
      ),
    );
  const read = (id: string, key: typeof guest) => jsonOf(fetch(`${gateway.url}/tasks/${id}`, key));
  const open = async () => (await host.questions.list({ state: "open" })).questions;
  return { ...gateway, submit, read, open };
}

test("a caller answers its own question, and not the next one of the node, which is for staff", async () => {
  const { mesh, post, submit, read, open } = await openAirline();
  const { id, question } = await submit("upgrade", guest);
  expect(question.text).toBe("With lounge?");
  const answer = () => post(`/tasks/${id}/answer`, { answer: true }, guest.headers);
  await Promise.all(Array.from({ length: 8 }, answer));
  await expect
    .poll(() => read(id, guest), patient)
    .toMatchObject({ state: "input_required", questions: [] });
  expect((await answer()).status).toBe(409);
  await mesh.questions.answer((await open())[0]!.id, false);
  expect(await mesh.tasks.get(id).result()).toEqual({ lounge: true, free: false });
});

test.for(["rebook", "waive"])(
  "each protocol tells a caller that %s waits for staff, hides the question and takes no answer",
  async (capability) => {
    const { url, post, submit, read, open } = await openAirline();
    const headers = {
      ...guest.headers,
      "a2a-version": "1.0",
      accept: "application/json, text/event-stream",
    };
    const send = async (path: string, body: object) => (await post(path, body, headers)).text();
    const { id, state } = await submit(capability, guest);
    expect(state).toBe("input_required");
    const message = { messageId: "1", taskId: id, role: "ROLE_USER", parts: [{ text: "true" }] };
    const params = { name: `airline_${capability}`, arguments: {} };
    const seen = [
      JSON.stringify(await read(id, guest)),
      await (await fetch(`${url}/a2a/airline/tasks/${id}`, { headers })).text(),
      await send("/a2a/airline/message:send", { message }),
      await send("/mcp", { jsonrpc: "2.0", id: 1, method: "tools/call", params }),
    ];
    expect(seen).toEqual(
      [/from staff/, /TASK_STATE_INPUT_REQUIRED/, /asks you nothing/, /from staff/].map((text) =>
        expect.stringMatching(text),
      ),
    );
    expect(seen.join()).not.toContain("SECRET");
    expect((await post(`/tasks/${id}/answer`, { answer: true }, guest.headers)).status).toBe(409);
    await expect.poll(open, patient).toHaveLength(2);
  },
);

test("a handler's task is input_required from its question to its answer", async () => {
  const mesh = await meshes.join();
  const [asking, ending] = [gate(), gate()];
  const Desk = agent("desk", { capabilities: { waive: job } });
  await mesh.host(Desk, {
    async waive(_, { id }) {
      await asking.opened;
      await mesh.questions.ask("Waive the fee?", { key: id });
      await ending.opened;
    },
  });
  const caller = await meshes.join();
  const task = await caller.submit(Desk, "waive", {});
  const state = async () => (await task.status()).state;
  await using events = task.events();
  expect((await events.next()).value).toMatchObject({ type: "started" });
  asking.open();
  expect((await events.next()).value).toMatchObject({ type: "asked" });
  expect(await state()).toBe("input_required");
  expect(await caller.tasks.list({ state: "input_required" })).toMatchObject([{ id: task.id }]);
  await mesh.questions.answer((await nextQuestion(mesh)).id, true);
  await expect.poll(state, patient).toBe("working");
  ending.open();
  await task.result();
});

test("a caller that may answer in the inbox answers all questions of its own task", async () => {
  const { mesh, post, submit, read } = await openAirline();
  const { id } = await submit("upgrade", purser);
  for (const text of ["With lounge?", "SECRET: free of charge?"]) {
    await expect.poll(() => read(id, purser), patient).toMatchObject({ question: { text } });
    await post(`/tasks/${id}/answer`, { answer: true }, purser.headers);
  }
  expect(await mesh.tasks.get(id).result()).toEqual({ lounge: true, free: true });
});
