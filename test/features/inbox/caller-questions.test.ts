import { agent } from "@plexus/core";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../support/gateway.ts";
import { jsonOf } from "../../support/http.ts";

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
    waive: (_, { id }) => host.questions.ask("SECRET: waive the fee?", { key: id }),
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

test("no protocol shows a caller a question for staff, or takes its answer", async () => {
  const { post, submit, read, open } = await openAirline();
  const headers = {
    ...guest.headers,
    "a2a-version": "1.0",
    accept: "application/json, text/event-stream",
  };
  const send = async (path: string, body: object) => (await post(path, body, headers)).text();
  const { id } = await submit("rebook", guest);
  const message = { messageId: "1", taskId: id, role: "ROLE_USER", parts: [{ text: "true" }] };
  const params = { name: "airline_rebook", arguments: {} };
  const seen = [
    JSON.stringify(await read(id, guest)),
    await send("/a2a/airline/message:send", { message }),
    await send("/mcp", { jsonrpc: "2.0", id: 1, method: "tools/call", params }),
  ];
  const waiver = await jsonOf(
    post("/agents/airline/waive", {}, { ...guest.headers, prefer: "respond-async" }),
  );
  await expect.poll(open, patient).toHaveLength(3);
  seen.push(JSON.stringify(await read(waiver.id, guest)));
  expect(seen).toEqual(
    [/from staff/, /asks you nothing/, /from staff/, /working/].map((text) =>
      expect.stringMatching(text),
    ),
  );
  expect(seen.join()).not.toContain("SECRET");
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
