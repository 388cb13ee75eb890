import { createHmac } from "node:crypto";
import { agent, role, state, topic } from "@plexus/core";
import { gatewayRole, startGateway } from "@plexus/gateway";
import { expect, test } from "vitest";
import { z } from "zod";
import { clientOf } from "../interop/mcp/clients.ts";
import { silent } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";

const text = { input: z.string(), output: z.string() };
const Desk = agent("desk", {
  protection: "confidential",
  capabilities: { echo: text, file: { ...text, durable: true } },
});
const Vault = agent("vault", { capabilities: { open: text } });
const News = topic("news", { schema: z.string(), durable: true });
const Flags = state("flags", { schema: z.string() });

test("with its role alone, a gateway serves all that its options name, and no other agent", async () => {
  const tokens = {
    agents: ["*"],
    topics: ["*"],
    states: ["*"],
    tenant: "acme",
    allTenants: ["*"],
    budget: { calls: 5 },
  };
  const options = { port: 0, topics: [News], states: [Flags], callers: { tokens } };
  await using secured = await startSecured(
    [
      role("host", {
        hosts: [Desk, Vault],
        publishes: [News],
        writes: [Flags],
        operates: ["tokens"],
      }),
      gatewayRole("gateway", { calls: [Desk], submits: [Desk] }, options),
    ],
    { log: silent },
  );
  const host = await secured.join("host", "host");
  await host.host(Desk, { echo: (input) => input, file: (input) => input });
  await host.host(Vault, { open: (input) => input });
  await host.publish(News, "rain");
  await host.state(Flags).set("a", "on");
  const { token } = await host.tokens.issue({ subject: "ada", scopes: ["*"] });
  const complaints: unknown[] = [];
  const complain = (...said: unknown[]) => void complaints.push(said);
  const log: typeof silent = { ...silent, warn: complain, error: complain, child: () => log };
  await using gateway = await startGateway(
    await secured.join("gateway", "gateway", { log }),
    options,
  );

  const headers = { authorization: `Bearer ${token}` };
  const get = async (path: string) => (await fetch(gateway.url + path, { headers })).json();
  const client = await clientOf("2025-11-25", `${gateway.url}/mcp`, { headers });
  expect(await client.names()).toEqual(["desk_echo", "desk_file"]);
  for (const tool of await client.names())
    expect(await client.run(tool, "hi")).toMatchObject({ content: [{ text: "hi" }] });
  expect(await get("/tasks")).toMatchObject({ tasks: [{ result: "hi" }] });
  expect(await get("/topics/news/last")).toMatchObject({ value: "rain" });
  expect(await get("/states/flags/a")).toMatchObject({ value: "on" });
  expect(await get("/a2a/desk/.well-known/agent-card.json")).toMatchObject({ name: "desk" });
  expect(complaints).toEqual([]);
});

test.each([
  ["submits", ["desk_file"]],
  ["calls", ["desk_echo", "desk_file"]],
])("with %s alone, all that is offered works", async (right, tools) => {
  await using secured = await startSecured(
    [role("host", { hosts: [Desk] }), gatewayRole("gateway", { [right]: [Desk] })],
    { log: silent },
  );
  const host = await secured.join("host", "host");
  await host.host(Desk, { echo: (input) => input, file: (input) => input });
  await using gateway = await startGateway(await secured.join("gateway", "gateway"), { port: 0 });
  const client = await clientOf("2025-11-25", `${gateway.url}/mcp`);
  expect(await client.names()).toEqual(tools);
  expect(await client.run("desk_file", "hi")).toMatchObject({ content: [{ text: "hi" }] });
  const answer = await fetch(`${gateway.url}/agents/desk/file`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '"hi"',
  });
  expect(await answer.json()).toBe("hi");
});

test("its role gives a sender's topic the dedupe that redeliveries need", async () => {
  const github = { signature: "github", secret: "secret", events: { "*": News } } as const;
  const options = { port: 0, senders: { github } };
  await using secured = await startSecured(
    [gatewayRole("gateway", {}, options), role("reader", { subscribes: [News] })],
    { log: silent },
  );
  await using gateway = await startGateway(await secured.join("gateway", "gateway"), options);
  const body = '"rain"';
  const signature = `sha256=${createHmac("sha256", "secret").update(body).digest("hex")}`;
  const headers = { "content-type": "application/json", "x-hub-signature-256": signature };
  const deliver = () => fetch(`${gateway.url}/senders/github`, { method: "POST", headers, body });
  expect([(await deliver()).status, (await deliver()).status]).toEqual([202, 202]);
  const reader = await secured.join("reader", "reader");
  expect(await reader.topics.last(News)).toMatchObject({ value: "rain", sequence: 1 });
});
