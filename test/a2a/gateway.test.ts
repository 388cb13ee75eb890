import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { TaskState, type Task } from "@a2a-js/sdk";
import { agent, describeAgent, role } from "@plexus/core";
import { a2aAgent, gatewayRole, startGateway, type GatewayOptions } from "@plexus/gateway";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { ERAS, clientOf } from "../mcp/clients.ts";
import { officialServer } from "../support/a2a-servers.ts";
import { BINDINGS, Desk, ask, deskClient, hostDesk, receiver, story } from "../support/a2a.ts";
import { startPlexus } from "../support/cli.ts";
import { useGateways } from "../support/gateway.ts";
import { eventsOf, jsonOf, serve } from "../support/http.ts";
import { startSecured } from "../support/secured.ts";

const t = useGateways();

const said = z.object({ text: z.string(), contextId: z.string() });
const Echoing = agent("desk", {
  capabilities: {
    echo: { input: said, output: said, readOnly: true },
    file: { input: said, output: said, durable: true, destructive: false, openWorld: false },
    wipe: { input: z.null(), output: z.null() },
  },
});
const both = (value: object) => ({
  parts: [value, JSON.stringify(value)].map((one) => ({ content: { value: one } })),
});
const handlers = { echo: <T>(input: T) => input, file: <T>(input: T) => input };

async function offerDesk() {
  await (await t.join()).host(Echoing, { ...handlers, wipe: () => null });
  const gateway = await t.gateway();
  await expect.poll(async () => (await fetch(`${gateway.url}/a2a/desk/`)).status).toBe(200);
  return gateway;
}

test("a handler is told the context of its message, and its object comes back as data and as text", async () => {
  const client = await deskClient((await offerDesk()).url, "JSONRPC");
  expect(await client.sendMessage(ask("echo", "Hi", {}, { contextId: "c1" }))).toMatchObject(
    both({ text: "Hi", contextId: "c1" }),
  );
  const own = { text: "Hi", contextId: "mine" };
  expect(await client.sendMessage(ask("echo", own, {}, { contextId: "c1" }))).toMatchObject(
    both(own),
  );
  const request = ask("file", "Hi");
  const task = await client.sendMessage(request);
  expect(task).toMatchObject({ artifacts: [both({ text: "Hi", contextId: task.contextId })] });
  expect(await client.sendMessage(request)).toEqual(task);
});

test("the stream of a finished task tells its end once, and then answers 204", async () => {
  const { url, post } = await offerDesk();
  const input = { text: "a", contextId: "b" };
  const { id } = await jsonOf(post("/agents/desk/file", input, { prefer: "respond-async" }));
  for (const path of [`/tasks/${id}`, `/a2a/desk/v1/tasks/${id}:subscribe`]) {
    const read = (more = {}) =>
      fetch(url + path, { headers: { accept: "text/event-stream", ...more } });
    const ids = (await Array.fromAsync(eventsOf(await read()))).map((one) => one.id);
    expect(ids.filter(Boolean)).toEqual([ids.at(-1)]);
    expect((await read({ "last-event-id": ids.at(-1) })).status).toBe(204);
  }
});

test("MCP clients learn what only reads, and an imported tool keeps that and gets its defaults", async () => {
  const inputSchema = {
    type: "object",
    required: ["query", "limit"],
    properties: {
      query: { type: "string" },
      limit: { type: "number", default: 10 },
      exact: { type: "boolean", default: true },
      after: { type: "string", default: null },
      sorts: { type: "array", items: { anyOf: [{ $ref: "#/$defs/sort" }, { type: "null" }] } },
      filter: { $ref: "#/$defs/sort" },
    },
    $defs: {
      sort: { allOf: [{ $ref: "#/$defs/sort" }], properties: { order: { default: "up" } } },
    },
  };
  const annotations = { readOnlyHint: true, openWorldHint: false };
  const port = await serve(
    async (request, body) => {
      if (request.method !== "POST") return [405];
      const { id, method, params } = JSON.parse(body);
      const result = {
        initialize: {
          protocolVersion: "2025-11-25",
          capabilities: { tools: {} },
          serverInfo: { name: "files", version: "1" },
        },
        "tools/list": { tools: [{ name: "find", inputSchema, annotations }] },
        "tools/call": { content: [], structuredContent: params?.arguments },
      }[method as string];
      if (params?.arguments?.query === "ask") {
        const data = { requiredCapabilities: { elicitation: {} } };
        return [200, { jsonrpc: "2.0", id, error: { code: -32_021, message: "No forms.", data } }];
      }
      return result ? [200, { jsonrpc: "2.0", id, result }] : [202];
    },
    { "content-type": "application/json" },
  );
  await offerDesk();
  const files = { url: `http://127.0.0.1:${port}/mcp`, era: "legacy" } as const;
  const client = await clientOf(
    ERAS[1],
    `${(await t.gateway({ import: { mcp: { files } } })).url}/mcp`,
  );
  await expect
    .poll(async () => (await client.listTools()).tools.map((one) => one.annotations))
    .toEqual([
      { idempotentHint: false, readOnlyHint: true },
      { idempotentHint: false, destructiveHint: false, openWorldHint: false },
      { idempotentHint: false },
      { idempotentHint: true, ...annotations },
    ]);
  expect(Object.keys(describeAgent(Echoing).capabilities["wipe"]!)).toEqual(
    "description idempotent streaming durable input output".split(" "),
  );

  const find = (given: Record<string, unknown>) =>
    client.callTool({ name: "files_find", arguments: given });
  const given = { query: "a", exact: false, sorts: [{}, { order: "down" }] };
  const { structuredContent, content } = await find(given);
  expect(structuredContent).toEqual({
    ...given,
    limit: 10,
    sorts: [{ order: "up" }, { order: "down" }],
  });
  expect(content).toEqual([{ type: "text", text: JSON.stringify(structuredContent) }]);
  expect((await find({})).content).toMatchObject([{ text: expect.stringContaining("query") }]);
  expect((await find({ query: "ask" })).content).toMatchObject([
    { text: expect.stringContaining("cannot answer") },
  ]);
});

