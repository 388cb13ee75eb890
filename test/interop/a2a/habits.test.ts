import { agent, describeAgent } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { ERAS, clientOf } from "../mcp/clients.ts";
import { ask, deskClient } from "../../support/a2a.ts";
import { useGateways } from "../../support/gateway.ts";
import { eventsOf, jsonOf, serve } from "../../support/http.ts";

const t = useGateways();

const said = z.object({ text: z.string(), contextId: z.string() });
const Desk = agent("desk", {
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

async function desk() {
  await (await t.join()).host(Desk, { ...handlers, wipe: () => null });
  const gateway = await t.gateway();
  await expect.poll(async () => (await fetch(`${gateway.url}/a2a/desk/`)).status).toBe(200);
  return gateway;
}

test("a handler is told the context of its message, and its object comes back as data and as text", async () => {
  const client = await deskClient((await desk()).url, "JSONRPC");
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
  const { url, post } = await desk();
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
  await desk();
  const files = { url: `http://127.0.0.1:${port}/mcp`, era: "legacy" } as const;
  const gateway = await t.gateway({ import: { mcp: { files } } });
  const client = await clientOf(ERAS[1], `${gateway.url}/mcp`);
  await expect
    .poll(async () => (await client.listTools()).tools.map((one) => one.annotations))
    .toEqual([
      { idempotentHint: false, readOnlyHint: true },
      { idempotentHint: false, destructiveHint: false, openWorldHint: false },
      { idempotentHint: false },
      { idempotentHint: true, ...annotations },
    ]);
  expect(Object.keys(describeAgent(Desk).capabilities["wipe"]!)).toEqual(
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
  const warn = vi.spyOn(gateway.mesh.log, "warn");
  expect(await find({ query: "ask" })).toMatchObject({ isError: true });
  expect(JSON.stringify(warn.mock.calls)).toContain("cannot answer");
});
