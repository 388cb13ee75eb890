import { agent, entity, state, topic } from "@plexus/core";
import type { ConnectOptions } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, inTurn, upTo, useMeshes } from "../../../../test/support/mesh.ts";
import { checkGatewayOptions, type GatewayOptions } from "../options.ts";
import { LOCAL, openFacade } from "./facade.ts";
import type { Identity } from "./authorizer.ts";

const meshes = useMeshes();
const text = { input: z.string(), output: z.string() };
const Desk = agent("desk", {
  capabilities: {
    echo: text,
    relay: text,
    hang: { ...text, timeout: "300ms" },
    later: { input: z.date(), output: z.bigint() },
    spell: { ...text, stream: z.string() },
    file: { ...text, durable: true },
  },
});

async function hostDesk() {
  const mesh = await meshes.join();
  const filed: string[] = [];
  const hosted = await mesh.host(Desk, {
    echo: (input) => input,
    relay: (input) => mesh.get(Desk).echo(input),
    hang: (_, { signal }) => fired(signal).then(() => Promise.reject(signal.reason)),
    later: (date) => BigInt(date.getTime()),
    async *spell(word) {
      yield* word;
      return word;
    },
    file: (input) => `${input} ${filed.push(input)}`,
  });
  return { mesh, hosted, filed };
}

async function replica(options: GatewayOptions = {}, connection: ConnectOptions = {}) {
  const facade = await openFacade(await meshes.join(connection), checkGatewayOptions(options));
  const as = (principal: string, rights: Partial<Identity> = {}) =>
    facade.callerFor({ ...LOCAL, principal, ...rights });
  return { ...facade, as, ada: as("key:ada") };
}

const fails = (work: Promise<unknown>, code: string) =>
  expect(work).rejects.toMatchObject({ code });

test("calls take and give JSON, and keep the timeout of the contract", async () => {
  await hostDesk();
  const { ada } = await replica();
  expect(await ada.call("desk", "later", "1970-01-01T00:00:01Z")).toBe("1000");
  expect(await Array.fromAsync(await ada.stream("desk", "spell", "ab"))).toEqual(["a", "b"]);
  const began = performance.now();
  await expect(ada.call("desk", "hang", "")).rejects.toThrow(/No answer came in time|deadline/);
  expect(performance.now() - began).toBeLessThan(5_000);
  await fails(ada.call("desk", "constructor", ""), "NO_CAPABILITY");
  await fails(ada.call("desk", "echo", "", { key: "once" }), "INVALID_INPUT");
});

test("a caller has what the gateway, its rights, its scopes and the view all allow", async () => {
  await hostDesk();
  const all = ["echo", "relay", "hang", "later", "file"];
  const but = (left: string) => all.filter((one) => one !== left).map((one) => `desk.${one}`);
  const { as } = await replica({ agents: but("relay"), views: { some: but("hang") } });
  const caller = as("a", {
    agents: but("later"),
    scopes: but("file").map((one) => `call:${one}`),
  }).view("some");
  expect(caller.agents().map((one) => Object.keys(one.capabilities))).toEqual([["echo"]]);
  await inTurn(all.slice(1), (one) => fails(caller.call("desk", one, ""), "NO_CAPABILITY"));
  await fails(caller.tasks.submit("desk", "file", ""), "NO_CAPABILITY");
  await fails(caller.stream("desk", "spell", ""), "NO_CAPABILITY");
  await expect(as("b", { agents: ["des"] }).call("desks", "echo", "")).rejects.toThrow(
    /offered to you\.$/,
  );
});

test("rate, budget and open calls are bounded for each caller", async () => {
  await hostDesk();
  const { as, ada } = await replica({ limits: { open: 1 } });
  const limited = () => as("a", { rate: { requests: 3, per: 60_000 } }).call("desk", "echo", "");
  await inTurn(upTo(3), limited);
  await expect(limited()).rejects.toMatchObject({
    status: 429,
    headers: { "retry-after": expect.any(String) },
  });
  await fails(as("b", { budget: { hops: 0 } }).call("desk", "relay", ""), "BUDGET_EXCEEDED");
  const first = ada.call("desk", "relay", "one");
  await fails(ada.call("desk", "echo", ""), "RATE_LIMITED");
  expect([await first, await ada.call("desk", "echo", "two")]).toEqual(["one", "two"]);
});

test("the catalog tells of agents that come and go, and one that is away takes tasks", async () => {
  const { catalog, ada } = await replica();
  const seen: number[] = [];
  catalog.watch(() => seen.push(ada.agents().length));
  const { mesh } = await hostDesk();
  await expect.poll(() => seen).toEqual([1]);
  await mesh.close();
  await expect.poll(() => seen).toEqual([1, 0]);
  const [kept, dropped] = [
    await ada.tasks.submit("desk", "file", "a"),
    await ada.tasks.submit("desk", "file", "b"),
  ];
  expect(await ada.tasks.cancel(dropped.id)).toBe(true);
  await hostDesk();
  expect(await ada.tasks.result(kept.id)).toBe("a 1");
  expect(await ada.tasks.get(dropped.id)).toMatchObject({ state: "canceled" });
});

