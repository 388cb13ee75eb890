import { createHmac } from "node:crypto";
import { inspect } from "node:util";
import { agent, sleep, topic, type Topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";
import { metric, silent } from "../../../../test/support/mesh.ts";
import { startGateway } from "../gateway.ts";
import { checkGatewayOptions, type GatewayOptions } from "../options.ts";
import type { Signature } from "./kinds.ts";

const meshes = useGateways();
const schema = z.object({ n: z.coerce.number() });
const Main = topic("main", { schema, durable: true });
const Other = topic("other", { schema, durable: true });
const secret = "c2VjcmV0";
const github = { signature: "github", secret, events: { issues: Main } } as const;
const FORM = { "content-type": "application/x-www-form-urlencoded" };

const hex = (key: string, text: string) => createHmac("sha256", key).update(text).digest("hex");
const SIGN: Record<Signature, (body: string, key: string, time: number) => object> = {
  github: (body, key) => ({
    "x-hub-signature-256": `sha256=${hex(key, body)}`,
    "x-github-event": "issues",
    "x-github-delivery": "d1",
  }),
  stripe: (body, key, time) => ({
    "stripe-signature": `t=${time},v1=${hex(key, `${time}.${body}`)}`,
  }),
  slack: (body, key, time) => ({
    "x-slack-request-timestamp": time,
    "x-slack-signature": `v0=${hex(key, `v0:${time}:${body}`)}`,
  }),
  standard(body, key, time) {
    const mac = createHmac("sha256", Buffer.from(key, "base64")).update(`m1.${time}.${body}`);
    const signature = `v1,${mac.digest("base64")}`;
    return { "webhook-id": "m1", "webhook-timestamp": time, "webhook-signature": signature };
  },
};

/** Posts to the sender that has the name of its signature. */
function deliver(
  { url }: { url: string },
  signature: Signature,
  event: object | string,
  { key = secret, ageS = 0, headers = {} } = {},
): Promise<Response> {
  const body = typeof event === "string" ? event : JSON.stringify(event);
  const signed = SIGN[signature](body, key, Math.floor(Date.now() / 1_000) - ageS);
  return fetch(`${url}/senders/${signature}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...signed, ...headers },
    body,
  });
}

async function stored(contract: Topic = Main): Promise<unknown[]> {
  const values: unknown[] = [];
  const mesh = await meshes.join();
  const reader = await mesh.subscribe(contract, (value) => values.push(value), { from: "all" });
  await reader.caughtUp;
  return values;
}

function recordingLog() {
  const lines: string[] = [];
  const record = (...said: unknown[]) => void lines.push(inspect(said, { depth: 8 }));
  const levels = { debug: record, info: record, warn: record, error: record };
  const log: typeof silent = { ...silent, ...levels, child: () => log };
  return { log, lines };
}

test.each([
  ["github", "issues.opened", { action: "opened" }, {}, 202],
  ["stripe", "invoice.paid", { id: "evt_1", type: "invoice.paid" }, { pending: 2 }, 202],
  ["slack", "message", { event_id: "Ev1", event: { type: "message" } }, { retry: 1 }, 200],
  ["standard", "user", { type: "user.created" }, { retry: 1 }, 202],
] as const)(
  "an event of %s is stored once, under either secret and at any gateway",
  async (signature, kind, fields, changed, status) => {
    const sender = { signature, secret: [secret, "bmV3"], events: { [kind]: Main } };
    const options = { callers: {}, senders: { [signature]: sender } };
    const [first, second] = [await meshes.gateway(options), await meshes.gateway(options)];
    const event = { ...fields, n: 1 };

    expect((await first.post(`/senders/${signature}`, event)).status).toBe(401);
    expect((await deliver(first, signature, event, { key: "b2xk" })).status).toBe(401);
    for (const ageS of signature === "github" ? [] : [400, -400])
      expect((await deliver(first, signature, event, { ageS })).status).toBe(401);
    expect(await stored()).toEqual([]);

    const unsigned = { headers: { "ce-type": "another" } };
    expect((await deliver(first, signature, event, unsigned)).status).toBe(status);
    const again = { key: "bmV3", ageS: 60, headers: { "idempotency-key": "unsigned" } };
    expect((await deliver(second, signature, { ...event, ...changed }, again)).status).toBe(status);
    expect(await stored()).toEqual([{ n: 1 }]);
  },
);

test("a repeat is dropped after the dedupe with which the same process has opened the topic", async () => {
  const mesh = await meshes.join();
  await mesh.publish(topic("main", { schema, durable: { dedupe: "1s" } }), { n: 0 });
  await using gateway = await startGateway(mesh, { port: 0, senders: { github } });
  await deliver(gateway, "github", { n: 1 });
  expect(await stored()).toEqual([{ n: 0 }, { n: 1 }]);
  await sleep(2_500);
  expect((await deliver(gateway, "github", { n: 1 })).status).toBe(202);
  expect(await stored()).toEqual([{ n: 0 }, { n: 1 }]);
  expect(await mesh.topics.list()).toMatchObject([{ dedupeMs: 4 * 86_400_000 }]);
});

test("two deliveries of GitHub with equal bodies are two events", async () => {
  const gateway = await meshes.gateway({ senders: { github } });
  for (const id of ["d1", "d2", "d1", "d2"])
    await deliver(gateway, "github", { n: 1 }, { headers: { "x-github-delivery": id } });
  expect(await stored()).toEqual([{ n: 1 }, { n: 1 }]);
});

test.each([{}, { bodyBytes: 1_048_576 }])(
  "a signed body that is too large gets 413, and is counted and logged, with the limits %o",
  async (limits) => {
    const { log, lines } = recordingLog();
    const gateway = await meshes.gateway({ callers: {}, limits, senders: { github } }, { log });
    const event = { n: 1, text: "x".repeat(1_100_000) };
    const body = new Blob([JSON.stringify(event)]).stream();
    const chunked = { method: "POST", body, duplex: "half" } as const;
    for (const response of [
      await deliver(gateway, "github", event),
      await fetch(`${gateway.url}/senders/github?access_token=pxk_1`, chunked),
    ]) {
      expect(response.status).toBe(413);
      expect(await response.text()).toContain("1048576 bytes");
    }
    const labels = { sender: "github", outcome: "unread" };
    expect(await metric(gateway.mesh, "plexus_gateway_deliveries_total", labels)).toBe(2);
    expect(lines.filter((line) => line.includes("github was not accepted"))).toHaveLength(1);
    expect(lines.join()).not.toContain("pxk_");
  },
);

test("the most specific entry chooses the topic, and each outcome is counted", async () => {
  const { log, lines } = recordingLog();
  const events = { issues: Main, "issues.closed": Other };
  const senders = { github: { ...github, events, keepInvalid: false } };
  const gateway = await meshes.gateway({ senders }, { log });
  await deliver(gateway, "github", { action: "closed_twice", n: 1 });
  await deliver(gateway, "github", { action: "closed", n: 2 });
  const ping = await deliver(gateway, "github", {}, { headers: { "x-github-event": "ping" } });
  expect([ping.status, await ping.json()]).toEqual([200, { stored: false, kind: "ping" }]);
  for (const bad of ['{"n":"x"}', "{", "", `{"n":1,"x":${"[".repeat(9e3)}${"]".repeat(9e3)}}`]) {
    expect((await deliver(gateway, "github", bad)).status).toBe(400);
    expect((await deliver(gateway, "github", bad, { key: "wrong" })).status).toBe(401);
  }
  expect((await deliver(gateway, "stripe", {})).status).toBe(404);

  expect([await stored(Main), await stored(Other)]).toEqual([[{ n: 1 }], [{ n: 2 }]]);
  const counts = ["accepted", "ignored", "failed", "refused"].map((outcome) =>
    metric(gateway.mesh, "plexus_gateway_deliveries_total", { sender: "github", outcome }),
  );
  expect(await Promise.all(counts)).toEqual([2, 1, 4, 4]);
  expect(lines.filter((line) => line.includes("was not accepted"))).toHaveLength(5);
});

test("Slack's tests of the URL are answered, and its forms are published", async () => {
  const slack = { signature: "slack", secret, events: { "/ask": Main, "*": Other } } as const;
  const gateway = await meshes.gateway({ senders: { slack } });
  const answer = async (event: object | string, options = {}) => {
    const response = await deliver(gateway, "slack", event, options);
    return [response.status, await response.text()];
  };
  const challenge = { type: "url_verification", challenge: "abc" };
  expect(await answer(challenge)).toEqual([200, "abc"]);
  expect(await answer(challenge, { key: "wrong" })).toContain(401);
  expect(await answer("ssl_check=1&n=9", { key: "wrong", headers: FORM })).toEqual([200, ""]);
  expect(await answer("command=%2Fask&n=1", { headers: FORM })).toEqual([200, ""]);
  const payload = encodeURIComponent('{"type":"block_actions","n":2}');
  expect(await answer(`payload=${payload}`, { headers: FORM })).toEqual([200, ""]);
  expect([await stored(Main), await stored(Other)]).toEqual([[{ n: 1 }], [{ n: 2 }]]);
});

test("a key in the URL posts events if its entry allows that, and is not logged", async () => {
  const { log, lines } = recordingLog();
  const grid = testKey("grid", { publishes: ["main"], inUrl: true });
  const plain = testKey("plain", { publishes: ["main"] });
  const expired = testKey("grid", { publishes: ["main"], inUrl: true, expires: "2020-01-01" });
  const { url, post } = await meshes.gateway(
    {
      publishes: [Main],
      topics: [Main],
      callers: { keys: [grid.entry, plain.entry, expired.entry] },
      senders: { grid: { caller: "grid", events: { "com.shop": Other }, keepInvalid: false } },
    },
    { log },
  );
  const event = { specversion: "1.0", source: "/", id: "1", type: "com.shop.paid", data: { n: 1 } };
  const headers = { "content-type": "application/cloudevents+json", origin: "grid.example.com" };
  for (const path of ["/topics/main/events", "/senders/grid"]) {
    const handshake = await fetch(`${url}${path}?access_token=${grid.key}`, {
      method: "OPTIONS",
      headers: { "webhook-request-origin": "grid.example.com" },
    });
    expect(Object.fromEntries(handshake.headers)).toMatchObject({
      "webhook-allowed-origin": "grid.example.com",
      "webhook-allowed-rate": "*",
    });
    const status = async ({ key }: { key: string }, body: object, more = {}) =>
      (await post(`${path}?access_token=${key}`, body, { ...headers, ...more })).status;
    expect([await status(plain, event), await status(expired, event)]).toEqual([401, 401]);
    expect(await status(grid, event, { origin: "https://page.example.com" })).toBe(403);
    expect(await status(grid, { ...event, data: {} })).toBe(400);
    expect([await status(grid, event), await status(grid, event)]).toEqual([202, 202]);
  }
  expect((await post("/senders/grid", { type: "else" }, grid.headers)).status).toBe(200);
  expect((await post("/senders/grid", event, plain.headers)).status).toBe(403);
  for (const path of ["/agents", "/topics/main/events"])
    expect((await fetch(`${url}${path}?access_token=${grid.key}`)).status).toBe(401);
  expect([await stored(Main), await stored(Other)]).toEqual([[{ n: 1 }], [{ n: 1 }]]);
  const binary = { "ce-specversion": "1.0", "ce-source": "/", "ce-id": "2", "ce-type": "com.shop" };
  await post("/senders/grid", { type: "else", n: 2 }, { ...grid.headers, ...binary });
  expect(await stored(Other)).toEqual([{ n: 1 }, { n: 2 }]);
  expect(lines.join()).toContain("was not accepted");
  expect(lines.join()).not.toContain("pxk_");
});

test.each<[NonNullable<GatewayOptions["senders"]>[string], string]>([
  [{ events: github.events }, "either signature and secret, or caller"],
  [{ ...github, caller: "ci" }, "either signature and secret, or caller"],
  [{ events: github.events, caller: "ci" }, "an entry in callers.keys"],
  [{ ...github, verify: () => true }, "or verify"],
  [{ events: github.events, secret, verify: () => true }, "or verify"],
  [{ ...github, events: {} }, "names no topic"],
  [{ ...github, events: { "issues.*": Main } }, "cannot have a wildcard"],
  [{ ...github, events: { a: topic("a", { schema }) } }, "must be durable"],
  [{ ...github, events: { a: topic("a", { schema, durable: { keep: "1d" } }) } }, '"4d"'],
  [{ ...github, events: { a: topic("a", { schema, durable: { dedupe: "2m" } }) } }, '"4d"'],
])("mistake %# in a sender's options is refused", (sender, message) => {
  expect(() => checkGatewayOptions({ senders: { sender } })).toThrow(message);
});

test("a gateway does not start without a secret, or on a topic that forgets ids early", async () => {
  const senders = { github: { ...github, secret: undefined } };
  expect(() => checkGatewayOptions({ senders })).not.toThrow();
  await expect(meshes.gateway({ senders })).rejects.toThrow(/senders.github: .*variable set/);
  await (await meshes.join()).publish(topic("main", { schema, durable: { keep: "1h" } }), { n: 0 });
  await expect(meshes.gateway({ senders: { github } })).rejects.toThrow("ids for 3600 s");
});

test("a signed delivery is read like any other event", async () => {
  const Timed = topic("timed", { schema: z.record(z.string(), z.bigint()), durable: true });
  const gateway = await meshes.gateway({
    senders: { github: { ...github, events: { issues: Timed } } },
  });
  const data = '{"ns":1782898200123456789}';
  const whole = `{"specversion":"1.0","id":"1","source":"/db","type":"t","data":${data}}`;
  await deliver(gateway, "github", data);
  await deliver(gateway, "github", `payload=${encodeURIComponent(data)}`, { headers: FORM });
  const headers = { "content-type": "application/cloudevents+json" };
  await deliver(gateway, "github", whole, { headers });
  expect(await stored(Timed)).toEqual([1, 2, 3].map(() => ({ ns: 1782898200123456789n })));
});

const verify = ({ headers }: { headers: Headers }) => JSON.parse(headers.get("verdict")!) as true;

test("verify admits a delivery and names its id and kind, and each dropped kind is logged once", async () => {
  const { log, lines } = recordingLog();
  const senders = { shop: { verify, events: { "cart/paid": Main, note: Other } } };
  const { post } = await meshes.gateway({ callers: {}, senders }, { log });
  const verdicts = {
    '{"id":"a","kind":"cart/paid"}': 200,
    '{"kind":"cart/paid","id":"a"}': 200,
    '{"id":"b","kind":"cart/left"}': 200,
    true: 200,
    throws: 401,
    false: 401,
    '{"id":"c","kind":"cart/paid","valid":false}': 502,
    '{"kind":"forged"}': 502,
  };
  for (const [n, [verdict, status]] of Object.entries(verdicts).entries()) {
    const send = () => post("/senders/shop", { n, type: "note" }, { verdict });
    expect([(await send()).status, (await send()).status]).toEqual([status, status]);
  }
  expect([await stored(Main), await stored(Other)]).toEqual([[{ n: 0 }], [{ n: 3 }]]);
  expect(lines.filter((line) => line.includes("cart/left"))).toHaveLength(1);
  expect(lines.join()).toContain("SyntaxError");
});

test.each([
  { durable: { partitions: 2 }, key: ({ repo }: { repo: string }) => repo.trim() },
  { durable: true as const, subject: "forge.stars.{repo}" },
])(
  "bodies that miss the schema become dead letters that a mended schema handles, with %o",
  async (place) => {
    const Star = z.object({ repo: z.string(), at: z.date(), by: z.string() });
    const Stars = topic("stars.{repo}", { schema: Star, ...place });
    const Mended = topic("stars.{repo}", { schema: Star.partial({ by: true }), ...place });
    const sender = { ...github, events: { issues: Stars } };
    const gateway = await meshes.gateway({ senders: { github: sender } });
    const [mesh, seen] = [await meshes.join(), [] as unknown[]];
    const host = (on: Topic) =>
      mesh.host(agent("fan", { capabilities: { count: { on } } }), {
        count: (one) => void seen.push(one),
      });
    const first = await host(Stars);
    const star = { repo: "a", at: new Date(0) };
    const broken = [{ at: star.at, by: "b" }, { repo: null }, { ...star, at: "soon" }, "null"];
    for (const body of [star, star, ...broken])
      expect((await deliver(gateway, "github", body)).status).toBe(202);
    expect((await deliver(gateway, "github", {}, { key: "wrong" })).status).toBe(401);
    await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(5);
    const labels = { sender: "github", outcome: "invalid" };
    expect(await metric(gateway.mesh, "plexus_gateway_deliveries_total", labels)).toBe(6);
    await first.drain();
    await host(Mended);
    await mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry"));
    await expect.poll(() => seen).toEqual([star]);
  },
);
