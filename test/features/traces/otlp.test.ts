import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http";
import {
  AlwaysOffSampler,
  BatchSpanProcessor,
  ParentBasedSampler,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { ORDER_SPANS, Shop, openShop } from "./shop.ts";

interface Exported {
  traceId: string;
  spanId: string;
  parentSpanId?: string;
  name: string;
  links: { spanId: string }[];
  attributes: { key: string; value: object }[];
}

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());
const join = (mesh: string) => connect({ servers: broker.url, mesh, log: silent, http: false });
const Echo = agent("echo", { capabilities: { say: { input: z.null(), output: z.string() } } });

/** Registers an SDK as an application does. Resolves with what gives the spans that its collector has received. */
async function registerSdk(options: object = {}): Promise<() => Promise<Exported[]>> {
  const spans: Exported[] = [];
  const collector = createServer((request, response) => {
    void json(request).then((body) => {
      const { resourceSpans } = body as {
        resourceSpans: { scopeSpans: { spans: Exported[] }[] }[];
      };
      spans.push(...resourceSpans.flatMap((one) => one.scopeSpans).flatMap((one) => one.spans));
      return response.end("{}");
    });
  });
  await once(collector.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(collector.address() as AddressInfo).port}/v1/traces`;
  const exporter = new OTLPTraceExporter({ url });
  const provider = new TracerProvider({
    spanProcessors: [new BatchSpanProcessor({ exporter })],
    ...options,
  });
  trace.setGlobalTracerProvider(provider);
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  onTestFinished(async () => {
    await provider.shutdown();
    trace.disable();
    context.disable();
    collector.close().closeAllConnections();
  });
  return () => provider.forceFlush().then(() => spans);
}

function indented(spans: Exported[]): string[] {
  const indent = ({ parentSpanId }: Exported): string =>
    parentSpanId ? ` ${indent(spans.find(({ spanId }) => spanId === parentSpanId)!)}` : "";
  return spans.map((span) => indent(span) + span.name).toSorted();
}

test("the application's SDK exports the whole trace by OTLP, and the broker keeps none", async () => {
  const exported = await registerSdk();
  await using mesh = await join("otlp");
  await using _ = await openShop(mesh);
  await mesh.get(Shop).order({ item: "teapot" });
  await expect.poll(async () => indented(await exported())).toEqual(ORDER_SPANS.toSorted());
  const spans = await exported();
  const named = (name: string) => spans.find((span) => span.name === name)!;
  expect(new Set(spans.map(({ traceId }) => traceId)).size).toBe(1);
  expect(named("chat small").attributes.map(({ key }) => key)).toEqual(
    expect.arrayContaining([
      "gen_ai.provider.name",
      "gen_ai.request.model",
      "gen_ai.usage.input_tokens",
    ]),
  );
  for (const name of ["invoke_workflow workflow-check.invoke", "step advise"]) {
    const agentName = { key: "gen_ai.agent.name", value: { stringValue: "check" } };
    expect(named(name).attributes).toContainEqual(agentName);
  }
  expect(named("invoke_agent shop.pack")).toMatchObject({
    kind: 5,
    links: [{ spanId: named("submit shop.pack").spanId }],
  });
  await expect(mesh.get(Shop).order({ item: "" })).rejects.toThrow("nothing");
  expect((await exported()).at(-2)).toMatchObject({
    status: { code: 2, message: "Error: nothing was ordered" },
  });
  expect(await mesh.traces.list()).toEqual([]);
});

test("the application's own spans lie above and below those of the mesh", async () => {
  const exported = await registerSdk();
  const tracer = trace.getTracer("app");
  await using mesh = await join("own");
  await mesh.host(Echo, {
    say(_, { traceId }) {
      tracer.startSpan("query").end();
      return traceId;
    },
  });
  const id = await tracer.startActiveSpan("page", (span) =>
    mesh
      .get(Echo)
      .say(null)
      .finally(() => span.end()),
  );
  const spans = (await exported()).filter(({ traceId }) => traceId === id);
  expect(indented(spans).toReversed()).toEqual([
    "page",
    " call echo.say",
    "  invoke_agent echo.say",
    "   query",
  ]);
});

test("what the SDK's sampler turns down is not recorded further on", async () => {
  const exported = await registerSdk({
    sampler: new ParentBasedSampler({ root: new AlwaysOffSampler() }),
  });
  await using mesh = await join("unsampled");
  await mesh.host(Echo, { say: () => "" });
  await mesh.get(Echo).say(null);
  expect(await exported()).toEqual([]);
});

test("the span of a group links to each of its events", async () => {
  const exported = await registerSdk();
  await using mesh = await join("group");
  const Pings = topic("pings.{host}", { schema: z.object({ host: z.string() }), durable: true });
  const on = { topic: Pings, gather: { quiet: "1m", atMost: "2m", events: 2 } } as const;
  await mesh.host(agent("watch", { capabilities: { read: { on } } }), { read() {} });
  for (const host of ["a", "a"]) await mesh.publish(Pings, { host });
  await expect.poll(exported).toHaveLength(3);
  const [first, second, group] = await exported();
  expect(group!.links.map(({ spanId }) => spanId)).toEqual([first!.spanId, second!.spanId]);
});