test("a gateway that starts while an agent has no instance takes its tasks, if it offers it", async () => {
  const { mesh, hosted } = await hostDesk();
  await replica();
  await expect.poll(() => mesh.bucket("gateway").keys()).toContain("contract-desk");
  await hosted.drain();
  const [late, other] = [await replica(), await replica({ agents: ["clerk"] })];
  expect(late.ada.agents()).toEqual([]);
  await fails(other.ada.tasks.submit("desk", "file", "a"), "NO_AGENT");
  await late.ada.tasks.submit("desk", "file", "a");
  const { filed } = await hostDesk();
  await expect.poll(() => filed).toEqual(["a"]);
});

test("tasks and their keys belong to their caller, at every replica", async () => {
  const { filed } = await hostDesk();
  const [one, two] = [await replica(), await replica()];
  const { id } = await one.ada.tasks.submit("desk", "file", "a", { key: "k", meta: { n: 1 } });
  expect(await two.ada.call("desk", "file", "a", { key: "k" })).toBe("a 1");
  expect(await two.ada.tasks.get(id)).toMatchObject({ result: "a 1", meta: { n: 1 } });
  await expect(two.ada.tasks.submit("desk", "file", "other", { key: "k" })).rejects.toMatchObject({
    code: "CONFLICT",
    message: expect.stringContaining('key "k" was used'),
  });

  const bob = two.as("key:bob", { tenant: "acme" });
  for (const { tasks } of [bob, two.as("key:ada", { agents: ["desk.echo"] })]) {
    const tries = [
      tasks.get(id),
      tasks.result(id),
      tasks.cancel(id),
      tasks.answer(id, 1),
      tasks.watch(id).next(),
      tasks.get("*"),
    ];
    await Promise.all(tries.map((work) => fails(work, "NO_TASK")));
    expect((await tasks.list()).tasks).toEqual([]);
  }
  await bob.call("desk", "file", "b", { key: "k" });
  expect(filed).toEqual(["a", "b"]);

  await inTurn(["c", "d"], (key) => one.ada.call("desk", "file", key, { key }));
  const first = await two.ada.tasks.list({ limit: 2 });
  expect(first.tasks.map(({ result }) => result)).toEqual(["d 4", "c 3"]);
  expect(await one.ada.tasks.list({ cursor: first.next })).toMatchObject({
    tasks: [{ id }],
    next: undefined,
  });
});

