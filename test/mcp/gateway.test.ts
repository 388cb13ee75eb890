import { PassThrough } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { StdioServerTransport } from "@modelcontextprotocol/server/stdio";
import { agent, role } from "@plexus/core";
import {
  checkGatewayOptions,
  gatewayRole,
  serveMcp,
  startGateway,
  type GatewayOptions,
} from "@plexus/gateway";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { main } from "../support/cli.ts";
import { testKey, useGateways } from "../support/gateway.ts";
import { startSecured } from "../support/secured.ts";
import { sized } from "../support/size.ts";
import { ERAS, balance, clientOf, rpc } from "./clients.ts";
import { Desk, Flags, Orders, Ticks, hostDesk, hostNamed } from "./desk.ts";

const t = useGateways();
const offered = { topics: [Orders, Ticks], states: [Flags] };
const says = (...texts: unknown[]) => ({ content: texts.map((text) => ({ type: "text", text })) });
const failsWith = (words: string) => ({ isError: true, ...says(expect.stringContaining(words)) });

async function replicas(options: GatewayOptions = {}): Promise<string> {
  return `${await balance(await Promise.all([t.gateway(options), t.gateway(options)]))}/mcp`;
}

describe.for(ERAS)("a client of %s, with two gateways that take turns", (era) => {
  test("calls capabilities, and hears the chunks of a stream as progress", async () => {
    await hostDesk(await t.join());
    const client = await clientOf(era, await replicas());
    await client.listTools(); // from now on it checks results against their schemas
    expect(await client.callTool({ name: "desk_add", arguments: { a: 1, b: 2 } })).toMatchObject({
      structuredContent: { sum: 3 },
    });
    expect(await client.run("desk_year", "2001-02-03T00:00:00Z")).toMatchObject(says("2001"));
    expect(await client.run("desk_maybe")).toMatchObject(says('{"n":1}'));
    expect(await client.run("desk_add")).toMatchObject(failsWith("INVALID_INPUT"));
    await expect(client.run("desk_nothing")).rejects.toMatchObject({ code: -32602 });
    const chunks: unknown[] = [];
    expect(
      await client.run("desk_spell", "abc", { onprogress: ({ message }) => chunks.push(message) }),
    ).toMatchObject(says("abc", "3"));
    expect(chunks).toEqual(["a", "b", "c"]);
    // More than a stream's credit, and than an answer buffers before it waits for its reader.
    const long = "x".repeat(sized(1_000, 5_000));
    expect(await client.run("desk_spell", long, { onprogress: () => undefined })).toMatchObject(
      says(long, String(long.length)),
    );
  });

  test("cancels a call, a stream and a task, and no other request", async () => {
    const { signals, finish } = await hostDesk(await t.join());
    const client = await clientOf(era, await replicas());
    const other = client.run("desk_work");
    await expect.poll(() => signals).toHaveLength(1);
    for (const name of ["desk_wait", "desk_drip", "desk_work"]) {
      const stop = new AbortController();
      const at = signals.length;
      client.run(name, undefined, { signal: stop.signal }).catch(() => undefined);
      await expect.poll(() => signals[at]?.aborted).toBe(false);
      stop.abort();
      await expect.poll(() => signals[at]!.reason).toMatchObject({ code: "CANCELED" });
    }
    finish();
    expect(await other).toMatchObject(says("done"));
  });

  test("answers a workflow's questions, is asked again after a wrong answer, and may decline", async () => {
    const graph = new StateGraph({ sure: z.boolean(), parts: z.array(z.int()) }, { name: "refund" })
      .addNode("ask", (_, ctx) => ({
        sure: ctx.interrupt("Pay?", z.boolean()),
        parts: ctx.interrupt("Parts?", z.array(z.int())),
      }))
      .addEdge(START, "ask")
      .addEdge("ask", END)
      .compile();
    const mesh = await t.join();
    await hostGraph(mesh, graph);
    await mesh.host(
      agent("refunds", {
        capabilities: { pay: { input: z.object({}), output: z.unknown(), durable: true } },
      }),
      { pay: graphTask(mesh, graph) },
    );
    const url = await replicas();
    const answers = [true, "many", "many", "[3, 4]"];
    const asked: string[] = [];
    const client = await clientOf(era, url, {
      person({ message }) {
        asked.push(message);
        return answers.length > 0
          ? { action: "accept", content: { answer: answers.shift()! } }
          : { action: "decline" };
      },
    });
    expect(await client.run("refunds_pay")).toMatchObject({
      structuredContent: { sure: true, parts: [3, 4] },
    });
    const again = expect.stringContaining("not taken");
    expect(asked).toEqual(["Pay?", "Parts?", again, again]);
    const declined = await client.run("refunds_pay");
    expect(declined).toMatchObject(failsWith("CANCELED"));
    expect(declined.content).toMatchObject([{ text: expect.stringMatching(/"Pay\?".*declined/) }]);
    expect(await (await clientOf(era, url)).run("refunds_pay")).toMatchObject(
      failsWith("INPUT_REQUIRED"),
    );
  });

  test("reads topics and states, and hears of changes to them and to the tools", async () => {
    const mesh = await t.join();
    const client = await clientOf(era, await replicas(offered));
    const uris = [
      "plexus://states/flags/a%20b",
      "plexus://topics/orders?shop=x",
      "plexus://topics/ticks",
    ] as const;
    expect((await client.listResources()).resources.map(({ name }) => name)).toEqual([
      "orders",
      "ticks",
      "flags",
    ]);
    expect((await client.listResourceTemplates()).resourceTemplates).toMatchObject([
      { uriTemplate: "plexus://topics/orders{?shop}" },
      { uriTemplate: "plexus://states/flags/{key}" },
    ]);
    await client.follow(...uris);
    // Twice, since a subscription may begin with a notice.
    for (const n of [1, 2]) {
      client.heard.length = 0;
      await mesh.state(Flags).set("a b", n);
      await mesh.publish(Orders, { shop: "x", n });
      await mesh.publish(Orders, { shop: "y", n });
      await mesh.publish(Ticks, n);
      await expect.poll(() => new Set(client.heard)).toEqual(new Set(uris));
    }
    await expect.poll(() => client.read(uris[0])).toBe(2);
    expect(await client.read(uris[1])).toEqual({ shop: "x", n: 2 });
    expect(await client.read("plexus://states/flags")).toEqual(["a b"]);
    for (const wrong of [
      "states/flags/none",
      "states/flags/%",
      "topics/orders?size=1",
      "topics/none",
    ])
      await expect(client.read(`plexus://${wrong}`)).rejects.toMatchObject({ code: -32602 });
    await hostNamed(mesh, "late", "hello");
    await expect.poll(() => client.heard).toContain("tools");
  });

  test("sees only what its key and its view allow", async () => {
    const mesh = await t.join();
    await hostNamed(mesh, "shop", "buy", "sell", "close");
    const { entry, headers } = testKey("ada", { agents: ["shop.buy", "shop.sell"], states: [] });
    const url = await replicas({
      ...offered,
      callers: { keys: [entry] },
      views: { small: ["shop.buy", "shop.close"] },
    });
    expect(await (await clientOf(era, url, { headers })).names()).toEqual([
      "shop_buy",
      "shop_sell",
    ]);
    const client = await clientOf(era, `${url}/small`, { headers });
    expect(await client.names()).toEqual(["shop_buy"]);
    for (const name of ["shop_sell", "shop_close"])
      await expect(client.run(name)).rejects.toThrow("not found");
    await expect(client.read("plexus://states/flags")).rejects.toThrow("not found");
    await expect(client.follow("plexus://states/flags")).rejects.toThrow("not found");
    expect(await rpc(era, url, "tools/list")).toMatchObject({ status: 401 });
    expect(await rpc(era, `${url}/large`, "tools/list", {}, headers)).toMatchObject({
      status: 404,
    });
  });
});

