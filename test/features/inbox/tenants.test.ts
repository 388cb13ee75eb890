import { MeshError, agent } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../support/gateway.ts";
import { hostRefunds, jsonOf, serve } from "../../support/http.ts";

const meshes = useGateways();
const patient = { timeout: 20_000 };
const ASYNC = { prefer: "respond-async, wait=20" };

function keyOf(name: string, tenant?: string, tenants?: string[]) {
  const questions = { from: ["*"], may: ["answer" as const, "manage" as const], tenants };
  return testKey(name, { tenant, questions });
}
const [north, south, plain] = [keyOf("north", "north"), keyOf("south", "south"), keyOf("plain")];
const [all, both] = [keyOf("all", undefined, ["*"]), keyOf("both", "south", ["north"])];
const keys = [north, south, plain, all, both];
const options = { questions: true, callers: { keys: keys.map(({ entry }) => entry) } };

async function tenantsSeen(url: string, key: typeof north, query = ""): Promise<string> {
  const { questions } = await jsonOf(fetch(`${url}/questions${query}`, key));
  return (questions as { tenant?: string }[])
    .map(({ tenant = "none" }) => tenant)
    .toSorted()
    .join();
}

const open = async (mesh: Mesh, tenant?: string) =>
  (await mesh.questions.list({ tenant })).questions;

test("callers list, change and hear of only the questions of the tenants that they reach", async () => {
  await hostRefunds(await meshes.join());
  const heard: string[] = [];
  const port = await serve(async ({ url }, body) => {
    const { type, data } = JSON.parse(body);
    heard.push(`${url} ${type} ${data.tenant}`);
    return [200];
  });
  const origin = `http://127.0.0.1:${port}`;
  const { mesh, url, post } = await meshes.gateway({ ...options, outgoing: { trust: [origin] } });
  for (const { headers } of [south, plain, north])
    await post("/agents/refunds/pay", {}, { ...headers, ...ASYNC });
  for (const { entry, headers } of [south, both])
    await post("/webhooks", { url: `${origin}/${entry.name}`, questions: {} }, headers);
  const seen = (query?: string) => Promise.all(keys.map((key) => tenantsSeen(url, key, query)));
  const reach = ["north", "south", "none", "none,north,south", "north,south"];
  expect(await seen()).toEqual(reach);
  expect(await tenantsSeen(url, south, "?limit=1")).toBe("south");

  const { id } = (await open(mesh, "north"))[0]!;
  const actions = {
    answer: { answer: true },
    claim: {},
    release: {},
    delegate: { to: "x" },
    remind: {},
    expire: {},
  };
  for (const { headers } of [south, plain]) {
    expect((await fetch(`${url}/questions/${id}`, { headers })).status).toBe(404);
    for (const [action, body] of Object.entries(actions))
      expect((await post(`/questions/${id}/${action}`, body, headers)).status).toBe(404);
  }
  await expect.poll(() => heard.length, patient).toBe(3);
  for (const { id: one, tenant, task } of await open(mesh)) {
    const { headers } = tenant ? both : all;
    expect((await post(`/questions/${one}/answer`, { answer: true }, headers)).status).toBe(200);
    await mesh.tasks.get(task!).result();
  }
  expect(await seen("?state=closed")).toEqual(reach);
  await expect
    .poll(() => heard.toSorted(), patient)
    .toEqual([
      "/both question.answered north",
      "/both question.answered south",
      "/both question.asked north",
      "/both question.asked south",
      "/south question.answered south",
      "/south question.asked south",
    ]);
});

const job = { input: z.string(), output: z.string(), durable: true } as const;
const Front = agent("front", { capabilities: { order: job } });
const Back = agent("back", { capabilities: { check: job } });

test("the tenant follows a call into tasks, a retried dead letter, and a run that an operator continues", async () => {
  const mesh = await meshes.join();
  const graph = new StateGraph({ sure: z.boolean() }, { name: "audit" })
    .addNode("ask", async (_, ctx) => {
      const sure = ctx.interrupt("Audit?", z.boolean());
      await mesh.questions.post("After the audit");
      return { sure };
    })
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await hostGraph(mesh, graph);
  let broken = true;
  await mesh.host(Back, {
    async check(thread) {
      if (broken) throw new MeshError("INVALID_INPUT", "not today");
      await remoteGraph(mesh, graph).invoke({}, { thread });
      return "checked";
    },
  });
  await mesh.host(Front, {
    async order(thread) {
      await mesh.questions.post("In the call");
      await mesh.questions.post("For the operators", { tenant: "default" });
      return (await mesh.submit(Back, "check", thread)).id;
    },
  });
  const { post } = await meshes.gateway(options);
  const task: string = await jsonOf(post("/agents/front/order", "books", north.headers));
  await expect(mesh.tasks.get(task).result()).rejects.toThrow("not today");
  broken = false;
  await mesh.tasks.deadLetters.retry(task);
  const texts = async (tenant: string) => (await open(mesh, tenant)).map(({ text }) => text);
  await expect.poll(() => texts("north"), patient).toEqual(["Audit?", "In the call"]);
  await mesh.questions.answer((await open(mesh, "north"))[0]!.id, true);
  await expect.poll(() => texts("north"), patient).toEqual(["After the audit", "In the call"]);
  expect(await texts("default")).toEqual(["For the operators"]);
});

test("two tenants that ask with one key do not get each other's answer", async () => {
  const { questions } = await meshes.join();
  const ask = (tenant: string, text = "Ship order 1?") =>
    questions.post(text, { key: "order-1", tenant });
  const first = await Promise.all([ask("north"), ask("south"), ask("west", "Ship it now?")]);
  await questions.answer(first[0].id, true);
  expect(await Promise.all([ask("north"), ask("south")])).toMatchObject([
    { id: first[0].id, tenant: "north", state: "answered" },
    { id: first[1].id, tenant: "south", state: "open" },
  ]);
  await expect(ask("south", "Another?")).rejects.toMatchObject({ code: "CONFLICT" });
  await expect(ask("")).rejects.toMatchObject({ code: "INVALID_INPUT" });
});