test("a task shows its workflow's questions, and takes only answers that fit", async () => {
  const graph = new StateGraph({ sure: z.boolean(), euros: z.number() }, { name: "refund" })
    .addNode("ask", (_, ctx) => ({
      sure: ctx.interrupt("Pay?", z.boolean(), { for: "caller" }),
      euros: ctx.interrupt("How much?", z.number(), { for: "caller" }),
    }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  const Refunds = agent("refunds", {
    capabilities: { pay: { input: z.object({}), output: z.unknown(), durable: true } },
  });
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  const [pay, looking, seen] = [graphTask(mesh, graph), gate(), gate()];
  let executions = 0;
  await mesh.host(Refunds, {
    async pay(input, ctx) {
      if (++executions === 2) {
        looking.open();
        await seen.opened;
      }
      return pay(input, ctx);
    },
  });
  const { tasks } = (await replica()).ada;
  const { id } = await tasks.submit("refunds", "pay", {});
  await looking.opened; // for an answer, by itself
  expect(await tasks.get(id)).toMatchObject({
    state: "input_required",
    question: { text: "Pay?" },
  });
  await fails(tasks.answer(id, "perhaps"), "INVALID_INPUT");
  seen.open();
  const asked: string[] = [];
  for await (const { question } of tasks.watch(id)) {
    if (!question) continue;
    asked.push(question.text);
    await fails(tasks.answer(id, "perhaps"), "INVALID_INPUT");
    await tasks.answer(id, asked.length === 1 ? true : 7, question.id);
    await fails(tasks.answer(id, 8, question.id), "CONFLICT");
  }
  expect(asked).toEqual(["Pay?", "How much?"]);
  expect(await tasks.result(id)).toEqual({ sure: true, euros: 7 });
});

test("entities and graphs are offered only by name, and execute once for a key", async () => {
  let runs = 0;
  const Counter = entity("counter", {
    partitions: 1,
    state: z.null(),
    initial: null,
    events: { added: z.null() },
    fold: { added: () => null },
    commands: { add: { input: z.bigint(), output: z.number() } },
  });
  const graph = new StateGraph({ n: z.number() }, { name: "count" })
    .addNode("count", () => ({ n: ++runs }))
    .addEdge(START, "count")
    .addEdge("count", END)
    .compile();
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  await mesh.host(Counter, {
    add(_, ctx) {
      ctx.emit("added", null);
      return ++runs;
    },
  });
  expect((await replica()).ada.agents()).toEqual([]);
  const { ada, as } = await replica({ agents: ["counter", "workflow-count"] });
  for (const _ of upTo(2)) {
    expect(await ada.call("counter", "add", { key: "a", input: "1" }, { key: "k" })).toBe(1);
    expect(await ada.call("workflow-count", "run", {}, { key: "k" })).toEqual({ n: 2 });
  }
  await expect(ada.call("counter", "add", { key: "a", input: "2" }, { key: "k" })).rejects.toThrow(
    'key "k" was used',
  );
  expect(as("thrifty", { budget: { usd: 1 } }).agents()).toEqual([]);
});

test("a reader that resumes gets each event once and in order, while more are published", async () => {
  const Bars = topic("bars.{symbol}", {
    schema: z.object({ symbol: z.string(), n: z.number() }),
    durable: true,
  });
  const { ada, as, mesh } = await replica({ topics: [Bars] });
  let n = 0;
  const publish = () => inTurn(upTo(40), () => mesh.publish(Bars, { symbol: "A", n: ++n }));
  await publish();
  const [positions, slow]: [unknown[], ReturnType<typeof gate>] = [[], gate()];
  await ada.topics.follow("bars", ({ position }) => (positions.push(position), slow.opened), {
    after: 10,
  });
  await ada.topics.follow("bars", () => positions.push("wrong"), { where: { symbol: "*" } });
  await publish();
  slow.open();
  await publish();
  await expect.poll(() => positions.length).toBe(110);
  const upToDate: unknown[] = [];
  await ada.topics.follow("bars", ({ position }) => upToDate.push(position), { after: 120 });
  await publish();
  await expect.poll(() => positions).toEqual(upTo(161).slice(11));
  await expect.poll(() => upToDate).toEqual(upTo(161).slice(121));
  await fails(as("b", { topics: [] }).topics.last("bars"), "NO_TOPIC");
});

test("states are read only by those who may, and replicas have the same keys", async () => {
  const Flags = state("flags", { schema: z.bigint() });
  const [one, two] = [await replica({ states: [Flags] }), await replica()];
  await one.mesh.state(Flags).set("a", 1n);
  expect(await one.ada.states.get("flags", "a")).toMatchObject({ value: "1" });
  for (const { states } of [two.ada, one.as("b", { states: [] })])
    await expect(states.keys("flags")).rejects.toThrow("No state");
  const [a, same, other] = await Promise.all([
    one.secrets.signingKey("a"),
    two.secrets.signingKey("a"),
    two.secrets.signingKey("b"),
  ]);
  expect([a.equals(same), a.equals(other)]).toEqual([true, false]);
});

test("the audit trail has tasks and refusals without a person's name, and calls only if asked to", async () => {
  await hostDesk();
  const [{ as, mesh }, eager] = [
    await replica({}, { audit: true }),
    await replica({}, { audit: { calls: "all" } }),
  ];
  const ada = as("token:ada", { agents: ["desk.file", "desk.echo"] });
  await ada.call("desk", "echo", "");
  await ada.tasks.submit("desk", "file", "");
  await fails(ada.call("desk", "relay", ""), "NO_CAPABILITY");
  await mesh.audit.flush();
  await eager.ada.call("desk", "echo", "");
  await eager.mesh.audit.flush();
  expect(await Array.fromAsync(mesh.audit.read({ action: "gateway" }))).toMatchObject([
    { action: "gateway.submit", actor: `token:${ada.owner}` },
    { action: "gateway.call", outcome: "refused" },
    { action: "gateway.call", actor: "key:ada", target: "desk.echo" },
  ]);
});

const courier = (input: z.ZodType) =>
  agent("courier", { capabilities: { carry: { input, output: z.unknown(), durable: true } } });

test("a task does not run without a field of the schema that the gateway has shown", async () => {
  const Parcel = z.object({ to: z.string() });
  const mesh = await meshes.join();
  const newer = await mesh.host(courier(Parcel.extend({ cold: z.boolean() })), { carry() {} });
  const { tasks } = (await replica()).ada;
  await mesh.queues.pause("courier");
  const { id } = await tasks.submit("courier", "carry", { to: "Graz", cold: true });
  await newer.drain();
  await mesh.host(courier(Parcel), { carry() {} });
  await mesh.queues.resume("courier");
  await expect
    .poll(() => mesh.tasks.deadLetters.list(), { timeout: 20_000 })
    .toMatchObject([{ id, message: expect.stringContaining("the field cold") }]);
});
