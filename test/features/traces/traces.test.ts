import { agent, role } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { connect, type ConnectOptions, type Mesh, type Trace } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { Command, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterAll, expect, test, vi } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { ORDER_SPANS, openShop, refund } from "./shop.ts";

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const header = (flags: string) => `00-${TRACE}-00f067aa0ba902b7-${flags}`;
const text = { input: z.string(), output: z.string() };
const Echo = agent("echo", { capabilities: { say: text } });
const join = (mesh: string, options: ConnectOptions = {}) =>
  connect({ servers: broker.url, mesh, log: silent, http: false, traces: true, ...options });
const hostEcho = (mesh: Mesh) => mesh.host(Echo, { say: (_, { traceId }) => traceId });
const tree = (trace: Trace | undefined) =>
  trace?.spans.map(({ depth, name }) => " ".repeat(depth) + name);

test("a request from outside is one trace through a call, a task, a graph, a model, a tool, an entity and an event", async () => {
  await using host = await join("whole", { traces: { sample: 0 } });
  await using _ = await openShop(host);
  await using edge = await join("whole", { traces: { sample: 0 } });
  await using gateway = await startGateway(edge, { port: 0, mcp: false, a2a: false });
  const response = await fetch(`${gateway.url}/agents/shop/order`, {
    method: "POST",
    headers: { "content-type": "application/json", traceparent: header("01") },
    body: JSON.stringify({ item: "teapot" }),
  });
  expect(response.headers.get("plexus-trace-id")).toBe(TRACE);
  await expect
    .poll(async () => tree(await host.traces.get(TRACE)))
    .toEqual(["POST /agents/:agent/:capability", ...ORDER_SPANS.map((line) => ` ${line}`)]);
  const trace = await edge.traces.get((await response.json()) as string);
  expect(trace?.costUsd).toBeGreaterThan(0);
  expect(trace?.spans.filter((span) => span.input ?? span.output)).toEqual([]);
});

test("processes that sample a share agree on which traces, so each is whole", async () => {
  await using host = await join("share", { traces: { sample: 0.1 } });
  await hostEcho(host);
  await using caller = await join("share", { traces: { sample: 0.1 } });
  for (let i = 0; i < 100; i++)
    await Promise.all(Array.from({ length: 10 }, () => caller.get(Echo).say("")));
  await host.traces.flush();
  const traces = await caller.traces.list({ limit: 1_000 });
  expect(Math.abs(traces.length - 100)).toBeLessThan(50);
  expect(new Set(traces.map(({ count }) => count))).toEqual(new Set([2]));
});

test("a caller's decision passes a process that records nothing, and a malformed header begins a new trace", async () => {
  await using host = await join("carried");
  await hostEcho(host);
  await using off = await join("carried", { traces: false });
  const ask = (traceparent: string) =>
    off.traces.span("ask", () => off.get(Echo).say(""), { traceparent });
  expect(await ask(header("00"))).toBe(TRACE);
  expect(await host.traces.list()).toEqual([]);
  for (const bad of [
    header("0"),
    header("01-"),
    header("01").toUpperCase(),
    `ff${header("01").slice(2)}`,
  ]) {
    expect((await ask(bad)).toLowerCase()).not.toBe(TRACE);
  }
  await ask(header("01"));
  expect(tree(await host.traces.get(TRACE))).toEqual(["invoke_agent echo.say"]);
});

test("a run stays in its trace when it is answered later and another process continues it", async () => {
  await using caller = await join("waits");
  const runs = remoteGraph(caller, refund);
  {
    await using first = await join("waits");
    await hostGraph(first, refund);
    await caller.traces.span("begin", () => runs.invoke({ amount: 5 }, { thread: "t" }));
  }
  await using second = await join("waits");
  await hostGraph(second, refund);
  await runs.invoke(new Command({ resume: true }), { thread: "t" });
  await second.traces.flush();
  const { name, spans } = (await caller.traces.get("t"))!;
  const steps = spans.map((span) => span.name).filter((one) => one.startsWith("step"));
  expect([name, ...steps]).toEqual(["begin", "step approve", "step approve", "step pay"]);
});

