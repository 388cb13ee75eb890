import { jetstreamManager } from "@nats-io/jetstream";
import { assistant, conversation, listConversations, serve } from "@plexus/assistant";
import { agent, protectionsOf, role } from "@plexus/core";
import { openModels, readModelCalls, tool } from "@plexus/llm";
import type { ForgetReport, Mesh } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";
import { inTurn, silent, upTo } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const rig = useAssistants();
const { meshes } = rig;
const SELDOM = { interval: 200 };
const echo = () =>
  rig.provider.always((request) => ({
    kind: "reply",
    text: `re: ${lastOf(request).slice(0, 20)}`,
  }));
const model = () => ({ model: "stub", baseUrl: rig.provider.url, price: { input: 1, output: 1 } });
const places = ({ places: all }: ForgetReport) => all.map(({ kind, name }) => `${kind} ${name}`);

const audited = async (mesh: Mesh) => Array.fromAsync(mesh.audit.read({ action: "conversation" }));

/** The subjects of the messages, in any stream of the test's mesh, that have a text in them. */
async function holding(text: string): Promise<string[]> {
  const { streams } = await jetstreamManager(await meshes.nats());
  const found: string[] = [];
  for await (const { config } of streams.list()) {
    if (!config.name.includes(meshes.name) || /registry|leases/.test(config.name)) continue;
    for (let seq = 1; ;) {
      const message = await streams.getMessage(config.name, { seq, next_by_subj: ">" } as {
        seq: number;
      });
      if (!message) break;
      if (Buffer.from(message.data).includes(text)) found.push(message.subject);
      seq = message.seq + 1;
    }
  }
  return found;
}

test("deleting a conversation erases its messages, attachments, traces and prompts, and no other's", async () => {
  const recording = { traces: { content: true } };
  const mesh = await meshes.join(recording);
  await using llm = await openModels({ fleet: mesh, model: model(), calls: { content: true } });
  await serve(mesh, assistant("support", { summary: { maxTokens: 1e6 } }), {
    llm,
  });
  echo();
  const client = await meshes.join(recording);
  const [chat, other] = ["ada", "bob"].map((user) =>
    conversation(client, "support", "c", { user }),
  );
  const attachments = [{ mediaType: "text/plain", data: Buffer.from("TOP SECRET file") }];
  await chat!.send("TOP SECRET question", { attachments }).result;
  await chat!.send(`TOP SECRET ${"long enough for a snapshot ".repeat(7_000)}`).result;
  await other!.send("STILL KEPT question").result;
  const kinds = async (text: string) =>
    new Set((await holding(text)).map((one) => /traces|model-calls|\.s$|log/.exec(one)![0]));
  const everywhere = new Set(["log", "traces", "model-calls"]);
  await expect.poll(() => kinds("STILL KEPT"), SELDOM).toEqual(everywhere);
  expect(await kinds("TOP SECRET")).toEqual(everywhere);
  expect((await holding("TOP SECRET")).some((one) => one.endsWith(".s"))).toBe(true);
  await client.traces.list(); // so that it has a copy
  const { position } = await chat!.history();

  expect(await chat!.delete()).toBe(true);

  expect(await holding("TOP SECRET")).toEqual([]);
  expect(await kinds("STILL KEPT")).toEqual(everywhere);
  expect(await client.traces.get("/bob/c")).toBeDefined();
  const traces = await Promise.all(
    (await client.traces.list()).map(({ id }) => client.traces.get(id)),
  );
  expect(JSON.stringify([traces, await readModelCalls(client)])).not.toContain("TOP SECRET");
  await chat!.send("Hello again").result;
  expect(rig.provider.calls.at(-1)!.messages.map(({ text }) => text)).toEqual(["Hello again"]);
  const events = await until(chat!.follow({ after: position }), ({ type }) => type === "turn-end");
  expect(events.slice(0, 2).map(({ type }) => type)).toEqual(["deleted", "message"]);
  expect((await chat!.history()).events[0]).toMatchObject({ text: "Hello again" });
});

