import { agent, sleep } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useGateways } from "../../../../test/support/gateway.ts";
import { Orders, jsonOf, serve } from "../../../../test/support/http.ts";
import { fired, gate } from "../../../../test/support/mesh.ts";
import { CreatorToken } from "../webhooks/creator-token.ts";

const t = useGateways();
const patient = { timeout: 20_000 };
const brew = { input: z.object({}), output: z.string(), durable: true } as const;
const Cafe = agent("cafe", { capabilities: { brew } });
const rpc = (method: string, params: object) => ({ jsonrpc: "2.0", id: 1, method, params });

async function open(recheck: "30ms" | "1h") {
  const mesh = await t.join();
  const ready = gate();
  const signals: AbortSignal[] = [];
  await mesh.host(Cafe, {
    async brew(_, { signal }) {
      signals.push(signal);
      await Promise.race([ready.opened, fired(signal)]);
      return "mocha";
    },
  });
  const heard: string[] = [];
  const port = await serve(async ({ url }) => (heard.push(url!), [200]));
  const receiver = `http://127.0.0.1:${port}`;
  const gateway = await t.gateway({
    callers: { tokens: { agents: ["*"], topics: ["*"], questions: { from: ["*"] } } },
    topics: [Orders],
    questions: true,
    outgoing: { trust: [receiver] },
    limits: { recheck },
  });
  const signIn = async () => {
    const session = await mesh.tokens.issue({ subject: "ada", scopes: ["*"] });
    return { ...session, headers: { authorization: `Bearer ${session.token}` } };
  };
  const [gone, kept] = [await signIn(), await signIn()];
  const submit = async () => {
    const headers = { ...kept.headers, prefer: "respond-async" };
    return `/tasks/${(await jsonOf(gateway.post("/agents/cafe/brew", {}, headers))).id}`;
  };
  const states = async (path: string) =>
    (await jsonOf(fetch(`${gateway.url}${path}/webhooks`, kept))).webhooks
      .map(({ id, state }: Record<string, string>) => `${id} ${state}`)
      .toSorted();
  return { ...gateway, ready, signals, heard, receiver, gone, kept, submit, states };
}

test("nothing that happens after a revocation reaches the session's webhooks and long polls, while another session's go on", async () => {
  const { mesh, url, post, ready, heard, receiver, gone, kept, submit, states } = await open("1h");
  const task = await submit();
  const polls = [gone, kept].map(({ headers }) =>
    fetch(url + task, { headers: { ...headers, prefer: "wait=50" } }),
  );
  for (const [name, { headers }] of Object.entries({ gone, kept })) {
    const to = (id: string) => ({ id, url: `${receiver}/${id}` });
    await post(`${task}/webhooks`, to(`${name}-task`), headers);
    await post("/webhooks", { ...to(`${name}-topic`), topic: "orders" }, headers);
    await post("/webhooks", { ...to(`${name}-inbox`), questions: {} }, headers);
  }
  await mesh.publish(Orders, { shop: "a", n: 1 });
  await expect.poll(() => heard.length, patient).toBe(2);
  await mesh.tokens.revoke(gone.id);
  ready.open();
  await mesh.publish(Orders, { shop: "a", n: 2 });
  await mesh.questions.post("Sugar?");
  expect((await Promise.all(polls)).map(({ status }) => status)).toEqual([401, 200]);
  await expect
    .poll(() => states(task), patient)
    .toEqual(["gone-task failed", "kept-task delivered"]);
  await expect
    .poll(() => states(""), patient)
    .toEqual(["gone-inbox failed", "gone-topic failed", "kept-inbox active", "kept-topic active"]);
  await expect
    .poll(() => heard.slice(2).toSorted(), patient)
    .toEqual(["/kept-inbox", "/kept-task", "/kept-topic"]);
});

test("a revocation ends an idle webhook, a long poll and calls of HTTP, MCP and A2A, and a refresh ends none", async () => {
  const { mesh, url, post, ready, signals, receiver, gone, submit, states } = await open("30ms");
  const task = await submit();
  await post(`${task}/webhooks`, { id: "idle", url: receiver }, gone.headers);
  const message = { messageId: "m", role: "ROLE_USER", parts: [{ data: {} }] };
  const mcp = { ...gone.headers, accept: "application/json, text/event-stream" };
  const clientInfo = { name: "test", version: "1" };
  const begun = await post(
    "/mcp",
    rpc("initialize", { protocolVersion: "2025-06-18", capabilities: {}, clientInfo }),
    mcp,
  );
  const inSession = { ...mcp, "mcp-session-id": begun.headers.get("mcp-session-id")! };
  const requests = [
    fetch(url + task, { headers: { ...gone.headers, prefer: "wait=50" } }),
    post("/agents/cafe/brew", {}, gone.headers),
    post("/mcp", rpc("tools/call", { name: "cafe_brew", arguments: {} }), inSession),
    post("/a2a/cafe", rpc("SendMessage", { message }), { ...gone.headers, "a2a-version": "1.0" }),
  ];
  await expect.poll(() => signals.length, patient).toBe(4);
  await mesh.tokens.refresh(gone.refreshToken);
  expect(await Promise.race([...requests, sleep(200).then(() => "open")])).toBe("open");
  expect(await states(task)).toEqual(["idle active"]);
  await mesh.tokens.revoke(gone.id);
  expect((await Promise.all(requests)).map(({ status }) => status)).toEqual([401, 401, 401, 401]);
  await expect.poll(() => states(task), patient).toEqual(["idle failed"]);
  await expect.poll(() => signals.some(({ aborted }) => aborted), patient).toBe(true);
  expect(signals[0]!.aborted).toBe(false); // its task goes on
  ready.open();
});

test("a session that has ended can be revoked, and so can that of a webhook which an earlier release has stored", async () => {
  const { tokens } = await t.join();
  const issue = (more = {}) => tokens.issue({ subject: "ada", scopes: ["*"], ...more });
  const [other, session, ended] = [
    await issue({ ttl: "1h" }),
    await issue(),
    await issue({ lifetime: 1 }),
  ];
  const rights = { agents: [], topics: [], states: [] };
  const stored = () =>
    CreatorToken.of(tokens, { ...rights, principal: "token:ada", expiresAt: session.expiresAt })!;
  const setter = stored();
  await sleep(5);
  const revoked = () => Promise.all([setter.isRevoked(), tokens.isRevoked(ended)]);
  expect(await revoked()).toEqual([false, false]);
  for (const { id } of [session, ended]) await tokens.revoke(id);
  expect(await revoked()).toEqual([true, true]);
  await tokens.revoke(other.id);
  expect(await stored().isRevoked()).toBe(true);
});
