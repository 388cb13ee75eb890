import { AsyncLocalStorage } from "node:async_hooks";
import { Chat } from "@ai-sdk/react";
import { assistant, chatHandler, conversation, type ChatOwner } from "@plexus/assistant";
import { followChat } from "@plexus/assistant/browser";
import { tool } from "@plexus/llm";
import { spawnNode, startBroker } from "@plexus/testing";
import { DefaultChatTransport } from "ai";
import { expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { eventsOf } from "../../support/http.ts";
import { gate } from "../../support/mesh.ts";
import { sized } from "../../support/size.ts";

const rig = useAssistants();
const WAIT = { timeout: 20_000, interval: 100 };
const ADA = { user: "ada", tenant: "acme" };
const SERVER = new URL("../../e2e/fixtures/chat-server.ts", import.meta.url);
const at = (path: string, init?: RequestInit) => new Request(`http://shop.invalid${path}`, init);
const pageOf = (server: object) =>
  new Chat({ id: "c", transport: new DefaultChatTransport(server) });
const textOf = ({ messages }: ReturnType<typeof pageOf>) =>
  messages.flatMap(({ parts }) => parts.flatMap((part) => (part.type === "text" ? part.text : [])));

const failing = (): never => {
  throw new Error("The session store is down.");
};

/** Serves an assistant whose turn says "Looking.", waits in a tool until `finish` is called, and says "Found." */
async function hostSlowShop() {
  const tracked = gate();
  const run = () => tracked.opened.then(() => "done");
  const tools = [tool("track", { description: "track", input: z.object({}), run })];
  const { mesh } = await rig.host(assistant("shop", { tools }));
  rig.provider.next(
    { kind: "reply", text: "Looking.", toolCalls: [{ name: "track", input: {} }] },
    { kind: "reply", text: "Found." },
  );
  return { mesh, finish: () => tracked.open() };
}

it("ends the streams of a login that has ended or changed, and checks it in the request's context", async () => {
  const { mesh, finish } = await hostSlowShop();
  const turn = conversation(mesh, "shop", "c", ADA).send("Where?");
  await turn.accepted;
  const context = new AsyncLocalStorage<() => ChatOwner>();
  const handler = chatHandler(mesh, "shop", { owner: () => context.getStore()!() });
  const open = async (path: string, later: () => ChatOwner) => {
    let calls = 0;
    const response = await context.run(() => (calls++ === 0 ? ADA : later()), handler, at(path));
    return { text: response.text() };
  };
  const began = performance.now();
  const kept = [await open("/c/events", () => ADA), await open("/c/stream", failing)];
  const [answer, ...events] = await Promise.all([
    open("/c/stream", () => null),
    ...[() => null, () => ({ ...ADA, user: "bob" }), () => ({ user: "ada" }), failing].map(
      (later) => open("/c/events", later),
    ),
  ]);

  expect(await answer.text).toMatch(/"The answer was interrupted.*\n\n$/);
  await Promise.all(events.map(({ text }) => text));
  expect(performance.now() - began).toBeLessThan(15_000);
  finish();
  // The remaining stream of events ends by its age.
  for (const { text } of kept) expect(await text).toContain("Found.");
}, 40_000);

it("lets followChat resume streams that have reached their bound, and shows plain useChat an error", async () => {
  const { mesh, finish } = await hostSlowShop();
  await conversation(mesh, "shop", "c", ADA).stop(); // resolves once the host takes commands
  const handler = chatHandler(mesh, "shop", { owner: () => ADA, maxStreamTime: "2s" });
  const asked: string[] = [];
  const server = {
    fetch: (url: unknown, init?: RequestInit) => {
      asked.push(url as string);
      return handler(at(url as string, init));
    },
  };
  const plain = pageOf(server);
  await plain.sendMessage({ text: "Where?" });
  expect(plain.error?.message).toMatch(/^The answer was interrupted/);

  const [page, errors] = [pageOf(server), [] as Error[]];
  onTestFinished(followChat(page, { ...server, onError: (error) => errors.push(error) }));
  await expect
    .poll(() => asked.filter((url) => url.endsWith("/stream")).length, WAIT)
    .toBeGreaterThan(1);
  finish();
  await expect
    .poll(() => [page.status, ...textOf(page)], WAIT)
    .toEqual(["ready", "Where?", "Looking.", "Found."]);
  expect(errors).toEqual([]);
});

it("gives an EventSource its position even if a stream ends before its first event", async () => {
  const { mesh } = await rig.host(assistant("shop", {}));
  rig.provider.always({ kind: "reply", text: "Yes." });
  const handler = chatHandler(mesh, "shop", { owner: () => ADA, maxStreamTime: "2s" });
  const chat = conversation(mesh, "shop", "c", ADA);
  await chat.send("One?").result;
  const warn = vi.spyOn(mesh.log, "warn");
  const silent = await handler(at(`/c/events?after=${(await chat.history()).position}`));
  const headers = { "last-event-id": /^id: (.*)/m.exec(await silent.text())![1]! };
  await chat.send("Two?").result;
  const first = await eventsOf(await handler(at("/c/events", { headers }))).next();
  expect(first.value!.data).toMatchObject({ type: "message", text: "Two?" });
  expect(warn).not.toHaveBeenCalled(); // the end was planned
  warn.mockRestore();
});

it("answers 503 when a request's time is over while no host runs", async () => {
  const options = { owner: () => ADA, maxStreamTime: "1s" } as const;
  const handler = chatHandler(await rig.meshes.join(), "shop", options);
  const page = pageOf({ fetch: (url: string, init: RequestInit) => handler(at(url, init)) });
  await page.sendMessage({ text: "Anybody?" });
  expect(page.error).toMatchObject({ statusCode: 503 });
});

it("starts without a broker, connects once it is there, and exits after SIGTERM with a page open", async () => {
  await using broker = await startBroker();
  await broker.stop();
  await using server = spawnNode(SERVER, { env: { PLEXUS_SERVERS: broker.url } });
  const api = await server.waitForLine(/^http/);
  const refused = await fetch(`${api}/c/messages`);
  expect([refused.status, refused.headers.get("retry-after")]).toEqual([503, "1"]);
  expect(await refused.text()).not.toContain(String(broker.port));
  await expect.poll(() => server.stderr(), WAIT).toContain("cannot connect");
  await broker.restart();
  await expect.poll(async () => (await fetch(`${api}/c/messages`)).status, WAIT).toBe(200);

  const events = await fetch(`${api}/c/events`);
  expect(events.headers.get("connection")).toBe("close");
  const began = performance.now();
  expect(await server.kill("SIGTERM")).toEqual({ code: 0, signal: null });
  expect(performance.now() - began).toBeLessThan(15_000);
  expect(await events.text()).toMatch(/retry: \d+\n\n$/);
}, 60_000);

it("leaves SIGTERM fatal for a process that does not listen for it", async () => {
  const env = { PLEXUS_SERVERS: rig.meshes.broker.url };
  await using server = spawnNode(SERVER, { args: ["abrupt"], env });
  await (await fetch(`${await server.waitForLine(/^http/)}/c/messages`)).text();
  expect(await server.kill("SIGTERM")).toEqual({ code: null, signal: "SIGTERM" });
});

it.runIf(sized(false, true))(
  "ends an answer that still runs 20 s after SIGTERM",
  async () => {
    const { mesh, finish } = await hostSlowShop();
    await conversation(mesh, "shop", "c", { user: "ada" }).send("Where?").accepted;
    const env = { PLEXUS_SERVERS: rig.meshes.broker.url, PLEXUS_MESH: rig.meshes.name };
    await using server = spawnNode(SERVER, { env });
    const answer = await fetch(`${await server.waitForLine(/^http/)}/c/stream`);
    expect(await server.kill("SIGTERM")).toEqual({ code: 0, signal: null });
    expect(await answer.text()).toContain("The answer was interrupted");
    finish();
  },
  40_000,
);

it("shares one connection among handlers with equal options, as hot reloading makes them", async () => {
  const { url, monitorUrl } = rig.meshes.broker;
  const env = { PLEXUS_SERVERS: url, PLEXUS_NAME: "reloaded" };
  await using server = spawnNode(SERVER, { env });
  const api = await server.waitForLine(/^http/);
  await Promise.all([1, 2, 3].map(async () => (await fetch(`${api}/c/messages`)).text()));
  const { connections } = (await (await fetch(`${monitorUrl}/connz`)).json()) as {
    connections: { name?: string }[];
  };
  expect(connections.filter(({ name }) => name?.includes("reloaded"))).toHaveLength(1);
});