const notifying = ({ url }: { url: string }) => ({ taskPushNotificationConfig: { url } });

test("after kill -9 of a gateway, another goes on with its streams and its webhooks, also one that was being delivered", async () => {
  const desk = await hostDesk(await t.join(), { graph: true });
  const [ends, questions] = [await receiver(), await receiver()];
  const gateway = {
    a2a: { grpc: { port: 0 } },
    webhooks: { takeover: 500, pause: 20 },
    outgoing: { trust: [ends.url, questions.url] },
  };
  const folder = mkdtempSync(join(tmpdir(), "plexus-a2a-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(
    join(folder, "mesh.mjs"),
    `export default ${JSON.stringify({ agents: {}, gateway })};`,
  );
  await using doomed = startPlexus(
    ["gateway", "mesh.mjs", "--port", "0", "--json"],
    { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name },
    folder,
  );
  const { address } = JSON.parse(await doomed.waitForLine("address")) as { address: string };

  const begun = await Promise.all(
    BINDINGS.map(async (binding) => {
      const request = ask("file", binding, notifying(ends));
      const events = (await deskClient(address, binding)).sendMessageStream(request);
      const { id } = (await events.next()).value!.payload!.value as Task;
      return { binding, request, id, broken: story(events).catch(() => "broken") };
    }),
  );
  questions.silent = true;
  const asking = (await (
    await deskClient(address, "JSONRPC")
  ).sendMessage(ask("refund", {}, notifying(questions)))) as Task;
  await expect.poll(() => questions.got).toHaveLength(1);
  await doomed.kill("SIGKILL");
  questions.silent = false;

  const { url } = await t.gateway(gateway);
  const resumed = [];
  for (const { binding, request, id, broken } of begun) {
    expect(await broken).toBe("broken");
    const client = await deskClient(url, binding);
    // A caller that has not heard the id sends its message again.
    for (const events of [
      client.resubscribeTask({ id, tenant: "" }),
      client.sendMessageStream(request),
    ]) {
      expect((await events.next()).value!.payload!.value).toMatchObject({ id });
      resumed.push({ binding, events });
    }
  }
  desk.finish();
  for (const { binding, events } of resumed) {
    expect((await story(events)).slice(-2)).toEqual([
      `filed ${binding}`,
      TaskState.TASK_STATE_COMPLETED,
    ]);
  }
  expect(desk.filed.toSorted()).toEqual(BINDINGS.toSorted());
  await expect
    .poll(() => new Set(ends.got.map(({ body }) => (body as { task: Task }).task.id)))
    .toEqual(new Set(begun.map(({ id }) => id)));

  const told = (state: string) => ({ task: { id: asking.id, status: { state } } });
  await expect.poll(() => questions.got[1]?.body).toMatchObject(told("TASK_STATE_INPUT_REQUIRED"));
  await (await deskClient(url, "JSONRPC")).sendMessage(ask("", "true", {}, { taskId: asking.id }));
  await expect.poll(() => questions.got.at(-1)?.body).toMatchObject(told("TASK_STATE_COMPLETED"));
});

test("a gateway signs cards, takes tasks, notifies and imports with only the rights of its role", async () => {
  const hook = await receiver();
  const { url } = await officialServer("1.0", "JSONRPC");
  const options: GatewayOptions = {
    port: 0,
    outgoing: { trust: [hook.url] },
    import: { a2a: { travel: { url } } },
  };
  const Travel = a2aAgent("travel");
  await using secured = await startSecured([
    role("desk", { hosts: [Desk], calls: [Travel] }),
    gatewayRole("gateway", { calls: [Desk], submits: [Desk] }, options),
  ]);
  const mesh = await secured.join("desk", "desk");
  (await hostDesk(mesh)).finish();
  await using gateway = await startGateway(await secured.join("edge", "gateway"), options);
  const client = await deskClient(gateway.url, "JSONRPC");
  expect((await client.getAgentCard()).signatures).toHaveLength(1);
  await client.sendMessage(ask("file", "a", { taskPushNotificationConfig: { url: hook.url } }));
  await expect.poll(() => JSON.stringify(hook.got)).toContain("filed a");
  expect((await mesh.get(Travel).send("Oslo")).text).toBe("Booked Oslo");
});
