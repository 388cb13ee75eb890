import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { assistant, conversation, serve as serveAssistant } from "@plexus/assistant";
import { agent, journal, role, state, topic } from "@plexus/core";
import { consoleRole, startGateway } from "@plexus/gateway";
import { openModels } from "@plexus/llm";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test, onTestFinished } from "vitest";
import { z } from "zod";
import { jsonOf } from "../../support/http.ts";
import { silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { askConsole } from "./support.ts";

const LISTS = Object.entries({
  attention: "partitions waiting conflicts halts",
  topics: "list",
  data: "journals states workspaces",
  models: "calls usage budgets breakers",
  questions: "list rules",
  runs: "list repeating",
  ...Object.fromEntries(
    ["tasks", "agents", "assistants", "schedules", "queues", "traces"].map((page) => [
      page,
      "list",
    ]),
  ),
}).flatMap(([page, routes]) => routes.split(" ").map((route) => `${page}/${route}`));

async function serve(mesh: Mesh) {
  const gateway = await startGateway(mesh, {
    port: 0,
    http: false,
    mcp: false,
    a2a: false,
    console: { local: "write" },
  });
  const ask = (route: string, input?: object) =>
    jsonOf(askConsole(`${gateway.url}/console/`, route, input));
  const failures = async () => {
    const answers = await Promise.all(LISTS.map((route) => ask(route)));
    return answers.flatMap(({ error }, at) => (error ? `${LISTS[at]}: ${error.message}` : []));
  };
  return { ...gateway, ask, failures };
}

test("looking at every page of an empty mesh creates no stream", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, log: silent });
  await using served = await serve(mesh);
  await using nats = await connectNats({ servers: broker.url });
  const { streams } = await jetstreamManager(nats);
  const before = await streams.names().next();
  expect(await served.failures()).toEqual([]);
  expect(await streams.names().next()).toEqual(before);
});