test.for(ERAS)(
  "a client of %s on pipes calls, subscribes, and ends the server by leaving",
  async (era) => {
    const mesh = await t.join();
    const [input, output] = [new PassThrough(), new PassThrough()];
    const serving = serveMcp(await t.join(), offered, { input, output });
    const client = await clientOf(era, new StdioServerTransport(output, input));
    await expect(client.follow("plexus://topics/none")).rejects.toThrow("not found");
    await client.follow("plexus://topics/ticks");
    await mesh.publish(Ticks, 7);
    const { finish } = await hostDesk(mesh);
    await expect.poll(() => client.heard).toEqual(["plexus://topics/ticks", "tools"]);
    expect(await client.read("plexus://topics/ticks")).toBe(7);
    expect(
      await client.run("desk_work", undefined, {
        onprogress: ({ message }) => message === "half" && finish(),
      }),
    ).toMatchObject(says("done"));
    input.end();
    await serving;
  },
);

test("a client starts plexus mcp", async () => {
  await hostNamed(await t.join(), "shop", "buy");
  const args = [
    "--conditions=plexus-source",
    main,
    "mcp",
    "--server",
    t.broker.url,
    "--mesh",
    t.name,
  ];
  const client = await clientOf(
    "2025-11-25",
    new StdioClientTransport({ command: process.execPath, args }),
  );
  expect(await client.names()).toEqual(["shop_buy"]);
  expect(await client.run("shop_buy")).toMatchObject(says("shop.buy"));
});

