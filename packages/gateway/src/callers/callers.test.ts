import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import { request } from "node:https";
import type { AddressInfo } from "node:net";
import { agent, topic } from "@plexus/core";
import { SignJWT, UnsecuredJWT, exportJWK, generateKeyPair } from "jose";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { createAuthority, type CertificateFiles } from "../../../../test/support/certificates.ts";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";
import { silent } from "../../../../test/support/mesh.ts";
import { statusOf } from "../base/errors.ts";
import { rights } from "../base/settings.ts";
import type { GatewayOptions } from "../options.ts";
import { Issuer } from "./issuer.ts";

const t = useGateways();
const PATH = "/agents/desk/read";
const any = { input: z.unknown(), output: z.number() };
const Desk = agent("desk", { capabilities: { read: any, write: any } });
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

async function open(options: GatewayOptions) {
  await (await t.join()).host(Desk, { read: () => 1, write: () => 1 });
  const gateway = await t.gateway(options);
  const status = async (token: string, capability = "read") =>
    (await gateway.post(`/agents/desk/${capability}`, 1, bearer(token))).status;
  return { ...gateway, status };
}

async function startIssuer() {
  const { publicKey, privateKey } = await generateKeyPair("ES256");
  const keys = [await exportJWK(publicKey)];
  const asked: unknown[] = [];
  const state = { is: "up" as "up" | "down" | "hung" };
  const server = createServer(({ url = "" }, response) => {
    asked.push(url);
    if (state.is === "hung") return;
    const body = {
      "/.well-known/oauth-authorization-server": { issuer, jwks_uri: `${issuer}/keys` },
      "/keys": { keys },
    }[url];
    response.writeHead(state.is === "down" ? 503 : body ? 200 : 404).end(JSON.stringify(body));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const usual = { iss: issuer, sub: "ada", exp: Date.now() / 1_000 + 600 };
  const sign = (claims: object, key = privateKey) =>
    new SignJWT({ ...usual, ...claims }).setProtectedHeader({ alg: "ES256" }).sign(key);
  return Object.assign(server, { issuer, usual, sign, asked, state, keys });
}

test("a key admits to its agents until it expires, and its hash to nothing", async () => {
  const [ci, old] = [
    testKey("ci", { agents: ["desk.read"] }),
    testKey("old", { expires: "2020-01-01" }),
  ];
  const { status, post } = await open({ callers: { keys: [ci.entry, old.entry] } });
  expect(
    await Promise.all([
      status(ci.key),
      status(ci.key, "write"),
      status(old.key),
      status(ci.entry.hash),
      status(""),
    ]),
  ).toEqual([200, 404, 401, 401, 401]);
  expect((await post(PATH, 1, { "x-api-key": ci.key })).status).toBe(200);
  expect((await post(PATH, 1)).headers.get("www-authenticate")).toBe('Bearer realm="plexus"');
});

test("a session token admits to its scopes, and revoking it ends its stream", async () => {
  const { status, mesh, url } = await open({
    callers: { tokens: { agents: ["*"], topics: ["*"] } },
    topics: [topic("news", { schema: z.string() })],
    limits: { recheck: "20ms" },
  });
  const { id, token, refreshToken } = await mesh.tokens.issue({
    subject: "ada",
    scopes: ["call:desk.read", "topic:news"],
  });
  const stream = await fetch(`${url}/topics/news/events`, {
    headers: { ...bearer(token), accept: "text/event-stream" },
  });
  expect([
    stream.status,
    await status(token),
    await status(token, "write"),
    await status(refreshToken),
  ]).toEqual([200, 200, 404, 401]);
  await mesh.tokens.revoke(id);
  expect(await status(token)).toBe(401);
  await expect(stream.text()).rejects.toThrow("terminated");
});

test("a client finds the issuer, whose JWTs must have signature, time, audience, scopes and tenant", async () => {
  await using provider = await startIssuer();
  const { issuer, sign, usual } = provider;
  const { status, post, url } = await open({
    callers: {
      issuers: [{ issuer, agents: ["*"], scopes: ["mesh"], scoped: true, tenantClaim: "org" }],
    },
  });
  const challenge = (await post(PATH, 1)).headers.get("www-authenticate")!;
  const metadata = await fetch(/resource_metadata="(.*?)"/.exec(challenge)![1]!);
  expect(await metadata.json()).toMatchObject({
    resource: url + PATH,
    authorization_servers: [issuer],
    scopes_supported: ["mesh"],
  });
  expect(await (await fetch(`${url}/.well-known/oauth-protected-resource`)).json()).toMatchObject({
    resource: url,
  });

  const good = { aud: url, scope: "mesh call:desk.*", org: "acme" };
  const cases: [object, number][] = [
    [{}, 200],
    [{ aud: ["other", `${url}/agents`] }, 200],
    [{ aud: `${url}/mcp` }, 401],
    [{ aud: `${url}/agents/de` }, 401],
    [{ aud: "http:/" }, 401],
    [{ exp: 1 }, 401],
    [{ exp: undefined }, 401],
    [{ sub: undefined }, 401],
    [{ iss: `${issuer}/other` }, 401],
    [{ org: "a.>" }, 401],
    ...["default", "", null, undefined, 0, ["acme"]].map((org): [object, number] => [{ org }, 401]),
    [{ scope: "call:*" }, 403],
    [{ scope: "mesh call:desk.write" }, 404],
  ];
  for (const [claims, wanted] of cases)
    expect([claims, await status(await sign({ ...good, ...claims }))]).toEqual([claims, wanted]);
  expect(await status(await sign(good, (await generateKeyPair("ES256")).privateKey))).toBe(401);
  expect(await status(new UnsecuredJWT({ ...usual, ...good }).encode())).toBe(401);
  expect(provider.asked.filter((path) => path === "/keys")).toHaveLength(1);
});

test("a JWT may publish where both its issuer's entry and its scopes allow it", async () => {
  await using provider = await startIssuer();
  const { issuer, sign } = provider;
  const { post, url } = await t.gateway({
    publishes: ["bars", "fills"].map((name) => topic(name, { schema: z.number() })),
    callers: { issuers: [{ issuer, agents: [], publishes: ["bars"], scoped: true }] },
  });
  const status = async (name: string, scope: string) =>
    (await post(`/topics/${name}/events`, 1, bearer(await sign({ aud: url, scope })))).status;
  expect(await status("bars", "publish:bars")).toBe(202);
  expect(await status("bars", "topic:bars")).toBe(404);
  expect(await status("fills", "publish:fills")).toBe(404);
});

test("without its issuer's keys a JWT gets 503, and the issuer is not asked each time", async () => {
  await using provider = await startIssuer();
  const { issuer, sign, asked } = provider;
  const { status, url } = await open({
    callers: { issuers: [{ issuer, jwks: `${issuer}/gone`, agents: ["*"] }] },
  });
  const token = await sign({ aud: url });
  expect([await status(token), await status(token), asked]).toEqual([503, 503, ["/gone"]]);
});

test("known keys outlast an outage of their issuer for a bounded time, and end when it withdraws them", async () => {
  await using provider = await startIssuer();
  const { issuer, sign, state, keys } = provider;
  const options = { issuer, scopes: [], scoped: false, keysMaxAge: 30 * 60_000 };
  const verifier = new Issuer({ ...rights.parse({ agents: ["*"] }), ...options }, silent);
  const claims = { aud: "gateway", exp: Date.now() / 1_000 + 86_400 };
  const token = await sign(claims);
  const unknown = await new SignJWT({ ...provider.usual, ...claims })
    .setProtectedHeader({ alg: "ES384" })
    .sign((await generateKeyPair("ES384")).privateKey);
  vi.useFakeTimers({ toFake: ["Date", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const after = (minutes: number, shown = token) => {
    vi.advanceTimersByTime(minutes * 60_000);
    return verifier.verify(shown).then(
      (found) => (typeof found === "string" ? 401 : 200),
      (error: unknown) => statusOf(error),
    );
  };

  expect(await after(0)).toBe(200);
  state.is = "down";
  expect([await after(11), await after(0, unknown)]).toEqual([200, 503]);

  state.is = "hung";
  const asked = once(provider, "request") as Promise<[unknown, ServerResponse]>;
  expect(await after(0.5)).toBe(200);
  const [, held] = await asked;
  state.is = "down";
  const hadWaited = held.closed;
  held.writeHead(503).end();
  expect([hadWaited, await after(15), await after(5)]).toEqual([false, 200, 503]);

  state.is = "up";
  expect(await after(1)).toBe(200);
  keys.length = 0;
  expect(await after(11)).toBe(401);
});

test("a client certificate admits if it is the authority's and its name is listed", async () => {
  using ours = createAuthority();
  using theirs = createAuthority();
  const tls = { ...ours.issue("gateway", "IP:127.0.0.1"), ca: ours.ca };
  const { url } = await open({
    tls,
    callers: { certificates: [{ name: "billing", agents: ["*"] }] },
  });
  const status = (files?: CertificateFiles) =>
    new Promise((resolve) => {
      const own = files && { cert: readFileSync(files.cert), key: readFileSync(files.key) };
      request(
        url + PATH,
        { method: "POST", agent: false, ca: readFileSync(ours.ca), ...own },
        (answer) => resolve(answer.resume().statusCode),
      )
        .on("error", resolve)
        .end();
    });
  expect(await status(ours.issue("billing", "DNS:billing"))).toBe(200);
  expect([await status(ours.issue("other", "DNS:billing")), await status()]).toEqual([401, 401]);
  expect(await status(theirs.issue("billing", "DNS:billing"))).not.toBe(200);
});

test("a JWT gets of the console what both its scopes and its issuer's entry allow", async () => {
  await using listed = await startIssuer();
  await using other = await startIssuer();
  const { post, url } = await open({
    console: true,
    callers: {
      issuers: [
        { issuer: listed.issuer, agents: [], console: "write" },
        { issuer: other.issuer, agents: ["*"] },
      ],
    },
  });
  const session = async ({ sign }: typeof listed, scope: string) =>
    (await post("/console/api/session", {}, bearer(await sign({ aud: url, scope })))).json();
  expect(await session(listed, "console:write")).toMatchObject({ canWrite: true });
  expect(await session(listed, "console:read")).toMatchObject({ canWrite: false });
  expect(await session(listed, "openid")).toMatchObject({ error: { code: "UNAUTHORIZED" } });
  expect(await session(other, "console:write")).toMatchObject({ error: { code: "UNAUTHORIZED" } });
});
