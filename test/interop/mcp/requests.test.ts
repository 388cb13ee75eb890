import { setTimeout as sleep } from "node:timers/promises";
import { checkGatewayOptions } from "@plexus/gateway";
import { expect, test, vi } from "vitest";
import { testKey, useGateways } from "../../support/gateway.ts";
import { ERAS, balance, clientOf, rpc } from "./clients.ts";
import { hostDesk, hostNamed } from "./desk.ts";

const t = useGateways();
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