test("a stream's span lasts to its end, and a handler that hangs ends its span as failed", async () => {
  const Slow = agent("slow", {
    capabilities: { hang: text, talk: { ...text, stream: z.string() } },
  });
  await using mesh = await join("slow");
  await hostEcho(mesh);
  const { promise: hanging, resolve } = Promise.withResolvers<string>();
  await mesh.host(Slow, {
    hang: () => hanging,
    async *talk() {
      yield "first";
      yield await mesh.get(Echo).say("");
      return "";
    },
  });
  const [, id] = await Array.fromAsync(mesh.get(Slow).talk.stream(""));
  expect(tree(await mesh.traces.get(id!))?.at(-1)).toBe("   invoke_agent echo.say");
  await expect(mesh.get(Slow).hang("", { timeout: "2s" })).rejects.toMatchObject({
    code: "TIMEOUT",
  });
  await expect
    .poll(() => mesh.traces.list({ failed: true }))
    .toMatchObject([{ name: "call slow.hang", failed: 2 }]);
  resolve("");
});

test("contents are kept on request, but nothing of a person who may be forgotten", async () => {
  const durable = { retry: { attempts: 1 } };
  const Care = agent("care", { forgettable: true, capabilities: { note: { ...text, durable } } });
  await using mesh = await join("content", { traces: { content: true } });
  await hostEcho(mesh);
  await mesh.host(Care, {
    async note(input) {
      await mesh.get(Echo).say(input);
      throw new Error(input);
    },
  });
  const open = await mesh.traces.get(await mesh.get(Echo).say("x".repeat(10_000)));
  expect(open?.spans[1]?.input).toHaveLength(4_097);
  const task = await mesh.submit(Care, "note", "has measles", { about: "ada" });
  await expect(task.result()).rejects.toThrow("measles");
  await expect.poll(() => mesh.traces.get(task.id)).toMatchObject({ count: 4, failed: 1 });
  expect(JSON.stringify(await mesh.traces.get(task.id))).not.toContain("measles");
});

test("a scrape that accepts OpenMetrics gets exemplars, and the plain one stays as it is", async () => {
  const port = await freePort();
  await using mesh = await join("exemplars", { http: { port } });
  await hostEcho(mesh);
  const trace = await mesh.get(Echo).say("");
  const scrape = async (accept: string) =>
    (await fetch(`http://127.0.0.1:${port}/metrics`, { headers: { accept } })).text();
  const open = await scrape("application/openmetrics-text;version=1.0.0");
  expect(open).toMatch(
    new RegExp(`^plexus_request_duration_seconds_bucket.* # \\{trace_id="${trace}"\\} `, "m"),
  );
  expect(open).toContain("# TYPE plexus_requests counter\nplexus_requests_total{");
  expect(open).toMatch(/^(?:.+\n)+# EOF\n$/);
  const plain = await scrape("*/*");
  expect(plain).toContain("# TYPE plexus_requests_total counter");
  expect(plain).not.toContain("trace_id");
});

test("under roles, recording and reading are rights, and a process without them works on", async () => {
  await using secured = await startSecured(
    [
      role("host", { hosts: [Echo], operates: ["record-traces"] }),
      role("caller", { calls: [Echo] }),
      role("reader", { operates: ["traces"] }),
    ],
    { log: silent },
  );
  const host = await secured.join("host", "host", { traces: { content: true } });
  await hostEcho(host);
  const warn = vi.fn<(fields: object, text: string) => void>();
  const caller = await secured.join("caller", "caller", { traces: true, log: { ...silent, warn } });
  const id = await caller.get(Echo).say("a secret");
  await Promise.all([host.traces.flush(), caller.traces.flush()]);
  expect(warn).toHaveBeenCalledWith(
    expect.anything(),
    expect.stringContaining("spans are not stored"),
  );
  await expect(caller.traces.list()).rejects.toThrow('operates: ["traces"]');
  await caller.get(Echo).say("again");
  const trace = await (await secured.join("reader", "reader")).traces.get(id);
  expect(tree(trace)).toEqual(["invoke_agent echo.say"]);
  expect(JSON.stringify(trace)).not.toContain("a secret");
});

test("a share that is none is refused", async () => {
  await expect(join("bad", { traces: { sample: 5 } })).rejects.toThrow("from 0 to 1");
});
