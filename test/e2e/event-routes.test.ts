import { connect as connectSocket } from "node:net";
import { join } from "node:path";
import { connect as connectNats, headers } from "@nats-io/transport-node";
import { agent, parseLongJson, topic } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { connect, eventFromJson } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { silent } from "../support/mesh.ts";
import { Changes } from "./fixtures/changes.ts";

const ATTRIBUTES = '"specversion":"1.0","id":"1","source":"/plant","type":"changed"';
const CLOUD_EVENT = `{${ATTRIBUTES},"data":{"device":"a","flops":40}}`;
/** The fields of an event as they are sent, and as they are read. */
const FIELDS: [string, object][] = [
  ['"ts_ns":1782898200123456789', {}],
  ['"ns":1782898200123456789', { ns: 1782898200123456789n }],
  ['"ns":1782898200123456768', { ns: 1782898200123456768n }], // a number, but written ...800
  ['"flops":25000000000000000', { flops: 2.5e16 }],
  ['"flops":2.5e16', { flops: 2.5e16 }],
  ['"flops":12345678901234567000', { flops: 1.2345678901234567e19 }],
  ['"ref":25000000000000000', { ref: "25000000000000000" }],
  ['"rest":[{"n":25000000000000000}]', { rest: [{ n: "25000000000000000" }] }],
  // New York has no such hour.
  ['"at":"2026-03-08T02:30:00.123456"', { at: new Date("2026-03-08T02:30:00.123Z") }],
  ['"at":"2026-07-01T09:30+02:00"', { at: new Date("2026-07-01T07:30Z") }],
];

async function start(config = {}) {
  const opened = new AsyncDisposableStack();
  onTestFinished(() => opened.disposeAsync());
  const broker = opened.use(await startBroker({ config }));
  const mesh = opened.use(await connect({ servers: broker.url, http: false, log: silent }));
  const nats = opened.adopt(await connectNats({ servers: broker.url }), (one) => one.close());
  const got: unknown[] = [];
  await mesh.subscribe(Changes, (value) => void got.push(value), { from: "all" });
  return { broker, mesh, nats, got };
}

test("an event means the same on NATS, by POST and in a file, in any time zone", async () => {
  vi.stubEnv("TZ", "America/New_York");
  onTestFinished(() => void vi.unstubAllEnvs());
  const { broker, mesh, nats, got } = await start();
  const plain = FIELDS.map(([field]) => `{"device":"a",${field}}`);
  const values = FIELDS.map(([, value]) => Object.assign({ device: "a" }, value));
  const lines = [...plain, CLOUD_EVENT];
  async function expectAll(wanted: unknown[] = [...values, { device: "a", flops: 40 }]) {
    await expect.poll(() => got).toEqual(wanted);
    got.length = 0;
  }

  for (const line of lines) nats.publish("plant.a.changes", line);
  await expectAll();

  await using gateway = await startGateway(mesh, { port: 0, publishes: [Changes] });
  for (const body of lines) {
    const request = { method: "POST", headers: { "content-type": "application/json" }, body };
    expect((await fetch(`${gateway.url}/topics/changes/events`, request)).status).toBe(202);
  }
  await expectAll();

  const args = ["topic", "publish", Changes.name, "--server", broker.url, "--file", "-"];
  const contract = ["--contract", join(import.meta.dirname, "fixtures", "changes.ts")];
  await plexus([...args, ...contract], { input: lines.join("\n"), env: { TZ: "Asia/Tokyo" } });
  await expectAll();
  await plexus(args, { input: plain.join("\n") });
  await expectAll(values);
});

test("every kind of subscriber reads headers in any case", async () => {
  const { mesh, nats } = await start();
  const Any = topic("any", { schema: z.unknown(), subject: "any", durable: true });
  const got: unknown[] = [];
  const read = (value: unknown, { traceId }: { traceId: string }) =>
    void got.push([value, traceId]);
  await mesh.host(agent("reader", { capabilities: { read: { on: Any } } }), { read });
  await mesh.subscribe(Any, read);
  await mesh.subscribe(Any, read, { name: "ledger" });
  const [trace, sent] = ["5c1f".repeat(8), headers()];
  sent.set("TraceParent", `00-${trace}-1a2b3c4d5e6f7081-01`);
  sent.set("Content-Type", "application/cloudevents+json; charset=utf-8");
  nats.publish("any", CLOUD_EVENT, { headers: sent });
  const value = { device: "a", flops: 40 };
  await expect.poll(() => got).toEqual([1, 2, 3].map(() => [value, trace]));
  expect((await mesh.topics.last(Any))?.value).toEqual(value);
});

/** The parts of MQTT 3.1.1 for packets of fewer than 128 bytes. */
const mqttText = (text: string) => `\0${String.fromCharCode(text.length)}${text}`;
const mqttPacket = (type: number, body: string) => String.fromCharCode(type, body.length) + body;

