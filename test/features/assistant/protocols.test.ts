import { randomUUID } from "node:crypto";
import {
  ListTasksRequest,
  SendMessageRequest,
  TaskState,
  type StreamResponse,
  type Task,
} from "@a2a-js/sdk";
import { ClientFactory, JsonRpcTransportFactory, RestTransportFactory } from "@a2a-js/sdk/client";
import { assistant, conversation, type AssistantSpec } from "@plexus/assistant";
import { agent } from "@plexus/core";
import { startGateway, type GatewayOptions } from "@plexus/gateway";
import { tool } from "@plexus/llm";
import type { Task as LegacyTask } from "a2a-v03";
import * as legacy from "a2a-v03/client";
import { expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { ERAS, clientOf } from "../../interop/mcp/clients.ts";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";
import { testKey } from "../../support/gateway.ts";
import { jsonOf } from "../../support/http.ts";
import { obedient, orders } from "../../support/jobs.ts";
import { gate } from "../../support/mesh.ts";
import { pick } from "../../support/user-tool-pages.ts";

const rig = useAssistants();
const say = (text: string) => ({ kind: "reply", text }) as const;
const call = (name: string, order: string, text = "") =>
  ({ kind: "reply", text, toolCalls: [{ name, input: { order } }] }) as const;
const noting = (words: string) => ({
  structuredContent: { notes: [expect.stringContaining(words)] },
});
const using = (name: string, input: Record<string, string>, text = "") =>
  ({ kind: "reply", text, toolCalls: [{ name, input }] }) as const;
const WAIT = { timeout: 20_000, interval: 100 };
const {
  TASK_STATE_SUBMITTED: SUBMITTED,
  TASK_STATE_INPUT_REQUIRED: ASKS,
  TASK_STATE_COMPLETED: COMPLETED,
  TASK_STATE_CANCELED: CANCELED,
  TASK_STATE_FAILED: FAILED,
} = TaskState;

/** An assistant with `track`, which waits for `tracked`, `cancel`, which users approve, and `refund`, which staff do. */
async function hostShop(tracked?: Promise<unknown>, more: Pick<AssistantSpec, "description"> = {}) {
  const ran: string[] = [];
  const tools = ["track", "cancel", "refund"].map((name) =>
    tool(name, {
      description: name,
      input: z.object({ order: z.string() }),
      approve: name !== "track",
      async run({ order }) {
        ran.push(`${name} ${order}`);
        if (name === "track") await tracked;
        return `${order} done`;
      },
    }),
  );
  const { mesh } = await rig.host(assistant("shop", { tools, userApproves: ["cancel"], ...more }));
  return { mesh, ran };
}

async function gateway(options: GatewayOptions = {}) {
  const limits = { drain: "200ms" } as const;
  const started = await startGateway(await rig.meshes.join(), { port: 0, limits, ...options });
  onTestFinished(() => started.close());
  return started;
}

function a2aClient(url: string, headers = {}, Factory = JsonRpcTransportFactory, name = "shop") {
  const fetchImpl: typeof fetch = (target, init) =>
    fetch(target, { ...init, headers: { ...(init?.headers as object), ...headers } });
  const transports = [new Factory({ fetchImpl })];
  const card = jsonOf(fetchImpl(`${url}/a2a/${name}/`, { headers: { "a2a-version": "1.0" } }));
  return card.then((one) => new ClientFactory({ transports }).createFromAgentCard(one));
}

function saying(said: string | object[], fields: object = {}, configuration?: object) {
  const parts = typeof said === "string" ? [{ text: said }] : said;
  const message = { messageId: randomUUID(), role: "ROLE_USER", parts, ...fields };
  return SendMessageRequest.fromJSON({ message, configuration });
}

const named = ({ id }: { id: string }) => ({ id, tenant: "", metadata: {} });
const contentsOf = ({ artifacts }: Task) =>
  artifacts.flatMap(({ parts }) => parts.map(({ content }): unknown => content!.value));
const summaryOf = (task: unknown) => [(task as Task).status!.state, ...contentsOf(task as Task)];
const fails = (work: Promise<unknown>, reason: string) =>
  expect(work).rejects.toMatchObject({ reason });

/** What a reader makes of a stream: the last state, and the text. */
async function readOut(events: AsyncIterable<StreamResponse>): Promise<unknown[]> {
  let state: unknown;
  let text = "";
  for await (const { payload } of events) {
    if (payload?.$case === "task") text = contentsOf(payload.value).join("");
    if (payload?.$case === "statusUpdate") state = payload.value.status!.state;
    if (payload?.$case !== "artifactUpdate") continue;
    const { append, artifact } = payload.value;
    text = (append ? text : "") + String(artifact!.parts[0]!.content!.value);
  }
  return [state, text];
}

it("holds a conversation by A2A that any gateway continues, for its caller alone", async () => {
  const tracked = gate();
  const { mesh } = await hostShop(tracked.opened, { description: "Helps with orders" });
  const [ada, bob] = [testKey("ada", { tenant: "acme" }), testKey("bob", { tenant: "acme" })];
  const options = { agents: ["*", "assistant-shop"], callers: { keys: [ada.entry, bob.entry] } };
  const [first, second] = [await gateway(options), await gateway(options)];
  const one = await a2aClient(first.url, ada.headers);
  const two = await a2aClient(second.url, ada.headers, RestTransportFactory as never);
  const read = (path: string) => fetch(second.url + path, { headers: ada.headers });
  expect((await jsonOf(read("/a2a"))).agents).toMatchObject([{ name: "shop" }]);
  expect(await jsonOf(read("/.well-known/agent-card.json"))).toMatchObject({
    description: "Helps with orders",
    skills: [{ id: "chat" }],
  });
  expect((await read("/a2a/assistant-shop/")).status).toBe(404);

  rig.provider.next(call("track", "B2", "Looking."), say("It is in Graz."));
  const file = { raw: btoa("order B2"), mediaType: "text/plain", filename: "o.txt" };
  const request = saying([{ text: "Where?" }, file]);
  const stream = one.sendMessageStream(request);
  const task = (await stream.next()).value!.payload!.value as Task;
  const { id, contextId } = task;
  expect(summaryOf(task)).toEqual([SUBMITTED]);
  await expect.poll(() => two.getTask(named(task)).then(contentsOf), WAIT).toEqual(["Looking."]);
  await stream.return();
  await first.close();

  const queued = (await two.sendMessage(
    saying("Never mind.", { contextId }, { returnImmediately: true }),
  )) as Task;
  expect(summaryOf(queued)).toEqual([SUBMITTED]);
  expect(summaryOf(await two.cancelTask(named(queued)))).toEqual([CANCELED]);
  const again = two.resubscribeTask(named(task));
  expect(contentsOf((await again.next()).value!.payload!.value as Task)).toEqual(["Looking."]);
  tracked.open();
  expect(await readOut(again)).toEqual([COMPLETED, "\n\nIt is in Graz."]);
  const whole = [COMPLETED, "Looking.\n\nIt is in Graz."];
  expect(await two.sendMessage(request)).toMatchObject({ id, contextId });
  expect(await readOut(two.sendMessageStream(request))).toEqual(whole);
  expect(summaryOf(await two.getTask(named(task)))).toEqual(whole);
  expect(rig.provider.calls).toHaveLength(2);
  await fails(
    two.sendMessage(saying("Else.", { messageId: request.message!.messageId })),
    "INVALID_PARAMS",
  );
  await fails(two.cancelTask(named(task)), "TASK_NOT_CANCELABLE");

  rig.provider.next({ kind: "stall", afterChunks: 3 }, { kind: "status", status: 400 });
  const stalled = two.sendMessageStream(saying("And the invoice?", { contextId }));
  const third = (await stalled.next()).value!.payload!.value as Task;
  while ((await stalled.next()).value!.payload!.$case !== "artifactUpdate");
  expect(summaryOf(await two.cancelTask(named(third)))).toEqual([CANCELED, expect.any(String)]);
  expect((await readOut(stalled))[0]).toBe(CANCELED);
  expect(JSON.stringify(rig.provider.calls[2]!.messages)).toMatch(/order B2.*Graz.*invoice/);
  const failed = (await two.sendMessage(saying("New."))) as Task;
  expect(summaryOf(failed)).toEqual([FAILED]);

  const list = (filter: object) => two.listTasks(ListTasksRequest.fromJSON(filter));
  const page = await list({ pageSize: 2 });
  const rest = await list({ pageToken: page.nextPageToken });
  expect([page, rest].map(({ tasks }) => tasks.map((each) => each.id))).toEqual([
    [failed.id, third.id],
    [queued.id, id],
  ]);
  expect((await list({ contextId, status: "TASK_STATE_COMPLETED" })).tasks).toMatchObject([{ id }]);

  const other = await a2aClient(second.url, bob.headers);
  await fails(other.getTask(named(task)), "TASK_NOT_FOUND");
  await fails(other.cancelTask(named(task)), "TASK_NOT_FOUND");
  expect((await other.listTasks(ListTasksRequest.fromJSON({ contextId }))).tasks).toEqual([]);
  await conversation(mesh, "shop", contextId, { user: "key:ada", tenant: "acme" }).delete();
  await fails(two.getTask(named(task)), "TASK_NOT_FOUND");
});

it("asks for approval by A2A, and takes an answer only from one who may give it", async () => {
  const { mesh, ran } = await hostShop();
  const client = await a2aClient((await gateway()).url);
  const send = async (...given: Parameters<typeof saying>) =>
    (await client.sendMessage(saying(...given))) as Task;
  rig.provider.always((request) => say(`re: ${lastOf(request).slice(0, 6)}`));

  rig.provider.next(call("cancel", "A1"), say("Sure?"), call("cancel", "A2"), say("That too?"));
  const asked = await send("Cancel.", { contextId: "c" });
  expect(summaryOf(asked)).toEqual([ASKS, "Sure?"]);
  expect(asked.status!.message).toMatchObject({
    parts: [{ content: { value: expect.stringContaining('cancel with {"order":"A1"}') } }],
    metadata: { answerer: "user" },
  });
  const yes = saying("Yes.", { taskId: asked.id });
  expect(await readOut(client.sendMessageStream(yes))).toEqual([ASKS, "Sure?\n\nThat too?"]);
  expect(summaryOf(await client.sendMessage(yes))[0]).toBe(ASKS);
  const no = [{ data: { approved: false, reason: "Keep it." } }];
  expect((await send(no, { taskId: asked.id })).status!.state).toBe(COMPLETED);
  expect(JSON.stringify(rig.provider.calls.at(-1)!.messages)).toContain("Keep it.");
  await fails(send("yes", { taskId: asked.id }), "UNSUPPORTED_OPERATION");
  expect(ran).toEqual(["cancel A1"]);

  rig.provider.next(call("refund", "R1"), say("Asked."));
  const refund = await send("Refund.", { contextId: "c" });
  await expect(send("yes", { taskId: refund.id })).rejects.toThrow(/Only staff/);
  const aside = await send("Thanks", { taskId: refund.id });
  expect([aside.contextId, ...summaryOf(aside)]).toEqual(["c", COMPLETED, "re: Thanks"]);
  const following = client.resubscribeTask(named(refund));
  await following.next();
  rig.provider.next(say("Paid."));
  const chat = conversation(mesh, "shop", "c", { user: "local" });
  await chat.answer(refund.status!.message!.metadata!["question"] as string, true).result;
  expect(await readOut(following)).toEqual([COMPLETED, "\n\nPaid."]);

  rig.provider.next(call("refund", "R2"), say("Asked."));
  const withdrawn = await send("Refund.", { contextId: "c" });
  expect((await client.cancelTask(named(withdrawn))).status!.state).toBe(CANCELED);
  const question = withdrawn.status!.message!.metadata!["question"] as string;
  await expect(chat.answer(question, true).accepted).rejects.toMatchObject({ code: "CONFLICT" });
  await Array.fromAsync(chat.follow({ untilIdle: true }));
  expect(ran).toEqual(["cancel A1", "refund R1"]);
});

it("gives clients of A2A 0.3 structured output as data, and takes their files", async () => {
  const { mesh } = await rig.host(assistant("shop", { output: z.object({ sum: z.number() }) }));
  const Former = agent("shop", {
    capabilities: { file: { input: z.string(), output: z.string(), durable: true } },
  });
  const former = await mesh.host(Former, { file: (text) => text });
  const { url } = await gateway();
  const skills = async () => (await jsonOf(fetch(`${url}/a2a/shop/`))).skills as unknown;
  await expect.poll(skills, WAIT).toMatchObject([{ id: "file" }]);
  await former.drain();
  await expect.poll(skills, WAIT).toMatchObject([{ id: "chat" }]);

  rig.provider.always(say('{"sum":7}'));
  for (const transport of [
    new legacy.JsonRpcTransportFactory(),
    new legacy.RestTransportFactory(),
  ]) {
    const factory = new legacy.ClientFactory({ transports: [transport] });
    const client = await factory.createFromUrl(`${url}/a2a/shop/`);
    const file = { bytes: btoa("three and four"), mimeType: "text/plain" };
    const parts = [{ kind: "file" as const, file }];
    const message = { kind: "message", messageId: randomUUID(), role: "user", parts } as const;
    const events = await Array.fromAsync(client.sendMessageStream({ message }));
    expect(events.at(-1)).toMatchObject({ final: true, status: { state: "completed" } });
    expect((await client.getTask({ id: (events[0] as LegacyTask).id })).artifacts).toMatchObject([
      { parts: [{ text: '{"sum":7}' }] },
      { parts: [{ data: { sum: 7 } }] },
    ]);
    expect(JSON.stringify(rig.provider.calls.at(-1)!.messages)).toContain("three and four");
  }
});

it.each(ERAS)("is a tool for a client of MCP %s", async (era) => {
  const url = `${(await gateway({ agents: ["*", "assistant-shop"] })).url}/mcp`;
  const forms: string[] = [];
  const responses = [
    { action: "accept", content: { approved: true } },
    { action: "decline" },
    { action: "cancel" },
  ] as const;
  const client = await clientOf(era, url, {
    person: ({ message }) => responses[forms.push(message) - 1]!,
  });
  const { mesh, ran } = await hostShop();
  await expect.poll(client.names, WAIT).toEqual(["shop_chat"]);
  const chat = (message: string, id?: string, options?: Parameters<typeof client.callTool>[1]) =>
    client.callTool({ name: "shop_chat", arguments: { message, conversation: id } }, options);

  rig.provider.next(call("track", "B2", "Looking."), say("It is in Graz."));
  let streamed = "";
  const first = await chat("Where?", undefined, {
    onprogress: ({ message }) => (streamed += message),
  });
  const { conversation: id, text } = first.structuredContent as Record<string, string>;
  expect([text, streamed]).toEqual(["Looking.\n\nIt is in Graz.", text]);
  expect(first.content).toMatchObject([{ text }, { text: expect.stringContaining(id!) }]);

  rig.provider.always(say("Noted."));
  const wish = (name: string, order: string) => {
    rig.provider.next(call(name, order));
    return chat("Please.", id);
  };
  const unanswered = { isError: true, _meta: { "plexus/error": { code: "INPUT_REQUIRED" } } };
  expect(await wish("cancel", "A1")).toMatchObject({ structuredContent: { conversation: id } });
  expect(JSON.stringify(rig.provider.calls.at(-1)!.messages)).toContain("Graz");
  expect(await wish("cancel", "A2")).toMatchObject(noting("declined"));
  expect(await wish("cancel", "A3")).toMatchObject(unanswered);
  expect(await wish("refund", "R1")).toMatchObject(noting("Staff have to approve refund"));
  expect(forms).toEqual([1, 2, 3].map((at) => `Do you approve cancel with {"order":"A${at}"}?`));
  rig.provider.next(call("cancel", "A4"));
  const plain = await clientOf(era, url);
  const params = {
    name: "shop_chat",
    arguments: { message: "Please." },
    _meta: { "plexus/idempotencyKey": "k" },
  };
  const refused = await plain.callTool(params);
  expect(refused).toMatchObject(unanswered);
  expect((await plain.callTool(params)).content).toEqual(refused.content);
  expect(ran).toEqual(["track B2", "cancel A1"]);
  expect(await chat(" ")).toMatchObject({ _meta: { "plexus/error": { code: "INVALID_INPUT" } } });

  rig.provider.next({ kind: "stall", afterChunks: 3 });
  const leaving = new AbortController();
  const options = { signal: leaving.signal, onprogress: () => leaving.abort(new Error("enough")) };
  await expect(chat("Tell me a long story.", "long", options)).rejects.toThrow(/enough/);
  const events = conversation(mesh, "shop", "long", { user: "local" }).follow();
  expect((await until(events, ({ type }) => type === "turn-end")).at(-1)).toMatchObject({
    status: "stopped",
  });
});

it("holds each message to its caller's budget at every front, also behind an approval", async () => {
  const { mesh } = await hostShop();
  const [poor, fair, timed] = [
    testKey("poor", { budget: { tokens: 5 } }),
    testKey("fair", { budget: { tokens: 50_000 } }),
    testKey("timed", { budget: { usd: 1, time: "1m" } }),
  ] as const;
  const { url } = await gateway({ callers: { keys: [poor.entry, fair.entry, timed.entry] } });
  const post = (path: string, body: object, { headers }: typeof poor) =>
    fetch(url + path, {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(body),
    });
  const completion = { model: "shop", messages: [{ role: "user", content: "Hi." }] };
  const ui = {
    id: "c",
    messages: [{ id: "m", role: "user", parts: [{ type: "text", text: "Hi." }] }],
  };
  const mcp = await clientOf(ERAS[0], `${url}/mcp`, { headers: poor.headers });
  const task = await (await a2aClient(url, poor.headers)).sendMessage(saying("Hi."));
  expect(task).toMatchObject({ status: { message: { metadata: { code: "BUDGET_EXCEEDED" } } } });
  expect(await mcp.callTool({ name: "shop_chat", arguments: { message: "Hi." } })).toMatchObject({
    _meta: { "plexus/error": { code: "BUDGET_EXCEEDED" } },
  });
  expect((await post("/v1/chat/completions", completion, poor)).status).toBe(402);
  expect(await (await post("/assistants/shop", ui, poor)).text()).toMatch(/"error".*limit/i);
  expect(rig.provider.calls).toEqual([]);
  const refusal = await post("/assistants/shop", ui, timed);
  expect(refusal.status).toBe(403);
  expect(await refusal.text()).toContain("limits time");

  const client = await a2aClient(url, fair.headers);
  const usage = { inputTokens: 50_000, outputTokens: 1 };
  rig.provider.next(call("refund", "R1"), { ...say("Asked."), usage }, say("Fine."));
  const asked = (await client.sendMessage(saying("Refund.", { contextId: "c" }))) as Task;
  const question = asked.status!.message!.metadata!["question"] as string;
  const outcome = conversation(mesh, "shop", "c", { user: "key:fair" }).answer(question, true);
  await expect(outcome.result).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  const next = await client.sendMessage(saying("Hello?", { contextId: "c" }));
  expect(summaryOf(next)).toEqual([COMPLETED, "Fine."]);
});

it("brings the answers and questions of other assistants to both protocols, within the caller's budget", async () => {
  const shop = { assistant: "shop" };
  const { ran } = await hostShop();
  await rig.host(assistant("desk", { handoffs: [shop], tools: [shop] }));
  const fair = testKey("fair", { budget: { tokens: 50_000 } });
  const { url } = await gateway({ callers: { keys: [fair.entry] } });
  const client = await a2aClient(url, fair.headers, JsonRpcTransportFactory, "desk");
  const send = async (...given: Parameters<typeof saying>) =>
    (await client.sendMessage(saying(...given))) as Task;
  const transfer = using("transfer_to_shop", {}, "One moment.");
  const asking = using("ask_shop", { message: "Cancel." });
  const costly = { ...say("Dear."), usage: { inputTokens: 50_000, outputTokens: 1 } };
  const spent = { status: { state: FAILED, message: { metadata: { code: "BUDGET_EXCEEDED" } } } };

  rig.provider.next(transfer, say("Shop here."));
  const handed = client.sendMessageStream(saying("Hi.", { contextId: "h" }));
  expect(await readOut(handed)).toEqual([COMPLETED, "One moment.\n\nShop here."]);
  rig.provider.next(call("cancel", "A1"), say("Sure?"), say("Gone."));
  const asked = await send("Cancel.", { contextId: "h" });
  expect(summaryOf(await send("yes", { taskId: asked.id }))).toEqual([COMPLETED, "Sure?\n\nGone."]);

  rig.provider.next(transfer, call("cancel", "A2"), say("Sure?"), say("Gone."));
  const mcp = await clientOf(ERAS[0], `${url}/mcp`, {
    headers: fair.headers,
    person: () => ({ action: "accept", content: { approved: true } }),
  });
  expect(await mcp.callTool({ name: "desk_chat", arguments: { message: "Hi." } })).toMatchObject({
    structuredContent: { text: "One moment.\n\nSure?\n\nGone." },
  });

  // The process that has overspent knows it at once, and others only a little later.
  const relayed = async (order: string, reply: ReturnType<typeof say>) => {
    rig.provider.next(asking, call("cancel", order), say("It waits."), reply);
    const task = await send("Cancel.");
    expect(summaryOf(task)).toEqual([ASKS, reply.text]);
    return send("yes", { taskId: task.id });
  };
  rig.provider.always(say("Gone."));
  expect(summaryOf(await relayed("A3", say("Sure?")))).toEqual([COMPLETED, "Sure?\n\nGone."]);
  expect(await relayed("A4", costly)).toMatchObject(spent);
  rig.provider.next(transfer, call("cancel", "A5"), costly);
  expect(await send("yes", { taskId: (await send("Cancel.")).id })).toMatchObject(spent);
  expect(ran).toEqual([1, 2, 3, 4, 5].map((at) => `cancel A${at}`));
});

it("takes the value of a tool that the user answers by A2A and MCP, and names the call under /v1", async () => {
  await rig.host(assistant("shop", { tools: [pick] }));
  const { url } = await gateway({ agents: ["*", "assistant-shop"] });
  const client = await a2aClient(url);
  rig.provider.next(using("pick", {}), say("Booked."));
  const { id: taskId, status } = (await client.sendMessage(saying("Book."))) as Task;
  expect(status).toMatchObject({
    state: ASKS,
    message: { metadata: { schema: { required: ["seat"] } } },
  });
  const give = (seat: string) => client.sendMessage(saying([{ data: { seat } }], { taskId }));
  await expect(give("roof")).rejects.toThrow("No such seat");
  expect(summaryOf(await give("1A"))).toEqual([COMPLETED, "Booked."]);

  for (const era of ERAS) {
    let seat = "roof";
    const person = () => ({ action: "accept" as const, content: { seat } });
    const mcp = await clientOf(era, `${url}/mcp`, { person });
    const book = () => mcp.callTool({ name: "shop_chat", arguments: { message: "Book." } });
    rig.provider.next(using("pick", {}), using("pick", {}), say("Booked."));
    expect(JSON.stringify(await book())).toMatch(/INPUT_REQUIRED[^]*No such seat/);
    seat = "2B";
    expect(await book()).toMatchObject({ structuredContent: { text: "Booked." } });
    expect(lastOf(rig.provider.calls.at(-1)!)).toBe('{"seat":"2B"}');
  }

  rig.provider.next(using("pick", {}));
  const body = JSON.stringify({ model: "shop", messages: [{ role: "user", content: "Book." }] });
  const init = { method: "POST", headers: { "content-type": "application/json" }, body };
  expect(await (await fetch(`${url}/v1/chat/completions`, init)).text()).toContain(
    "your answer to pick",
  );
});

it("gives clients of A2A, MCP and /v1 the result of a job in the answer to their message", async () => {
  rig.provider.always(obedient);
  const spec = { description: "Digs", input: z.object({}), background: true, run: () => "gold" };
  const tools = [tool("dig", spec), tool("blast", { ...spec, approve: true })];
  const { mesh } = await rig.host(assistant("shop", { tools }));
  const { url } = await gateway({ agents: ["*", "assistant-shop"] });
  const message = orders([["dig"]]);
  const body = JSON.stringify({ model: "shop", messages: [{ role: "user", content: message }] });
  const init = { method: "POST", headers: { "content-type": "application/json" }, body };
  expect(await (await fetch(`${url}/v1/chat/completions`, init)).text()).toContain("gold");
  const mcp = await clientOf(ERAS[0], `${url}/mcp`, {});
  expect(await mcp.callTool({ name: "shop_chat", arguments: { message } })).toMatchObject({
    structuredContent: { text: expect.stringContaining("gold") },
  });
  const a2a = await a2aClient(url);
  const done = [COMPLETED, expect.stringContaining("gold")];
  expect(summaryOf(await a2a.sendMessage(saying(message)))).toEqual(done);

  const asking = (await a2a.sendMessage(saying(orders([["blast"]])))) as Task;
  await mesh.questions.answer((await mesh.questions.list()).questions[0]!.id, true);
  await expect.poll(() => a2a.getTask(named(asking)).then(summaryOf), WAIT).toEqual(done);
});
