import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { gunzipSync } from "node:zlib";
import { agent, only, role } from "@plexus/core";
import {
  checkGatewayOptions,
  gatewayRole,
  importedAgent,
  startGateway,
  type GatewayOptions,
} from "@plexus/gateway";
import { agentTools } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { isAlive, plexus, startPlexus } from "../support/cli.ts";
import { limitFetch } from "../support/fetch-limits.ts";
import { testKey, useGateways } from "../support/gateway.ts";
import { meshName, silent, upTo } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";
import { startSecured } from "../support/secured.ts";
import { warningLog } from "./log.ts";

type Server = NonNullable<NonNullable<GatewayOptions["import"]>["mcp"]>[string];
interface Output {
  content: { text: string; resource: { blob: string } }[];
  structuredContent: { pids: number[]; canceled: number };
}

const t = useGateways();
const models = useModels();
const node = (file: string, ...args: string[]) => ({
  command: process.execPath,
  args: [join(import.meta.dirname, file), ...args],
});
const unruly = (...args: string[]) => node("unruly-server.ts", ...args);
const callOn = (mesh: Mesh) => (tool: string, input?: unknown) =>
  mesh.agents.invoke("outside", tool, input, { timeout: "30s" }) as Promise<Output>;
const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => "ok",
    (error: { code: string }) => error.code,
  );
const toolsOf = async (mesh: Mesh) =>
  (await agentTools(mesh, "outside")).map(({ name }) => name.slice("outside_".length));

async function imported(outside: Server) {
  const { log, warnings } = warningLog();
  const gateway = await t.gateway({ import: { mcp: { outside } } }, { log });
  const mesh = await t.join();
  await mesh.agents.waitFor("outside");
  return { gateway, mesh, warnings, call: callOn(mesh) };
}

test("every tool of server-everything answers, also to a model, and sees no secret of the gateway", async () => {
  vi.stubEnv("PLEXUS_PASSWORD", "of the gateway");
  onTestFinished(() => void vi.unstubAllEnvs());
  const { mesh, call, gateway } = await imported({
    ...node("../../node_modules/@modelcontextprotocol/server-everything/dist/index.js"),
    env: { GIVEN: "$HOME; yes" },
    answer: () => ({ name: "Ada" }),
  });
  const inputs: Record<string, object> = {
    echo: { message: "hello" },
    "get-annotated-message": { messageType: "success" },
    "get-env": {},
    "get-resource-links": {},
    "get-resource-reference": {},
    "get-structured-content": { location: "Chicago" },
    "get-sum": { a: 1, b: 2 },
    "get-tiny-image": {},
    "gzip-file-as-resource": { data: "data:text/plain,packed", outputType: "resource" },
    "simulate-research-query": { topic: "meshes" },
    "toggle-simulated-logging": {},
    "toggle-subscriber-updates": {},
    "trigger-elicitation-request": {},
    "trigger-long-running-operation": { duration: 0.1, steps: 2 },
  };
  await expect.poll(async () => (await toolsOf(mesh)).toSorted()).toEqual(Object.keys(inputs));
  await expect.poll(() => mesh.agents.list("outside")).toHaveLength(1);
  const outputs = new Map(
    await Promise.all(
      Object.entries(inputs).map(async ([name, input]) => [name, await call(name, input)] as const),
    ),
  );
  const first = (name: string) => outputs.get(name)!.content[0]!;
  expect(first("simulate-research-query").text).toContain("meshes");
  expect(JSON.stringify(outputs.get("trigger-elicitation-request"))).toContain("Ada");
  expect(outputs.get("get-structured-content")!.structuredContent).toHaveProperty("humidity");
  expect(
    String(gunzipSync(Buffer.from(first("gzip-file-as-resource").resource.blob, "base64"))),
  ).toBe("packed");
  expect(JSON.parse(first("get-env").text)).toMatchObject({ GIVEN: "$HOME; yes" });
  expect(first("get-env").text).not.toContain("PLEXUS_");
  for (const wrong of ["text", { a: 1 }, { a: 1, b: "two" }])
    expect(await codeOf(call("get-sum", wrong))).toBe("INVALID_INPUT");
  expect(await (await gateway.post("/agents/outside/echo", { message: "on" })).text()).toContain(
    "Echo: on",
  );

  const model = await models.server();
  const llm = await models.open({ groups: { desk: { deployments: [deployment(model)] } } });
  model.always(({ messages }) =>
    messages.at(-1)!.role === "tool"
      ? { kind: "reply", text: messages.at(-1)!.text }
      : { kind: "reply", toolCalls: [{ name: "outside_get-sum", input: { a: 40, b: 2 } }] },
  );
  const tools = await agentTools(mesh, "outside");
  expect((await llm.run("desk", { prompt: "Add", tools })).text).toContain("is 42");
  const guarded = await agentTools(mesh, "outside", { only: ["get-sum"], approve: ["get-sum"] });
  expect(guarded).toMatchObject([{ approve: true, schema: { required: ["a", "b"] } }]);
  await expect(agentTools(mesh, "outside", { approve: ["get-sun"] })).rejects.toThrow(
    /Did you mean.*get-sum/,
  );
});

