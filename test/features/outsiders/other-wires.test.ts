// The protocols that have no route of HTTP, and so no row in the table of routes.
import { PassThrough } from "node:stream";
import { Client } from "@modelcontextprotocol/client";
import { StdioServerTransport } from "@modelcontextprotocol/server/stdio";
import { createInbox } from "@nats-io/transport-node";
import { MeshError, agent, sleep } from "@plexus/core";
import { serveMcp } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { ask, deskClient } from "../../support/a2a.ts";
import { useGateways } from "../../support/gateway.ts";
import { FAILING, HIDDEN } from "./routes.ts";
import { CREDENTIALS, hostShop } from "./shop.ts";

const t = useGateways();
afterEach(() => void vi.unstubAllEnvs());

/** Calls a capability of the shop, and resolves with all that the caller receives. */
type Call = (capability: string) => Promise<unknown>;

async function byGrpc(): Promise<Call> {
  const { url } = await t.gateway({ a2a: { grpc: { port: 0 } } });
  const client = await deskClient(url, "GRPC", {}, "shop");
  return (name) =>
    client.sendMessage(ask(name, "bad")).catch((error: Error) => [error.message, error]);
}

async function bySynadia(): Promise<Call> {
  const offer = Object.fromEntries(FAILING.map((name) => [name, `shop.${name}`]));
  await t.gateway({ synadia: { broker: { servers: t.broker.url }, owner: "acme", offer } });
  const nats = await t.nats();
  return async (name) => {
    const reply = createInbox();
    const messages = nats.subscribe(reply);
    nats.publish(`agents.prompt.plexus.acme.${name}`, "bad", { reply });
    const received = [];
    for await (const one of messages) {
      if (one.data.length === 0 && !one.headers) break;
      received.push(one.string(), [...(one.headers ?? [])]);
    }
    return received;
  };
}

async function byStdio(mesh: Mesh): Promise<Call> {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const served = serveMcp(mesh, {}, { input, output });
  const client = new Client({ name: "editor", version: "1" });
  await client.connect(new StdioServerTransport(output, input));
  onTestFinished(async () => {
    input.end();
    await served;
  });
  return (name) => client.callTool({ name: `shop_${name}`, arguments: { input: "bad" } });
}

it.each([byGrpc, bySynadia, byStdio])("an exception stays inside the mesh: %o", async (open) => {
  vi.stubEnv("SHOP_API_KEY", CREDENTIALS.environment);
  const mesh = await t.join();
  const service = await hostShop(mesh);
  const call = await open(mesh);

  for (const name of FAILING) {
    const received = JSON.stringify(await call(name));
    expect(received).toContain(HIDDEN);
    expect(received).not.toContain("MARK");
    expect(received).not.toContain(service);
  }
});

it("a caller does not learn who has canceled its task", async () => {
  const mesh = await t.join();
  const Kiln = agent("kiln", {
    capabilities: { fire: { input: z.string(), output: z.void(), durable: true } },
  });
  await mesh.host(Kiln, { fire: (_, { signal }) => sleep(60_000, signal) });
  const { url } = await t.gateway({ agents: ["kiln"] });
  const submitted = await fetch(`${url}/agents/kiln/fire`, {
    method: "POST",
    headers: { "content-type": "application/json", prefer: "respond-async" },
    body: JSON.stringify("vase"),
  });
  const { id } = (await submitted.json()) as { id: string };

  await mesh.tasks.get(id).cancel();

  const read = await fetch(`${url}/tasks/${id}`, { headers: { prefer: "wait=20" } });
  const text = await read.text();
  expect(text).toContain('"code":"CANCELED"');
  expect(text).not.toContain("Canceled by");
});

it("a caller does not learn why work was canceled, whatever the words", async () => {
  const mesh = await t.join();
  const Oven = agent("oven", { capabilities: { bake: { input: z.string(), output: z.void() } } });
  await mesh.host(Oven, {
    bake() {
      throw new MeshError("CANCELED", "grace has stopped request:7.");
    },
  });
  const { post } = await t.gateway({ agents: ["oven"] });

  const response = await post("/agents/oven/bake", "bread");

  expect(await response.json()).toMatchObject({
    error: { code: "CANCELED", message: "The work was canceled." },
  });
});