test("old conversations are pruned with their marks, and their readers are told", async () => {
  const refund = tool("refund", {
    description: "",
    input: z.object({}),
    approve: true,
    run: () => "",
  });
  const { mesh } = await rig.host(assistant("support", { tools: [refund] }));
  echo();
  const chat = (id: string) => conversation(mesh, "support", id, { user: "ada" });
  await inTurn(["old", "deleted"], (id) => chat(id).send("Hi").result);
  await chat("deleted").delete();
  const { position } = await chat("old").history();
  rig.provider.next({ kind: "reply", text: "", toolCalls: [{ name: "refund", input: {} }] });
  await chat("asks").send("Refund it").result;

  await expect
    .poll(() => mesh.prune({ conversations: "0s" }).then(() => holding("/ada/")), SELDOM)
    .toSatisfy((subjects: string[]) => subjects.every((one) => /asks|=o\.t$/.test(one)));

  const { conversations } = await listConversations(mesh, "support", { user: "ada" });
  expect(conversations.map(({ id }) => id)).toEqual(["asks"]);
  const events = await Array.fromAsync(chat("old").follow({ after: position, untilIdle: true }));
  expect(events).toMatchObject([{ type: "deleted", position: "0" }]);
  expect((await chat("old").send("Back").result).text).toBe("re: Back");
});

test("forgetting a user reaches all their conversations, and tells of an assistant that is not forgettable", async () => {
  const { mesh } = await rig.host(assistant("support", { forgettable: true }));
  await rig.host(assistant("plain"));
  echo();
  const ada = { user: "ada", tenant: "acme" };
  const others = [{ user: "ada" }, { user: "bob", tenant: "acme" }];
  await inTurn(
    ["1", "é".repeat(100)],
    (id) => conversation(mesh, "support", id, ada).send("TOP SECRET").result,
  );
  await inTurn(others, (owner) => conversation(mesh, "support", "1", owner).send("Mine").result);
  expect(await holding("TOP SECRET")).toEqual([]);
  await conversation(mesh, "plain", "1", ada).send("Hi").result;

  await expect(mesh.forget("acme/ada")).rejects.toThrow(/stay readable: \d+ in assistant plain/);
  await conversation(mesh, "plain", "1", ada).delete();
  const report = await mesh.forget("acme/ada");

  expect([report.outcome, ...places(report)]).toEqual(["forgotten", "assistant support"]);
  expect((await listConversations(mesh, "support", ada)).conversations).toEqual([]);
  const forgotten = { code: "FORGOTTEN" };
  await expect(conversation(mesh, "support", "1", ada).history()).rejects.toMatchObject(forgotten);
  await inTurn(others, async (owner) => {
    const { conversations } = await listConversations(mesh, "support", owner);
    expect(conversations).toMatchObject([{ title: "Mine" }]);
  });
});

test("forgetting reaches the questions and schedules about a person, with their tasks and runs", async () => {
  const Mailer = agent("mailer", {
    forgettable: true,
    capabilities: { send: { input: z.string(), output: z.unknown(), durable: true } },
  });
  const digest = new StateGraph({ text: z.string() }, { name: "digest", forgettable: true })
    .addNode("write", () => ({}))
    .addEdge(START, "write")
    .addEdge("write", END)
    .compile();
  const mesh = await meshes.join({ name: "desk" });
  await mesh.host(Mailer, { send: (text) => mesh.questions.ask(`Send ${text}?`) });
  await hostGraph(mesh, digest);
  const every = "1d";
  const mail = { every, agent: Mailer, capability: "send" } as const;
  await mesh.schedules.set("mail", { ...mail, input: "TOP SECRET", about: "ada" });
  await mesh.schedules.set("other", { ...mail, input: "STILL KEPT", about: "bob" });
  await mesh.schedules.set("run", {
    every,
    graph: digest,
    input: { text: "TOP SECRET" },
    about: "ada",
  });
  const task = mesh.tasks.get(await mesh.schedules.trigger("mail"));
  const thread = await mesh.schedules.trigger("run");
  const { id } = await mesh.questions.post("Is TOP SECRET right?", { about: "ada" });
  await mesh.questions.answer(id, "TOP SECRET answer");
  await mesh.questions.post("Is STILL KEPT right?", { about: "bob" });
  const open = async () => (await mesh.questions.list()).questions.map(({ text }) => text);
  await expect.poll(open, SELDOM).toHaveLength(2);

  const expected = [
    "agent mailer",
    "graph digest",
    "questions desk",
    "schedule mail",
    "schedule run",
  ];
  expect(places(await mesh.forget("ada", { dryRun: true })).toSorted()).toEqual(expected);
  expect(await mesh.schedules.list()).toHaveLength(3);
  expect((await mesh.forget("ada")).outcome).toBe("forgotten");

  expect(await holding("TOP SECRET")).toEqual([]);
  expect(await open()).toEqual(["Is STILL KEPT right?"]);
  expect((await mesh.schedules.list()).map(({ name }) => name)).toEqual(["other"]);
  await expect(task.result()).rejects.toMatchObject({ code: "FORGOTTEN" });
  await expect(remoteGraph(mesh, digest).getState(thread)).rejects.toMatchObject({
    code: "FORGOTTEN",
  });
});