test("a program of the new era is spoken to in it", async () => {
  const { call } = await imported(node("modern-server.ts"));
  expect((await call("era")).content[0]!.text).toBe("modern");
});

test("a server that dies is started again, and the next call waits for it", async () => {
  const { call } = await imported(unruly("strict"));
  const before = (await call("pids")).structuredContent.pids;
  expect(await codeOf(call("die"))).toBe("AGENT_LOST");
  expect((await call("pids")).structuredContent.pids).not.toEqual(before);
});

test("the agent follows the server's list, as far as the option tools allows", async () => {
  const { call, mesh, warnings } = await imported({
    ...unruly(),
    tools: ["grow", "grown", "files.read/all"],
  });
  const [, renamed] = await toolsOf(mesh);
  expect(renamed).toMatch(/^files_read_all_\w{6}$/);
  expect((await call(renamed!)).content[0]!.text).toContain("files.read/all");
  expect(await codeOf(call("die"))).toBe("NO_CAPABILITY");
  expect(warnings[0]!.text).toContain('no tool "grown"');
  await call("grow");
  await expect.poll(() => codeOf(call("grown"))).toBe("ok");
});

test("silence opens the breaker for a while, and a tool's own errors do not", async () => {
  const { call } = await imported({
    ...unruly(),
    timeout: "3s",
    breaker: { failures: 2, pause: "3s" },
  });
  for (const _ of upTo(4)) {
    const error = (await call("refuse").catch((one: unknown) => one)) as Error;
    expect(error).toMatchObject({ code: "AGENT_FAILED" });
    expect(error.message).toContain("refuse [2J");
  }
  expect(await Promise.all(upTo(2).map(() => codeOf(call("hang"))))).toEqual([
    "TIMEOUT",
    "TIMEOUT",
  ]);
  expect(await codeOf(call("pids"))).toBe("BREAKER_OPEN");
  await expect.poll(async () => (await call("canceled")).structuredContent.canceled).toBe(2);
});

test("two gateways are two instances with one budget", async () => {
  const server = { ...unruly(), budget: { calls: 30, per: "1h" } } as const;
  const [{ mesh, call }] = await Promise.all([imported(server), imported(server)]);
  await mesh.agents.waitFor("outside", { instances: 2 });
  const pids = new Set<number>();
  const one = async () => pids.add((await call("pids")).structuredContent.pids[0]!);
  const codes = await Promise.all(upTo(40).map(() => codeOf(one())));
  expect(codes.toSorted()).toEqual(upTo(40).map((n) => (n < 10 ? "BUDGET_EXCEEDED" : "ok")));
  expect(pids.size).toBe(2);
});

