import { agent, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";

const meshes = useGateways();
const schema = z.object({ customer: z.string(), n: z.number(), at: z.date().optional() });
const Tickets = topic("tickets.{customer}", { schema, durable: { partitions: 2 } });
const PATH = "/topics/tickets/events";
const STRUCTURED = { "content-type": "application/cloudevents+json; charset=utf-8" };
const CLOUD = { specversion: "1.0", type: "ticket", source: "/shop", id: "é 1" };
const BINARY = {
  "ce-specversion": "1.0",
  "ce-type": "ticket",
  "ce-source": "/shop",
  "ce-id": "%C3%A9%201",
};
const ticket = (n: number) => ({ customer: "ada", n });

async function stored(): Promise<unknown[]> {
  const values: unknown[] = [];
  const mesh = await meshes.join();
  await (
    await mesh.subscribe(Tickets, (value) => values.push(value), { from: "all" })
  ).caughtUp;
  return values;
}

test("JSON is stored once for each caller's idempotency key, at any gateway", async () => {
  const keys = ["a", "b"].map((name) => testKey(name, { publishes: ["tickets"] }));
  const options = { publishes: [Tickets], callers: { keys: keys.map(({ entry }) => entry) } };
  const at = new Date(0);
  for (const { post } of [await meshes.gateway(options), await meshes.gateway(options)]) {
    for (const [n, { headers }] of keys.entries()) {
      const answer = await post(PATH, { ...ticket(n), at }, { ...headers, "idempotency-key": "k" });
      expect([answer.status, await answer.json()]).toEqual([202, { stored: true }]);
    }
  }
  expect(await stored()).toEqual([
    { ...ticket(0), at },
    { ...ticket(1), at },
  ]);
});

test("a listener can be called only where the operator offers it by its full name", async () => {
  const count = { input: z.unknown(), output: z.number() };
  const Triage = agent("triage", { capabilities: { sort: { on: Tickets }, count } });
  await (await meshes.join()).host(Triage, { sort: () => 1, count: () => 0 });
  const statuses = async (agents: string[]) => {
    const { post } = await meshes.gateway({ agents });
    const answers = ["count", "sort"].map((one) => post(`/agents/triage/${one}`, ticket(1)));
    return (await Promise.all(answers)).map(({ status }) => status);
  };
  expect(await statuses(["*", "triage"])).toEqual([200, 404]);
  expect(await statuses(["*", "triage.sort"])).toEqual([200, 200]);
});

test("a CloudEvent is stored once for its source and id, in either mode", async () => {
  const { post } = await meshes.gateway({ publishes: [Tickets] });
  await post(PATH, { ...CLOUD, data: ticket(1) }, STRUCTURED);
  await post(PATH, ticket(9), BINARY);
  await post(PATH, ticket(2), { ...BINARY, "ce-source": "/mail" });
  expect(await stored()).toEqual([ticket(1), ticket(2)]);
});

test("a bad request is told why, and stores nothing", async () => {
  const { post } = await meshes.gateway({ publishes: [Tickets] });
  for (const [body, headers, status, reason] of [
    [{ customer: "ada" }, {}, 400, /expected number/],
    [undefined, {}, 400, /is empty/],
    [ticket(1), { "content-type": "text/plain" }, 415, /Send JSON/],
    [[CLOUD], { "content-type": "application/cloudevents-batch+json" }, 415, /not a batch/],
    [{ ...CLOUD, data_base64: "e30=" }, STRUCTURED, 400, /as JSON in data/],
    [ticket(1), { "ce-specversion": "1.0" }, 400, /CloudEvent.id/],
  ] as const) {
    const answer = await post(PATH, body, headers);
    expect([answer.status, await answer.text()]).toEqual([status, expect.stringMatching(reason)]);
  }
  expect(await stored()).toEqual([]);
});

test("a topic that is not durable takes a CloudEvent, but no idempotency key", async () => {
  const { post } = await meshes.gateway({ publishes: [topic("tickets", { schema })] });
  expect(await (await post(PATH, ticket(1), BINARY)).json()).toEqual({ stored: false });
  expect((await post(PATH, ticket(1), { "idempotency-key": "k" })).status).toBe(400);
});

test("the right to read every topic allows no publishing, and OpenAPI shows who may", async () => {
  const open = await meshes.gateway({ topics: [Tickets] });
  expect((await open.post(PATH, ticket(1))).status).toBe(404);
  const [reader, writer] = [testKey("reader"), testKey("writer", { topics: [], publishes: ["*"] })];
  const callers = { keys: [reader.entry, writer.entry] };
  const { post, address } = await meshes.gateway({
    topics: [Tickets],
    publishes: [Tickets],
    callers,
  });
  expect((await post(PATH, ticket(1))).status).toBe(401);
  for (const [{ headers }, status, method] of [
    [reader, 404, "get"],
    [writer, 202, "post"],
  ] as const) {
    expect((await post(PATH, ticket(status), headers)).status).toBe(status);
    const { paths } = (await (await fetch(`${address}/openapi.json`, { headers })).json()) as {
      paths: Record<string, object>;
    };
    expect(Object.keys(paths[PATH]!)).toEqual([method]);
  }
  expect(await stored()).toEqual([ticket(202)]);
});