test("a request on a pipe may be longer than the SDK's own limit", async () => {
  await hostDesk(await t.join());
  const [input, output] = [new PassThrough(), new PassThrough()];
  const params = { name: "desk_add", arguments: { a: 1, b: 2 } };
  const line = JSON.stringify({ jsonrpc: "2.0", id: 1, method: "tools/call", params });
  for (let megabytes = 0; megabytes < 11; megabytes++) input.write(" ".repeat(1_048_576));
  input.end(`${line}\n`);
  await serveMcp(await t.join(), {}, { input, output });
  expect(JSON.parse(String(output.read()))).toMatchObject({
    result: { structuredContent: { sum: 3 } },
  });
});

test("a request is answered although the input has ended behind it", async () => {
  (await hostDesk(await t.join())).finish();
  const [input, output] = [new PassThrough(), new PassThrough()];
  input.end('{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"desk_work"}}\n');
  await serveMcp(await t.join(), {}, { input, output });
  expect(JSON.parse(String(output.read()))).toMatchObject({ result: says("done") });
});

const listing = (id: number, extra: string) =>
  `{"jsonrpc":"2.0","id":${id},"method":"tools/list","params":{"_meta":{"extra":${extra}}}}\n`;

test("a request on a pipe that is nested too deep is refused by name, and the next is answered", async () => {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const open = "[".repeat(100_000);
  input.end(listing(1, open + "]".repeat(100_000)) + listing(2, open) + listing(3, "1"));
  await serveMcp(await t.join(), {}, { input, output });
  const lines = String(output.read()).trim().split("\n");
  expect(lines.map((line): unknown => JSON.parse(line))).toMatchObject([
    { id: 1, error: { message: "The message is nested more than 100 levels deep." } },
    { id: 3, result: { tools: expect.any(Array) } },
  ]);
});

const [MODERN, LEGACY] = ERAS;
const [ada, bob] = [testKey("ada"), testKey("bob")];
const callers = { keys: [ada.entry, bob.entry] };
const opening = {
  protocolVersion: LEGACY,
  capabilities: {},
  clientInfo: { name: "test", version: "1" },
};

const urlOf = async (...options: Parameters<typeof t.gateway>) =>
  `${(await t.gateway(...options)).url}/mcp`;