test("the gateway runs without servers that do not start, and its log says why", async () => {
  const { log, warnings } = warningLog();
  const mcp = {
    absent: { command: "./no-such-program" },
    talkative: {
      command: "sh",
      args: ["-c", 'echo "bad key $KEY" >&2'],
      env: { KEY: "open sesame" },
    },
    mute: { command: "sleep", args: ["100"], startTimeout: 200 },
  };
  const { mesh } = await t.gateway({ import: { mcp } }, { log });
  const reason = (name: string) => () => warnings.find((one) => one.text.startsWith(name))?.reason;
  await expect.poll(reason("absent")).toMatch(/not found|No such file/);
  await expect.poll(reason("talkative")).toContain("bad key [hidden]");
  await expect.poll(reason("mute")).toContain("No answer in 200 ms");
  expect(mesh.agents.list()).toEqual([]);
});

test("plexus call reaches a server of the mesh file, which ends with its helper when the gateway is killed", async () => {
  const folder = mkdtempSync(join(tmpdir(), "plexus-import-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "mesh.mjs");
  const declared = { agents: {}, gateway: { import: { mcp: { outside: unruly("stubborn") } } } };
  writeFileSync(file, `export default ${JSON.stringify(declared)};`);
  const env = { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name };
  await using gateway = startPlexus(["gateway", file, "--port", "0"], env);
  await (await t.join()).agents.waitFor("outside");
  const { stdout, stderr } = await plexus(["call", "outside", "pids", "{}", "--json"], { env });
  expect(stderr).toBe("");
  const { pids } = (JSON.parse(stdout) as Output).structuredContent;
  expect(pids.map(isAlive)).toEqual([true, true]);
  process.kill(gateway.pid, "SIGKILL");
  await expect.poll(() => pids.map(isAlive)).toEqual([false, false]);
});

test("with roles, the gateway hosts what it imports, and a caller has only its tools", async () => {
  const options = {
    port: 0,
    import: { mcp: { outside: { ...unruly(), budget: { calls: 9, per: "1h" as const } } } },
  };
  const Desk = role("desk", { calls: [only(importedAgent("outside", ["pids"]), "pids")] });
  await using secured = await startSecured([gatewayRole("gateway", {}, options), Desk], {
    log: silent,
  });
  await using gateway = await startGateway(await secured.join("gateway", "gateway"), options);
  const desk = await secured.join("desk", "desk");
  expect(await toolsOf(desk)).toContain("pids");
  const { pids } = (await callOn(desk)("pids")).structuredContent;
  expect(await codeOf(callOn(desk)("die"))).toBe("UNAUTHORIZED");
  expect((await fetch(`${gateway.url}/agents/outside/pids`, { method: "POST" })).status).toBe(404);
  await gateway.close();
  expect(pids.map(isAlive)).toEqual([false]);
});

test.each<[object, string]>([
  [{}, "either command or url"],
  [{ command: "a", comand: "b" }, "comand"],
  [{ command: "a", headers: {} }, "need url"],
  [{ url: "https://ada:secret@example.com" }, "into headers"],
  [{ url: "http://example.com", oauth: { login: true } }, "https"],
  [{ url: "https://example.com", oauth: { clientId: "a", clientSecret: "b" } }, "issuer"],
])("the options %j are refused", (outside, why) => {
  expect(() => checkGatewayOptions({ import: { mcp: { outside } } })).toThrow(why);
});

type Reply = [status: number, body?: object, headers?: Record<string, string>];

/** An MCP server of 2025 with sessions, which is its own authorization server. A refresh token is good once. */
async function provider({ open = false } = {}) {
  const state = {
    access: "none",
    refresh: "",
    session: "first",
    down: false,
    moved: "",
    callMs: 0,
    grants: [] as string[],
    requests: 0,
    lists: 0,
  };
  const token = (form: URLSearchParams): Reply => {
    state.grants.push(form.get("grant_type")!);
    if ((form.get("refresh_token") ?? state.refresh) !== state.refresh)
      return [400, { error: "invalid_grant" }];
    Object.assign(state, { access: randomUUID(), refresh: randomUUID() });
    return [
      200,
      { token_type: "Bearer", access_token: state.access, refresh_token: state.refresh },
    ];
  };
  const mcp = (body: string, session: unknown): Reply => {
    if (body === "") return [405];
    const { id, method } = JSON.parse(body) as { id?: number; method: string };
    if (method !== "initialize" && session !== state.session) return [session ? 404 : 400];
    if (method === "tools/list") state.lists++;
    const result = {
      initialize: {
        protocolVersion: "2025-11-25",
        capabilities: { tools: {} },
        serverInfo: { name: "provider", version: "1.0.0" },
      },
      "tools/list": { tools: [{ name: "work", inputSchema: { type: "object" } }] },
      "tools/call": { content: [{ type: "text", text: session }] },
    }[method];
    return result
      ? [200, { jsonrpc: "2.0", id, result }, { "mcp-session-id": state.session }]
      : [202];
  };
  const serve = async (request: IncomingMessage, response: ServerResponse) => {
    state.requests++;
    const body = await text(request);
    if (body.includes('"tools/call"')) await sleep(state.callMs);
    const { pathname, searchParams: query } = new URL(request.url!, origin);
    const routes: Record<string, () => Reply> = {
      "/.well-known/oauth-protected-resource/mcp": () => [
        200,
        { resource: `${origin}/mcp`, authorization_servers: [origin] },
      ],
      "/.well-known/oauth-authorization-server": () => [
        200,
        {
          issuer: origin,
          authorization_endpoint: `${origin}/authorize`,
          token_endpoint: `${origin}/token`,
          response_types_supported: ["code"],
          code_challenge_methods_supported: ["S256"],
        },
      ],
      "/authorize": () => [
        302,
        {},
        { location: `${query.get("redirect_uri")}?code=c&state=${query.get("state")}` },
      ],
      "/token": () => token(new URLSearchParams(body)),
      "/mcp": () => {
        if (state.moved) return [307, {}, { location: state.moved }];
        if (state.down) return [503];
        if (!open && request.headers.authorization !== `Bearer ${state.access}`) return [401];
        return mcp(body, request.headers["mcp-session-id"]);
      },
    };
    const [status, json, headers] = routes[pathname]?.() ?? [404];
    response
      .writeHead(status, { "content-type": "application/json", ...headers })
      .end(JSON.stringify(json));
  };
  const server = createServer((request, response) => void serve(request, response)).listen(
    0,
    "127.0.0.1",
  );
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const origin: string = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { state, origin, url: `${origin}/mcp` };
}

test.each(["auto", "legacy"] as const)(
  "another mesh is imported with a key, tasks included (era: %s)",
  async (era) => {
    const far = { mesh: meshName() };
    const number = z.object({ n: z.number() });
    const Maths = agent("maths", {
      capabilities: { double: { input: number, output: number, durable: true } },
    });
    await (await t.join(far)).host(Maths, { double: ({ n }) => ({ n: 2 * n }) });
    const { entry, headers } = testKey("near");
    const url = `${(await t.gateway({ callers: { keys: [entry] } }, far)).url}/mcp`;
    const { log, warnings } = warningLog();
    const { mesh } = await t.gateway(
      { import: { mcp: { far: { url, headers, era }, keyless: { url, era } } } },
      { log },
    );
    await mesh.agents.waitFor("far");
    expect(await mesh.agents.invoke("far", "maths_double", { n: 21 })).toMatchObject({
      structuredContent: { n: 42 },
    });
    await expect.poll(() => warnings[0]?.reason).toContain("HTTP 401");
  },
);

test("a call may take as long as the import's timeout says, whatever the limits of fetch", async () => {
  const { state, url } = await provider({ open: true });
  const { mesh } = await t.gateway({ import: { mcp: { slow: { url, timeout: "10m" } } } });
  await mesh.agents.waitFor("slow");
  limitFetch(300);
  state.callMs = 2_500;
  const [bare, through] = await Promise.allSettled([
    fetch(url, { method: "POST", body: '{"method":"tools/call"}' }),
    mesh.agents.invoke("slow", "work", {}),
  ]);
  expect([bare.status, through.status]).toEqual(["rejected", "fulfilled"]);
});

test("callers do not notice that a session has ended; a server that is down leaves the mesh and returns", async () => {
  const { state, url } = await provider({ open: true });
  const { mesh } = await t.gateway({
    import: { mcp: { far: { url, breaker: { failures: 1, pause: "50ms" } } } },
  });
  await mesh.agents.waitFor("far");
  const work = () => mesh.agents.invoke("far", "work", {});
  state.session = "second";
  for (const output of await Promise.all(upTo(5).map(work)))
    expect(output).toMatchObject({ content: [{ text: "second" }] });
  const before = state.lists;
  await work();
  expect(state.lists, "the list of tools is cached").toBe(before);
  state.down = true;
  await expect(work()).rejects.toMatchObject({ code: "AGENT_LOST" });
  await expect.poll(() => mesh.agents.list("far")).toEqual([]);
  state.down = false;
  await expect.poll(work).toHaveProperty("content");
});

test("headers follow no redirect to another origin, and a secret goes to no other issuer", async () => {
  const [moved, lying, other] = await Promise.all([provider(), provider(), provider()]);
  moved.state.moved = other.url;
  const { log, warnings } = warningLog();
  const mcp = {
    moved: { url: moved.url, headers: { "x-api-key": "secret" } },
    lying: { url: lying.url, oauth: { issuer: other.origin, clientId: "a", clientSecret: "b" } },
  };
  await t.gateway({ import: { mcp } }, { log });
  await expect.poll(() => JSON.stringify(warnings)).toContain("names the issuer");
  await expect.poll(() => JSON.stringify(warnings)).toContain("moved is not available");
  expect([other.state.requests, lying.state.grants]).toEqual([0, []]);
});

test("one login serves all gateways of a role, and only one of them refreshes it", async () => {
  const { state, url } = await provider();
  const options = {
    port: 0,
    url: "http://localhost:4280", // only a name: the test is the balancer
    import: { mcp: { far: { url, oauth: { login: true, clientId: "plexus" } } } },
  };
  const roles = [
    gatewayRole("gateway", {}, options),
    role("desk", { calls: [importedAgent("far")] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const { log, warnings } = warningLog();
  const first = await secured.join("one", "gateway", { log });
  await using _ = await startGateway(first, options);
  await using second = await startGateway(await secured.join("two", "gateway", { log }), options);
  const links = () => warnings.flatMap(({ link }) => link ?? []);
  await expect.poll(links).toHaveLength(2);
  expect(links()[1]).toBe(links()[0]);
  const back = (await fetch(links()[0]!, { redirect: "manual" })).headers
    .get("location")!
    .replace(options.url, second.address);
  const statuses = [];
  for (const address of [`${back}x`, back, back]) statuses.push((await fetch(address)).status);
  expect(statuses).toEqual([400, 200, 400]);

  const desk = await secured.join("desk", "desk");
  await desk.agents.waitFor("far", { instances: 2 });
  state.access = "expired";
  await Promise.all(upTo(20).map(() => desk.agents.invoke("far", "work", {})));
  expect(state.grants).toEqual(["authorization_code", "refresh_token"]);
  const bucket = first.bucket("gateway");
  const stored = await bucket.get((await bucket.keys()).find((key) => key.includes("login"))!);
  expect(Buffer.from(stored!.value as Uint8Array).includes(state.refresh)).toBe(false);
});