test("the console's role shows a confidential mesh, and changes it only with write", async () => {
  const Mail = agent("mail", {
    capabilities: { send: { input: z.string(), output: z.string(), durable: true } },
  });
  const News = topic("news.{desk}", { schema: z.object({ desk: z.string() }), durable: {} });
  const Flags = state("flags", { schema: z.string() });
  const Ledger = journal("ledger", { events: { moved: z.number() } });
  const refund = new StateGraph({ sure: z.boolean() }, { name: "refund" })
    .addNode("ask", (_, ctx) => ({ sure: ctx.interrupt("Pay?", z.boolean()) }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  const guide = assistant("guide");
  const app = role("app", {
    hosts: [Mail, refund, "workspaces"],
    runs: [refund],
    publishes: [News],
    writes: [Flags, Ledger, "workspaces"],
  });
  const talk = role("talk", { hosts: [guide], runs: [guide], models: true });
  const both = [app, talk];
  await using secured = await startSecured(
    [...both, consoleRole("viewer", both), consoleRole("operator", both, { write: true })],
    { protection: "confidential", log: silent },
  );
  const mesh = await secured.join("app", "app");
  await Promise.all([
    hostGraph(mesh, refund),
    mesh.hostWorkspaces(),
    mesh.publish(News, { desk: "north" }),
    mesh.state(Flags).set("dark", "on"),
    mesh.journal(Ledger).append("ada", { type: "moved", data: 7 }),
  ]);
  await remoteGraph(mesh, "refund").invoke({ sure: false });
  await mesh.workspace("shop").write("a.txt", "one");
  const talking = await secured.join("talk", "talk");
  await using provider = await startModelServer();
  const model = { model: "stub", baseUrl: provider.url, price: { input: 1, output: 1 } };
  await using llm = await openModels({ fleet: talking, model });
  await using _ = await serveAssistant(talking, guide, { llm });
  await conversation(talking, guide, "c", { user: "mia" }).send("Which way?").result;

  for (const [name, refusal] of [
    ["viewer", "UNAUTHORIZED"],
    ["operator", undefined],
  ] as const) {
    await using served = await serve(await secured.join(name, name));
    const { ask, failures } = served;
    expect.soft(await failures()).toEqual([]);
    expect
      .soft(await ask("data/topic", { name: News.name }))
      .toMatchObject({ events: { rows: [{ value: { desk: "north" } }] } });
    expect
      .soft(await ask("data/journal", { name: "ledger" }))
      .toMatchObject({ events: { rows: [{ value: 7 }] } });
    expect
      .soft(await ask("data/state", { name: "flags" }))
      .toMatchObject({ rows: [{ value: "on" }] });
    expect.soft(await ask("data/file", { name: "shop", path: "a.txt" })).toEqual({ text: "one" });
    const [{ id }] = (await ask("questions/list")).questions;
    expect((await ask("questions/answer", { id, answer: true })).error?.code).toBe(refusal);
    const chat = { name: "guide", id: "c", user: "mia" };
    expect((await ask("assistants/conversations", chat)).rows).toMatchObject([
      { address: { id: "c", user: "mia" } },
    ]);
    const url = `${served.url}/console/`;
    let followed = "";
    const { body } = await askConsole(url, "assistants/follow", { ...chat, after: "0" });
    for await (const piece of body!.pipeThrough(new TextDecoderStream()))
      if ((followed += piece).includes("turn-end")) break;
    expect(followed).toContain("Which way?");
    const sent = await ask("assistants/send", { ...chat, text: "Thanks.", message: "m" });
    expect(sent.error?.code).toBe(refusal);
  }
});

const meshes = useMeshes();
const echo = { input: z.string(), output: z.string() };

async function consoleOf(mesh: Mesh) {
  const gateway = await startGateway(mesh, {
    port: 0,
    mcp: false,
    a2a: false,
    console: { local: "write" },
  });
  return {
    ask: async (route: string, input = {}) =>
      (await askConsole(`${gateway.url}/console/`, `agents/${route}`, input)).text(),
    [Symbol.asyncDispose]: () => gateway[Symbol.asyncDispose](),
  };
}

test("the map folds many agents into families, and a search opens one", async () => {
  const mesh = await meshes.join({ name: "shop" });
  const names = [...upTo(40).map((n) => `analyst-${n}`), "risk-eu", "risk-us", "desk"];
  await Promise.all(
    names.map(async (name) => {
      const contract = agent(name, { capabilities: { echo } });
      await mesh.host(contract, { echo: (input) => input });
      await mesh.get(contract).echo("a");
    }),
  );
  await using api = await consoleOf(mesh);
  const labels = async (q: string) => {
    const { map } = JSON.parse(await api.ask("list", { q })) as {
      map: { nodes: { label: string }[] };
    };
    return map.nodes.map(({ label }) => label);
  };
  await expect
    .poll(() => labels(""))
    .toEqual(["shop", "40 analyst agents", "desk", "2 risk agents"]);
  expect(await labels("risk")).toEqual(["shop", "risk-eu", "risk-us"]);
  expect(await labels("analyst")).toContain("25 other agents");
  expect(await api.ask("try", { name: "desk", capability: "constructor" })).toContain(
    "NO_CAPABILITY",
  );
  expect(await api.ask("show", { name: "a.>" })).toContain("no agent's name");
});

test("under roles, figures need no right, and playground and tail only their own", async () => {
  const Desk = agent("desk", { capabilities: { echo: { ...echo, durable: true } } });
  const Notes = state("notes", { schema: z.string() });
  const Pay = state("pay", { schema: z.string() });
  const desk = role("desk", { hosts: [Desk], writes: [Notes, Pay] });
  await using secured = await startSecured(
    [
      desk,
      consoleRole("viewer", [desk]),
      consoleRole("operator", [desk], { write: true }),
      role("onlooker", { operates: ["tail"], reads: [Notes] }),
    ],
    { log: silent, protection: "confidential" },
  );
  const host = await secured.join("host", "desk");
  const { info } = await host.host(Desk, { echo: (input) => input });
  await using viewer = await consoleOf(await secured.join("bob", "viewer"));
  await using operator = await consoleOf(await secured.join("ada", "operator"));
  const trial = { name: "desk", capability: "echo", input: "hi" };
  for (const asTask of [true, false])
    expect(await operator.ask("try", { ...trial, asTask })).toContain('{"result":"hi"}');
  expect(await viewer.ask("contract", trial)).toContain('"durable":true');
  expect(await viewer.ask("try", trial)).toContain("role may not use desk.echo");
  await expect.poll(() => viewer.ask("list")).toContain('"from":"ada"');

  const seen = new Set<unknown>();
  const onlooker = await secured.join("eve", "onlooker");
  onTestFinished(onlooker.tap(({ kind, value }) => kind === "state_update" && seen.add(value)));
  const written = async () => {
    await host.state(Pay).set("a", "secret");
    await host.state(Notes).set("a", "note");
    return [...seen];
  };
  await expect.poll(written).toEqual(["note"]);
  seen.clear();
  await expect.poll(written).toEqual(["note"]);

  expect(await viewer.ask("drain", info)).toContain("UNAUTHORIZED");
  await operator.ask("drain", info);
  await expect.poll(() => host.agents()).toEqual([]);
});