const begin = async (url: string, headers = {}) => ({
  ...headers,
  ...(await rpc(LEGACY, url, "initialize", opening, headers)).session,
});
const ping = async (url: string, headers: Record<string, string>) =>
  (await rpc(LEGACY, url, "ping", {}, headers)).status;

test.for(ERAS)(
  "a plain call of %s needs no server of the SDK, and is answered as by one",
  async (era) => {
    await hostDesk(await t.join());
    const extend = vi.fn<() => void>();
    const url = await urlOf({ mcp: { extend } });
    const session = era === LEGACY ? await begin(url) : {};
    const compare = async (params: object, headers = {}) => {
      extend.mockClear();
      const lean = await rpc(era, url, "tools/call", { ...params }, { ...session, ...headers });
      const servers = extend.mock.calls.length;
      // A parameter that has no meaning sends the request through the SDK.
      expect(lean).toEqual(
        await rpc(era, url, "tools/call", { ...params, other: 1 }, { ...session, ...headers }),
      );
      return [servers, extend.mock.calls.length];
    };
    const content = [{ type: "image", mimeType: "image/png", data: "AAAA" }];
    const values = [
      undefined,
      null,
      "",
      "ü\n",
      0,
      [1],
      { a: 1 },
      { content },
      { content: [1] },
      { content, isError: true, structuredContent: [1], _meta: { a: 1 } },
    ];
    const name = "desk_maybe";
    for (const params of [
      ...values.map((input) => ({ name: "desk_echo", arguments: { input } })),
      { name: "desk_add", arguments: { a: 1, b: 2 } },
      { name: "desk_add" },
      { name, _meta: { progressToken: 1, "vendor/id": "x" } },
    ])
      expect(await compare(params)).toEqual([0, 1]);

    for (const wrong of [null, [], "x", 1.5]) {
      await compare({ name, arguments: wrong });
      await compare({ name, _meta: { progressToken: wrong } });
      for (const key of ["protocolVersion", "clientInfo", "clientCapabilities", "logLevel"])
        await compare({ name, _meta: { [`io.modelcontextprotocol/${key}`]: wrong } });
    }
    for (const header of [
      "mcp-name",
      "mcp-method",
      "mcp-protocol-version",
      "mcp-session-id",
      "accept",
    ])
      await compare({ name }, { [header]: "other" });
  },
);

test("names are safe, distinct, and stay when other agents join", async () => {
  const mesh = await t.join();
  await hostNamed(mesh, "a", "b_c", "b-c", "get-sum", "x".repeat(62), "x".repeat(63), "own");
  const client = await clientOf(
    MODERN,
    await urlOf({ mcp: { tools: { "a.own": { name: "z_mine" } } } }),
  );
  const before = await client.names();
  expect(before).toEqual(expect.arrayContaining(["a_b_c", "a_get_sum", "z_mine"]));
  await Promise.all([
    hostNamed(mesh, "a_b", "c"),
    hostNamed(mesh, "a-b", "c"),
    hostNamed(mesh, "z", "mine", "other"),
  ]);
  await expect.poll(() => client.names()).toHaveLength(9);
  expect((await client.names()).slice(0, 6)).toEqual(before);
  for (const { name, title } of (await client.listTools()).tools) {
    expect(name).toMatch(/^\w{1,48}$/);
    expect(await client.run(name)).toMatchObject({ structuredContent: title });
  }
});

