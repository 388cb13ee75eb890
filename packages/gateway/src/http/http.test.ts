import { once } from "node:events";
import { get } from "node:http";
import { agent, state, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";
import { Orders, eventsOf, hostRefunds, jsonOf } from "../../../../test/support/http.ts";
import { fired, gate, inTurn, metric, upTo } from "../../../../test/support/mesh.ts";

const t = useGateways();
const SSE = { accept: "text/event-stream" };
const text = { input: z.string(), output: z.string() };
const Tree: z.ZodType = z.object({ children: z.array(z.lazy(() => Tree)) });
const Noise = topic("noise", { schema: z.string() });
const Flags = state("flags", { schema: z.string() });
const Desk = agent("desk", {
  capabilities: {
    echo: text,
    copy: { input: Tree, output: z.array(Tree) },
    spell: { ...text, stream: z.string() },
    file: { ...text, durable: true },
  },
});

async function hostDesk() {
  const mesh = await t.join();
  const canceled = gate();
  let filed = 0;
  await mesh.host(Desk, {
    echo: (input) => input,
    copy: (tree) => [tree],
    async *spell(word, { signal }) {
      for (const letter of word) {
        if (letter === "!") throw new Error("too loud");
        if (letter === "…") await fired(signal).then(() => canceled.open());
        yield letter;
      }
      return word;
    },
    file: (input) => `${input} ${++filed}`,
  });
  return { mesh, canceled };
}

test("a call takes and gives JSON, a stream gives events, and leaving cancels it", async () => {
  const { canceled } = await hostDesk();
  const g = await t.gateway();
  const spell = async (word: string) => eventsOf(await g.post("/agents/desk/spell", word, SSE));
  expect(await jsonOf(g.post("/agents/desk/echo", "grüß"))).toBe("grüß");
  expect(await jsonOf(g.post("/agents/desk/spell", "ab"))).toBe("ab");
  expect(await Array.fromAsync(await spell("a\n"))).toEqual([
    { event: "chunk", data: "a" },
    { event: "chunk", data: "\n" },
    { event: "result", data: "a\n" },
  ]);
  expect(await Array.fromAsync(await spell("a!"))).toMatchObject([
    { data: "a" },
    { event: "error", data: { error: { code: "AGENT_FAILED" } } },
  ]);
  const endless = await spell("a…");
  await endless.next();
  await endless.return();
  await canceled.opened;
});

test("a request with an Idempotency-Key runs once, at whichever gateways it arrives", async () => {
  await hostDesk();
  const both = [await t.gateway(), await t.gateway()];
  const file = (n: number, input: string, key: string) =>
    both[n % 2]!.post("/agents/desk/file", input, { "idempotency-key": key });
  expect(
    new Set(await Promise.all(upTo(6).map((n) => jsonOf(file(n, "a", n < 3 ? "k" : '"k"'))))),
  ).toEqual(new Set(["a 1"]));
  expect((await file(0, "b", "k")).status).toBe(409);
  expect(await jsonOf(file(0, "a", "other"))).toBe("a 2");
});

test("a task is submitted at one gateway, and watched, answered and canceled at another", async () => {
  await hostRefunds(await t.join());
  const [one, two] = [await t.gateway(), await t.gateway()];
  const submit = () => one.post("/agents/refunds/pay", {}, { prefer: "respond-async, wait=20" });
  const [first, second] = [await submit(), await submit()];
  const [path, other] = [first.headers.get("location")!, second.headers.get("location")!];
  expect([first.status, (await jsonOf(first)).question.text]).toEqual([202, "Pay?"]);
  const watch = async ({ url }: typeof one) => eventsOf(await fetch(url + path, { headers: SSE }));
  const [cut, whole] = [await watch(one), await watch(two)];
  await one.close();
  expect(await Array.fromAsync(cut)).toMatchObject([{ data: { state: "input_required" } }]);
  expect((await two.post(`${path}/answer`, { answer: "perhaps" })).status).toBe(400);
  expect(
    await jsonOf(two.post(`${path}/answer`, { answer: true }, { prefer: "wait=20" })),
  ).toMatchObject({ state: "completed" });
  expect((await Array.fromAsync(whole)).at(-1)!.data.result).toEqual({ sure: true });
  expect((await two.post(`${path}/cancel`, undefined)).status).toBe(409);
  for (const _ of upTo(2))
    expect((await jsonOf(two.post(`${other}/cancel`, undefined))).state).toBe("canceled");
  expect((await jsonOf(fetch(`${two.url}/tasks?limit=1`))).tasks).toMatchObject([
    { state: "canceled" },
  ]);
});

test("events resume at another gateway, also for a reader that had got none", async () => {
  const mesh = await t.join();
  const publish = (n: number) => inTurn(["a", "b"], (shop) => mesh.publish(Orders, { shop, n }));
  const [one, two] = [await t.gateway({ topics: [Orders] }), await t.gateway({ topics: [Orders] })];
  const follow = async ({ url }: typeof one, id = "") =>
    eventsOf(
      await fetch(`${url}/topics/orders/events?shop=a`, { headers: { "last-event-id": id } }),
    );
  await publish(-1);
  const first = await follow(one);
  await one.close();
  let { id } = (await Array.fromAsync(first))[0]!;
  await publish(0);
  const publishing = inTurn(upTo(60).slice(1), publish);
  const heard: number[] = [];
  while (heard.length < 60) {
    for await (const event of await follow(two, id)) {
      ({ id } = event);
      if (heard.push(event.data.n) % 20 === 0) break;
    }
  }
  await publishing;
  expect(heard).toEqual(upTo(60));
});

test("a reader that does not read is dropped, and the others get every event", async () => {
  const mesh = await t.join();
  const g = await t.gateway({ topics: [Noise], limits: { open: 2 } });
  const url = `${g.url}/topics/noise/events`;
  const stalled = get(url, { agent: false });
  await once(stalled, "response");
  const reading = eventsOf(await fetch(url));
  for (let n = 0; (await metric(g.mesh, "plexus_gateway_connections")) > 1; n++) {
    expect(n).toBeLessThan(500);
    await mesh.publish(Noise, String(n).padEnd(100_000));
    expect(Number((await reading.next()).value!.data)).toBe(n);
  }
  const later = [await fetch(url), await fetch(url)];
  expect(later.map(({ status }) => status)).toEqual([200, 429]);
  stalled.destroy();
});

test("a burst of small events drops no reader that reads", async () => {
  const g = await t.gateway({ topics: [Noise] });
  const events = eventsOf(await fetch(`${g.url}/topics/noise/events`));
  const [sent, heard] = [upTo(20_000).map(String), [] as string[]];
  await inTurn(sent, (n) => g.mesh.publish(Noise, n));
  for await (const { data } of events) if (heard.push(data) === sent.length) break;
  expect(heard).toEqual(sent);
});

test("a state is read and watched, also one that is larger than what may wait for a reader", async () => {
  const flags = (await t.join()).state(Flags);
  await inTurn(upTo(20), (n) => flags.set(`a/${n}`, "x".repeat(300_000)));
  const url = `${(await t.gateway({ states: [Flags] })).url}/states/flags`;
  expect((await jsonOf(fetch(url))).keys).toHaveLength(20);
  expect((await jsonOf(fetch(`${url}/a%2F7`))).key).toBe("a/7");
  const changes = eventsOf(await fetch(url, { headers: SSE }));
  await inTurn(upTo(20), () => changes.next());
  await flags.remove("a/3");
  expect((await changes.next()).value!.data).toEqual({ key: "a/3", revision: expect.any(Number) });
});

test("odd requests are refused with a reason", async () => {
  await hostDesk();
  const g = await t.gateway({ topics: [Orders, Noise], states: [Flags] });
  const read = (path: string) => fetch(g.url + path);
  const echo = (headers: Record<string, string>) => g.post("/agents/desk/echo", "a", headers);
  const cases = [
    [g.post("/agents/desk/echo", undefined), 400, "string"],
    [g.post("/agents/desk/spell", 1, SSE), 400, "string"],
    [g.post("/agents/desk/spell", "a", { ...SSE, "idempotency-key": "k" }), 400, "twice"],
    [g.post("/agents/dsek/echo", "a"), 404, "desk"],
    [g.post("/agents/%ff/__proto__", "a"), 404, "No agent"],
    [echo({ "content-type": "text/plain" }), 415, "application/json"],
    [echo({ "idempotency-key": "" }), 400, "255"],
    [echo({ prefer: "respond-async" }), 400, "not durable"],
    [echo({ prefer: "wait=soon" }), 400, "whole number"],
    [read("/agents/desk/echo"), 405, "POST"],
    [read("/tasks/*"), 404, "no task"],
    [read("/tasks?limit=0"), 400, "200"],
    [g.post("/tasks/a/answer", {}), 400, "body.answer"],
    [read("/topics/orders/events?after=-1"), 400, "whole number"],
    [read("/topics/orders/events?shpo=a"), 400, "no parameter"],
    [read("/topics/orders/last?shop=%3E"), 404, "no such event"],
    [read("/topics/noise/events?after=1"), 400, "not durable"],
    [read("/topics/gateway-tasks/events"), 404, "No topic"],
    [read(`/states/flags/${"k".repeat(5_000)}`), 404, "no key"],
    [g.post("/webhooks", []), 400, "object"],
  ] as const;
  const answers = cases.map(async ([answer]) => [
    (await answer).status,
    (await jsonOf(answer)).error.message,
  ]);
  expect(await Promise.all(answers)).toEqual(
    cases.map(([, status, says]) => [status, expect.stringContaining(says)]),
  );
  for (const path of ["/agents", "/topics/noise/events"])
    expect((await fetch(g.url + path, { method: "HEAD" })).status).toBe(200);
});

test("OpenAPI describes what the caller may use, its references hold, and each route needs a key", async () => {
  await hostDesk();
  const { entry, headers } = testKey("ada", {
    agents: ["desk.copy", "desk.spell", "desk.file"],
    topics: ["orders"],
  });
  const g = await t.gateway({
    topics: [Orders, Noise],
    states: [Flags],
    callers: { keys: [entry] },
  });
  const document = await jsonOf(fetch(`${g.url}/openapi.json`, { headers }));
  const whole = JSON.stringify(document);
  expect(whole).not.toMatch(/echo|noise/);
  expect(document.components.schemas["desk.copy.input"].properties.children.items.$ref).toContain(
    "desk.copy.input",
  );
  for (const [, path] of whole.matchAll(/"\$ref":"#\/?([^"]*)"/g))
    expect(document).toHaveProperty(path!.split("/"));
  for (const path of [
    ...Object.keys(document.paths),
    "/openapi.json",
    "/agents",
    "/agents/desk",
    "/topics",
    "/states",
  ]) {
    for (const method of Object.keys(document.paths[path] ?? { get: {} }))
      expect([path, (await fetch(g.url + path, { method })).status]).toEqual([path, 401]);
  }
});
