import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { agent, entity, silence } from "@plexus/core";
import { agentTool } from "@plexus/llm";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { useGateways } from "../support/gateway.ts";
import { fired, gate } from "../support/mesh.ts";
import { useModels } from "../support/models.ts";

/** Stands for 30 s, and outlasts the stalls of a busy machine. */
const SILENCE_MS = 3_000;
const usual = silence.ms;
beforeAll(() => void (silence.ms = SILENCE_MS));
afterAll(() => void (silence.ms = usual));

const meshes = useGateways();
const models = useModels();

const text = { input: z.string(), output: z.string() };
const Sage = agent("sage", {
  capabilities: {
    think: text,
    tell: { ...text, stream: z.string() },
    hang: text,
    study: { ...text, durable: true },
    stall: { ...text, durable: true },
  },
});
const Desk = agent("desk", {
  capabilities: { ask: text, listen: text, delegate: text, note: text, order: text, consult: text },
});
const Diary = entity("diary", {
  partitions: 1,
  state: z.null(),
  initial: null,
  events: {},
  fold: {},
  commands: { reflect: text },
});

/** A model that thinks for more than two silences, behind an agent, and an agent that asks that one in several ways. */
async function office() {
  const server = await models.server();
  server.always(({ tools, messages }) => {
    if (tools.length === 0) return { kind: "reply", text: "42", latencyMs: 2.3 * SILENCE_MS };
    if (messages.length > 1) return { kind: "reply", text: "asked" };
    return { kind: "reply", toolCalls: [{ name: tools[0]!, input: { input: "?" } }] };
  });
  const [host, front] = await Promise.all([meshes.join(), meshes.join()]);
  const groups = { default: { deployments: [{ model: "o3", baseUrl: server.url, apiKey: "k" }] } };
  const llm = await models.open({ fleet: host, groups });
  const think = async (prompt: string) => (await llm.generate("sage", prompt)).text;
  const released = gate();
  await host.host(Sage, {
    think,
    async *tell(prompt) {
      yield await think(prompt);
    },
    hang: async (_, { signal }) => fired(signal).then(() => "late"),
    study: think,
    stall: () => released.opened.then(() => "late"),
  });
  const council = new StateGraph({ said: z.string() }, { name: "council" })
    .addNode("sit", async ({ said }) => ({
      said: said === "?" ? await think(said) : await released.opened.then(() => "late"),
    }))
    .addEdge(START, "sit")
    .addEdge("sit", END)
    .compile();
  await hostGraph(host, council);
  await host.host(Diary, { reflect: think });
  await front.host(Desk, {
    ask: (prompt) => front.get(Sage).think(prompt),
    note: (prompt) => front.get(Diary, "today").reflect(prompt),
    order: async (prompt) =>
      (await front.submit(Sage, prompt === "?" ? "study" : "stall", prompt)).result(),
    consult: async (said) => (await remoteGraph(front, council).invoke({ said })).output.said,
    async listen(prompt) {
      return (await Array.fromAsync(front.get(Sage).tell.stream(prompt))).join("");
    },
    async delegate(prompt) {
      const tools = [agentTool(front, Sage, "think")];
      const { messages } = await llm.run("desk", { prompt, tools });
      return messages.flatMap((one) => (one.role === "tool" ? one.results : []))[0]!
        .output as string;
    },
  });
  const caller = await meshes.join();
  await Promise.all([
    caller.agents.waitFor(Desk),
    caller.agents.waitFor(Sage),
    front.agents.waitFor(Sage),
  ]);
  return { caller, server, released };
}

/** The address of an MCP server whose tool `dig` reports progress for more than two silences, and whose tool `rest` says nothing. */
async function digger(): Promise<string> {
  const tools = ["dig", "rest"].map((name) => ({ name, inputSchema: { type: "object" } }));
  const serverInfo = { name: "digger", version: "1.0.0" };
  const results: Record<string, object> = {
    initialize: { protocolVersion: "2025-11-25", capabilities: { tools: {} }, serverInfo },
    "tools/list": { tools },
    "tools/call": { content: [{ type: "text", text: "gold" }] },
  };
  const server = createServer().listen(0, "127.0.0.1");
  const serve = async (request: IncomingMessage, response: ServerResponse) => {
    if (request.method !== "POST") return response.writeHead(405).end();
    const { id, method, params } = (await json(request)) as McpRequest;
    if (id === undefined) return response.writeHead(202).end();
    response.writeHead(200, { "content-type": "text/event-stream" });
    const send = (body: object) =>
      response.write(`data: ${JSON.stringify({ jsonrpc: "2.0", ...body })}\n\n`);
    if (params?.name === "rest") return undefined;
    for (const progress of params?.name === "dig" ? [1, 2, 3, 4, 5, 6, 7] : []) {
      await sleep(SILENCE_MS / 3);
      send({ method: "notifications/progress", params: { ...params?.["_meta"], progress } });
    }
    send({ id, result: results[method] });
    return response.end();
  };
  server.on("request", (request, response) => void serve(request, response));
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/mcp`;
}

interface McpRequest {
  readonly id?: number;
  readonly method: string;
  readonly params?: { readonly name?: string; readonly _meta?: object };
}

const outcomeOf = (call: Promise<unknown>) => call.catch(({ code }: { code: string }) => code);

test("whatever waits for a model that thinks outlives its default deadline, but no timeout that was set", async () => {
  const { caller, server, released } = await office();
  const [gateway, strict] = await Promise.all([
    meshes.gateway({ import: { mcp: { mine: { url: await digger(), era: "legacy" } } } }),
    meshes.gateway({ limits: { call: SILENCE_MS } }),
  ]);
  await caller.agents.waitFor("mine");
  for (const { address } of [gateway, strict])
    await expect.poll(async () => (await fetch(`${address}/agents/desk`)).status).toBe(200);
  const [sage, desk] = [caller.get(Sage), caller.get(Desk)];
  const calls = {
    plain: sage.think("?"),
    stream: Array.fromAsync(sage.tell.stream("?")),
    nested: desk.ask("?"),
    nestedStream: desk.listen("?"),
    tool: desk.delegate("?"),
    command: desk.note("?"),
    task: desk.order("?"),
    hungTask: desk.order("never"),
    run: desk.consult("?"),
    hungRun: desk.consult("never"),
    http: gateway.post("/agents/desk/ask", "?").then(({ status }) => status),
    httpLimit: strict.post("/agents/desk/ask", "?").then(({ status }) => status),
    imported: caller.agents.invoke("mine", "dig", {}).then(() => "dug"),
    silentImport: caller.agents.invoke("mine", "rest", {}),
    hung: sage.hang("?"),
    timeout: desk.ask("?", { timeout: 1.3 * SILENCE_MS }),
    idleTimeout: Array.fromAsync(sage.tell.stream("?", { idleTimeout: SILENCE_MS })),
  };
  const outcomes = await Promise.all(Object.values(calls).map(outcomeOf));
  released.open();
  expect(Object.fromEntries(Object.keys(calls).map((name, i) => [name, outcomes[i]]))).toEqual({
    plain: "42",
    stream: ["42"],
    nested: "42",
    nestedStream: "42",
    tool: "42",
    command: "42",
    task: "42",
    hungTask: "TIMEOUT",
    run: "42",
    hungRun: "TIMEOUT",
    http: 200,
    httpLimit: 504,
    imported: "dug",
    silentImport: "TIMEOUT",
    hung: "TIMEOUT",
    timeout: "TIMEOUT",
    idleTimeout: "TIMEOUT",
  });
  expect(server.calls.filter(({ tools }) => tools.length === 0)).toHaveLength(12);
});