test("a task is its caller's only, is one for a key, and outlives gateway and agent", async () => {
  const mesh = await t.join();
  const { hosted } = await hostDesk(mesh);
  const [first, url] = [await t.gateway({ callers }), await urlOf({ callers })];
  await hosted[Symbol.asyncDispose]();
  await expect
    .poll(() => rpc(MODERN, url, "tools/list", {}, ada.headers))
    .toMatchObject({ result: { tools: [] } });
  const call = { name: "desk_work", _meta: { "plexus/idempotencyKey": "once" } };
  const { taskId } = (await rpc(MODERN, `${first.url}/mcp`, "tools/call", call, ada.headers))
    .result!;
  await first.close();
  expect(await rpc(MODERN, url, "tools/call", call, ada.headers)).toMatchObject({
    result: { taskId },
  });
  const unknown = { error: { code: -32602 } };
  for (const method of ["tasks/get", "tasks/update", "tasks/cancel"])
    expect(
      await rpc(MODERN, url, method, { taskId, inputResponses: {} }, bob.headers),
    ).toMatchObject(unknown);
  expect(
    await rpc(MODERN, url, "tools/call", { name: "desk_work", requestState: taskId }, bob.headers),
  ).toMatchObject(unknown);
  (await hostDesk(mesh)).finish();
  await expect
    .poll(() => rpc(MODERN, url, "tasks/get", { taskId }, ada.headers))
    .toMatchObject({ result: { status: "completed", result: { structuredContent: "done" } } });
});

test("a session and its wait for a task go on at another gateway", async () => {
  const { signals, finish } = await hostDesk(await t.join());
  const [first, second] = [await t.gateway(), await t.gateway()];
  const gateways = [first];
  const client = await clientOf(LEGACY, `${await balance(gateways)}/mcp`);
  const begun = Promise.withResolvers<string>();
  const result = client.run("desk_work", undefined, { onresumptiontoken: begun.resolve });
  await begun.promise;
  gateways[0] = second;
  await first.close();
  finish();
  expect(await result).toMatchObject({ content: [{ text: "done" }] });
  expect(signals).toHaveLength(1);
});

test("a task that takes longer than a call may goes on", async () => {
  const { signals } = await hostDesk(await t.join());
  const client = await clientOf(MODERN, await urlOf({ limits: { call: "2s" } }));
  expect(await client.run("desk_work")).toMatchObject({
    isError: true,
    _meta: { "plexus/error": { code: "TIMEOUT" } },
  });
  await expect.poll(() => signals[0]?.aborted).toBe(false);
});

test("sessions belong to their caller and view, are bounded, and end at all gateways", async () => {
  const options = { callers, views: { all: ["*"] }, mcp: { sessions: { perCaller: 2 } } };
  const [one, two] = [await urlOf(options), await urlOf(options)];
  const [his, oldest] = [await begin(one, bob.headers), await begin(one, ada.headers)];
  expect(await ping(two, oldest)).toBe(200);
  for (const url of [one, two]) expect(await ping(url, { ...oldest, ...bob.headers })).toBe(404);
  expect(await ping(`${two}/all`, oldest)).toBe(404);
  const [second, third] = [await begin(one, ada.headers), await begin(one, ada.headers)];
  await expect
    .poll(() => Promise.all([oldest, second, third, his].map((headers) => ping(two, headers))))
    .toEqual([404, 200, 200, 200]);
  const earlier = await fetch(one, { headers: third });
  const later = await fetch(two, { headers: third });
  expect([earlier.status, await earlier.text()]).toEqual([200, ":\n\n"]);
  await fetch(one, { method: "DELETE", headers: third });
  expect([later.status, await later.text()]).toEqual([200, ":\n\n"]);
  expect(await ping(two, third)).toBe(404);
});

test("an idle session ends", async () => {
  const url = await urlOf({ mcp: { sessions: { idle: "100ms" } } });
  const session = await begin(url);
  expect(session["mcp-session-id"]).toBeTypeOf("string");
  await sleep(150);
  expect(await ping(url, session)).toBe(404);
});

test("each request counts once against the rate, and a stream that ends frees its place", async () => {
  await hostDesk(await t.join());
  const { entry, headers } = testKey("eve", { rate: { requests: 3, per: "1h" } });
  const url = await urlOf({ callers: { keys: [entry, ada.entry] }, limits: { open: 1 } });
  const call = (name: string) =>
    rpc(MODERN, url, "tools/call", { name, arguments: { input: "a" } }, headers);
  for (const name of ["desk_echo", "desk_spell"])
    expect((await call(name)).result).not.toHaveProperty("isError");
  expect([await ping(url, headers), await ping(url, headers)]).toEqual([200, 429]);
  expect(await call("desk_echo")).toMatchObject({
    result: { _meta: { "plexus/error": { code: "RATE_LIMITED" } } },
  });
  const stream = await fetch(url, { headers: await begin(url, ada.headers) });
  expect(await ping(url, ada.headers)).toBe(429);
  await stream.body!.cancel();
  await expect.poll(() => ping(url, ada.headers)).toBe(200);
});