test("a parameter from MQTT has its dots, and one from NATS keeps its slashes", async () => {
  const { broker, nats, got } = await start({ mqtt: { host: "127.0.0.1", port: -1 } });
  const { mqtt } = (await (await fetch(`${broker.monitorUrl}/varz`)).json()) as {
    mqtt: { port: number };
  };
  await nats.request("plant.a//b.changes", "{}");
  const socket = connectSocket(mqtt.port, "127.0.0.1").resume();
  onTestFinished(() => void socket.destroy());
  socket.write(mqttPacket(0x10, `${mqttText("MQTT")}\x04\x02\0\0${mqttText("sensor")}`));
  for (const [level, body] of [
    ["a.b", "{}"],
    ["a.b", '{"device":"a.b"}'],
    ["", "{}"],
  ])
    socket.write(mqttPacket(0x30, `${mqttText(`plant/${level}/changes`)}${body}`));
  await expect.poll(() => got).toEqual(["a//b", "a.b", "a.b", ""].map((device) => ({ device })));
});

const readAs = (schema: z.ZodType, text: string, isCloudEvent = false) =>
  eventFromJson(topic("any", { schema }), parseLongJson(text), { isCloudEvent });

test("a schema that describes the whole CloudEvent gets it", () => {
  const whole: unknown = JSON.parse(CLOUD_EVENT);
  const Changed = z.object({ type: z.literal("changed"), data: z.object({}) });
  for (const schema of [z.object({ specversion: z.string() }), Changed, Changed.or(z.null())])
    expect(readAs(schema, CLOUD_EVENT, true)).toEqual(whole);
  const open = [z.unknown(), z.looseObject({}), Changed.partial()];
  for (const schema of [...open, z.object({ source: z.string() })])
    expect(readAs(schema, CLOUD_EVENT)).toEqual(whole);
  expect(() => readAs(z.object({}), `{${ATTRIBUTES},"data_base64":"e30="}`, true)).toThrow("JSON");
});

const Routed = z.object({ id: z.string(), type: z.string(), time: z.string().optional() });
const Counted = z.object({ id: z.string(), count: z.number().default(1) });
const Wrapped = z.object({ type: z.string(), data: z.unknown().optional() });

test.each<[z.ZodType, object, string]>([
  // The results are for plain JSON, for a declared CloudEvent on NATS, and for one by POST.
  [Routed, { id: "a" }, "whole whole data"],
  [Routed, { id: "a", type: 7 }, "whole whole data"],
  [Routed, { id: "a", type: "b" }, "whole data data"],
  [Wrapped, { type: "b", data: 1 }, "whole whole data"],
  [Counted, { id: "a", count: 2 }, "data data data"],
  [Counted, { id: "a", count: "bad" }, "data data data"],
  [z.looseObject({}), [1], "whole whole data"],
])("CloudEvent %# arrives as released programs expect it", (schema, data, expected) => {
  const Any = topic("any", { schema, subject: "any" });
  const routes = [{}, { isCloudEvent: true, subject: "any" }, { isCloudEvent: true }];
  const read = routes.map((route) =>
    eventFromJson(Any, { ...JSON.parse(CLOUD_EVENT), data }, route),
  );
  expect(read.map((one) => ("source" in Object(one) ? "whole" : "data")).join(" ")).toBe(expected);
});

test.each<[string, z.ZodType, boolean, string[]]>([
  ["attributes", z.object({ id: z.string() }), false, ["gets the whole event"]],
  ["either", Counted, false, ["gets the data"]],
  ["refused", Routed, true, ["refuses its data"]],
  ["declared", Counted, true, []],
  ["data", z.object({ id: z.string(), count: z.number() }), false, []],
])("only a doubtful CloudEvent draws a warning: %s", (name, schema, isCloudEvent, texts) => {
  using warn = vi.spyOn(process, "emitWarning").mockReturnValue();
  const Doubtful = topic(name, { schema, subject: name });
  const event: unknown = { ...JSON.parse(CLOUD_EVENT), data: { id: "a", count: 2 } };
  eventFromJson(Doubtful, event, { isCloudEvent, subject: name });
  const warnings = warn.mock.calls.map(([text]) => text);
  expect(warnings).toEqual(texts.map((text): unknown => expect.stringContaining(text)));
});

test("an integer that the schema's number would round is refused, unless the schema coerces it", () => {
  const text = '{"ns":1782898200123456789}';
  expect(() => readAs(z.object({ ns: z.number() }), text)).toThrow("Declare ns as z.bigint()");
  // A number equals 2^60, but every reader would write it as 1152921504606847000.
  expect(() => readAs(z.object({ ns: z.number() }), `{"ns":${2n ** 60n}}`)).toThrow("z.bigint()");
  expect(readAs(z.object({ ns: z.coerce.number() }), text)).toEqual({ ns: "1782898200123456789" });
});