test("a decision about a person is encrypted until that person is forgotten, and its weights stay", async () => {
  const mesh = await meshes.join();
  const voters = Object.fromEntries(upTo(3).map((n) => [`v${n}`, () => "TOP SECRET answer"]));
  const decide = (id: string, about: string) =>
    mesh.decide("TOP SECRET?", { voters, id, about, early: false });
  await decide("1", "ada");
  await decide("2", "bob");
  await mesh.decisions.report("1", "TOP SECRET answer");
  await mesh.decisions.report("1", "TOP SECRET answer");
  const reader = await meshes.join();
  expect(await reader.decisions.get("1")).toMatchObject({ value: "TOP SECRET answer" });
  expect(await holding("TOP SECRET")).toEqual([]);

  expect(places(await reader.forget("ada"))).toEqual(["decision general"]);

  await expect(reader.decisions.get("1")).rejects.toMatchObject({ code: "FORGOTTEN" });
  expect((await reader.decisions.list()).map(({ id }) => id)).toEqual(["2"]);
  expect(await reader.decisions.weights()).toMatchObject(upTo(3).map(() => ({ right: 1 })));
});

test("in a secured mesh, roles protect, delete and audit conversations, and decide about people", async () => {
  const refund = tool("refund", {
    description: "",
    input: z.object({}),
    approve: true,
    run: () => "",
  });
  const kept = { forgettable: true, protection: "confidential" } as const;
  const support = assistant("support", { ...kept, tools: [refund], userApproves: ["refund"] });
  const claims = { topic: "claims", forgettable: true };
  const roles = [
    role("host", { hosts: [support], models: true }),
    role("site", { runs: [support], decides: [claims] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const [host, site] = [await secured.join("host", "host"), await secured.join("site", "site")];
  await using llm = await openModels({ fleet: host, model: model() });
  await serve(host, support, { llm });
  expect(protectionsOf(roles)).toMatchObject({
    "agent:assistant-support": "confidential",
    "topic:assistant-support.*": "confidential",
  });
  echo();
  rig.provider.next({ kind: "reply", text: "", toolCalls: [{ name: "refund", input: {} }] });
  const chat = conversation(site, support, "c", { user: "ada" });
  const { questions } = await chat.send("Refund it").result;
  await chat.answer(questions[0]!.id, true, { by: "ada", asUser: true }).result;
  await expect(chat.answer(questions[0]!.id, false).result).rejects.toThrow("has an answer");
  expect(await chat.delete()).toBe(true);
  await site.decide("Pay?", { voters: { one: () => true }, topic: "claims", about: "ada" });

  await host.audit.flush();
  expect(await audited(secured.admin)).toMatchObject([
    {
      action: "conversation.answer",
      actor: "site",
      outcome: "ok",
      details: { approved: true },
    },
    { action: "conversation.answer", outcome: "CONFLICT" },
    { action: "conversation.delete", actor: "site" },
  ]);
  expect(places(await secured.admin.forget("ada"))).toEqual([
    "assistant support",
    "decision claims",
  ]);
});
