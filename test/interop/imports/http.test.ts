import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { agent, role } from "@plexus/core";
import { gatewayRole, importedAgent, loginLink, startGateway } from "@plexus/gateway";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { limitFetch } from "../../support/fetch-limits.ts";
import { testKey, useGateways } from "../../support/gateway.ts";
import { meshName, silent, upTo } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { warningLog } from "./log.ts";

type Reply = [status: number, body?: object, headers?: Record<string, string>];

const t = useGateways();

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
  const [bare, imported] = await Promise.allSettled([
    fetch(url, { method: "POST", body: '{"method":"tools/call"}' }),
    mesh.agents.invoke("slow", "work", {}),
  ]);
  expect([bare.status, imported.status]).toEqual(["rejected", "fulfilled"]);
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
  await expect.poll(() => warnings.filter(({ login }) => login)).toHaveLength(2);
  const desk = await secured.join("desk", "desk");
  await expect(loginLink(desk, "far")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  const admin = ["--server", secured.url, "--creds", secured.authority.fileOf("admin")];
  const printed = await plexus(["gateway", "login", "far", "--mesh", first.mesh, ...admin]);
  const link = printed.stdout.trim();
  expect(JSON.stringify(warnings)).not.toContain(new URL(link).searchParams.get("state"));
  const back = (await fetch(link, { redirect: "manual" })).headers
    .get("location")!
    .replace(options.url, second.address);
  const statuses = [];
  for (const address of [`${back}x`, back, back]) statuses.push((await fetch(address)).status);
  expect(statuses).toEqual([400, 200, 400]);
  expect(await loginLink(first, "far")).toBeUndefined();

  await desk.agents.waitFor("far", { instances: 2 });
  state.access = "expired";
  await Promise.all(upTo(20).map(() => desk.agents.invoke("far", "work", {})));
  expect(state.grants).toEqual(["authorization_code", "refresh_token"]);
  const bucket = first.bucket("gateway");
  const stored = await bucket.get((await bucket.keys()).find((key) => key.includes("login"))!);
  expect(Buffer.from(stored!.value as Uint8Array).includes(state.refresh)).toBe(false);
});