test("odd requests and options are refused in words", async () => {
  const url = await urlOf();
  const post = async (body: string, type = "application/json") => {
    const response = await fetch(url, { method: "POST", body, headers: { "content-type": type } });
    return [response.status, ((await response.json()) as { error: { code: number } }).error.code];
  };
  for (const body of ["", "{"]) expect(await post(body)).toEqual([400, -32700]);
  for (const body of ["null", "[]", "{}", '{"jsonrpc":"2.0","id":{},"method":"ping"}'])
    expect(await post(body)).toEqual([400, -32600]);
  expect(await post("{}", "text/plain")).toEqual([415, -32600]);
  expect((await fetch(url)).status).toBe(405);
  expect(
    (await fetch(url, { headers: { ...(await begin(url)), "last-event-id": "7" } })).status,
  ).toBe(400);
  expect(await rpc(LEGACY, url, "initialize")).toMatchObject({
    error: {},
    session: { "mcp-session-id": null },
  });
  expect(
    await rpc(LEGACY, url, "initialize", {
      ...opening,
      clientInfo: { name: "x".repeat(5_000), version: "1" },
    }),
  ).toMatchObject({ status: 413 });
  const resourceSubscriptions = Array.from({ length: 101 }, (_, n) => `note://${n}`);
  expect(
    await rpc(MODERN, url, "subscriptions/listen", { notifications: { resourceSubscriptions } }),
  ).toMatchObject({ status: 400 });
  expect(await ping(await urlOf({ mcp: false }), {})).toBe(404);
  expect(() => checkGatewayOptions({ mcp: { tools: { "a.b": { name: "a.b" } } } })).toThrow(
    "gateway.mcp.tools.a.b.name: expected a letter",
  );
});

test.for(ERAS)("a call of %s may have arguments and a result of megabytes", async (era) => {
  await hostDesk(await t.join());
  const url = await urlOf({ callers });
  const headers = era === LEGACY ? await begin(url, ada.headers) : ada.headers;
  const input = "0123456789".repeat(500_000); // more than the SDK reads by itself
  // A parameter that has no meaning sends the request through the SDK.
  const params = { name: "desk_echo", arguments: { input }, other: 1 };
  const { result } = await rpc(era, url, "tools/call", params, headers);
  expect(JSON.stringify(result).includes(input)).toBe(true);
});

test("gateways share sessions, cancellations and changes with only the rights of their role", async () => {
  const options: GatewayOptions = {
    port: 0,
    mcp: {
      extend(server, caller) {
        server.registerTool("touch", {}, () =>
          caller.changed("tools").then(() => ({ content: [] })),
        );
      },
    },
  };
  await using secured = await startSecured([
    role("desk", { hosts: [Desk] }),
    gatewayRole("gateway", { calls: [Desk], submits: [Desk] }, options),
  ]);
  const { signals } = await hostDesk(await secured.join("desk", "desk"));
  await using one = await startGateway(await secured.join("one", "gateway"), options);
  await using two = await startGateway(await secured.join("two", "gateway"), options);
  const client = await clientOf("2025-11-25", `${await balance([one, two])}/mcp`);
  const stop = new AbortController();
  client.run("desk_work", undefined, { signal: stop.signal }).catch(() => undefined);
  await expect.poll(() => signals).toHaveLength(1);
  stop.abort();
  await expect.poll(() => signals[0]!.aborted).toBe(true);
  await client.run("touch");
  await expect.poll(() => client.heard).toContain("tools");
});
