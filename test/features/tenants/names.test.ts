import { BaseCheckpointSaver, MemorySaver } from "@langchain/langgraph";
import { agent, currentWork, forTenant } from "@plexus/core";
import { explain } from "@plexus/gateway/why";
import { memory, openMemory, type CallOptions } from "@plexus/llm";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  append,
  hostGraph,
  remoteGraph,
} from "@plexus/workflow";
import { langGraphJournal, langGraphSaver } from "@plexus/workflow/langgraph";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { asking, drafting, hosted } from "../../support/writer.ts";

const meshes = useMeshes();
const models = useModels();
const as = <T>(tenant: string, work: () => T) => forTenant(tenant, work);

test("facts belong to the tenant of the work, unless they are shared", async () => {
  const notes = openMemory(await meshes.join(), memory("notes"));
  const [ann, shared] = [notes.about("ann"), notes.about("ann", { shared: true })];
  const texts = async (facts: typeof ann) => (await facts.list()).map(({ text }) => text);
  await as("n/e", () => ann.remember("Owes 40"));
  await ann.remember("Is public");
  expect(await as("south", () => texts(ann))).toEqual([]);
  expect(await as("n/e", () => texts(notes.about("ann")))).toEqual(["Owes 40"]);
  expect(await texts(notes.about("ann", { tenant: "n%2Fe" }))).toEqual(["Owes 40"]);
  expect(await as("south", () => texts(shared))).toEqual(["Is public"]);
});

test("a tenant has its own cached answers and idempotency keys", async () => {
  const server = await models.server();
  const llm = await models.open({ groups: { desk: { deployments: [deployment(server)] } } });
  const cold = { prompt: "Sum up.", temperature: 0 };
  const ask = async (options: CallOptions = {}) =>
    (await llm.generate("desk", cold, { idempotencyKey: "sum", ...options })).cache;
  expect(await ask({ tenant: "north" })).toBe("miss");
  expect([await as("north", ask), await as("south", ask)]).toEqual(["hit", "miss"]);
  expect(new Set(server.calls.map(({ headers }) => headers["idempotency-key"])).size).toBe(2);
  expect(await ask({ tenant: "north", cache: "shared" })).toBe("miss");
  expect(await ask({ tenant: "south", cache: "shared" })).toBe("hit");
});

test("tenants that choose one id have a decision each", async () => {
  const mesh = await meshes.join();
  const decide = (tenant: string, answer: string) =>
    as(tenant, () => mesh.decide("Lend?", { id: "loan 3", voters: { clerk: () => answer } }));
  const get = (tenant: string) => as(tenant, () => mesh.decisions.get("loan 3"));
  const [north, south] = [await decide("north", "yes"), await decide("south", "no")];
  expect([north.value, south.value]).toEqual(["yes", "no"]);
  expect([await decide("north", "?"), await decide("south", "?")]).toEqual([north, south]);
  expect([await get("north"), await get("south")]).toEqual([north, south]);
  await expect(get("west")).rejects.toMatchObject({ code: "NO_DECISION" });
});

test.each([
  ["default", "north"],
  ["north", "default"],
])("a decision of %s is not that of %s", async (first, second) => {
  const mesh = await meshes.join();
  for (const tenant of [first, second, first]) {
    const voters = { clerk: () => tenant };
    expect((await as(tenant, () => mesh.decide("Who?", { id: "7", voters }))).value).toBe(tenant);
    expect((await as(tenant, () => mesh.decisions.get("7"))).value).toBe(tenant);
  }
  await expect(as("west", () => mesh.decisions.get("7"))).rejects.toThrow("no decision");
});

test("a tenant lists only its own decisions, and work without a tenant lists all", async () => {
  const mesh = await meshes.join();
  const tenants = ["north", "south", "default"];
  for (const tenant of tenants) {
    const options = { id: "7", thread: "loans", voters: { clerk: () => tenant } };
    await as(tenant, () => mesh.decide("Who?", options));
  }
  const list = async (tenant: string, options = {}) =>
    (await as(tenant, () => mesh.decisions.list(options))).map(({ value }) => value);
  expect(await list("north", { limit: 1 })).toEqual(["north"]);
  expect(await list("south")).toEqual(["south"]);
  expect(await list("south", { thread: "loans" })).toEqual(["south"]);
  expect(await list("default")).toEqual(tenants.toReversed());
});

test("a schedule belongs to the tenant whose work has set it, and fires for it", async () => {
  const mesh = await meshes.join();
  const job = { input: z.string(), output: z.null(), durable: true } as const;
  const Bell = agent("bell", { forgettable: true, capabilities: { ring: job } });
  const rung: string[] = [];
  const ring = (how: string) => (rung.push(`${how} for ${currentWork().tenant}`), null);
  await mesh.host(Bell, { ring });
  const graph = new StateGraph({ how: z.string() }, { name: "chime" })
    .addNode("ring", ({ how }) => (ring(how), {}))
    .addEdge(START, "ring")
    .addEdge("ring", END)
    .compile();
  await hostGraph(mesh, graph);
  const { schedules } = mesh;
  const spec = { agent: Bell, capability: "ring", input: "task", every: "1d" } as const;
  await as("north", () => schedules.set("noon", { ...spec, about: "ann" }));
  await as("north", () => schedules.set("dusk", { graph, input: { how: "run" }, at: Date.now() }));
  await schedules.set("common", spec);
  for (const name of ["noon", "common"]) {
    await expect(as("south", () => schedules.set(name, spec))).rejects.toThrow("not this tenant's");
    for (const verb of ["get", "pause", "resume", "trigger"] as const)
      await expect(as("south", () => schedules[verb](name) as Promise<unknown>)).rejects.toThrow(
        "no schedule",
      );
    expect(await as("south", () => schedules.remove(name))).toBe(false);
  }
  const names = async () => (await schedules.list()).map(({ name }) => name);
  expect(await as("north", names)).toEqual(["dusk", "noon"]);
  await schedules.set("noon", { ...spec, about: "ann" });
  await schedules.trigger("noon");
  await expect
    .poll(() => rung.toSorted(), { timeout: 10_000 })
    .toEqual(["run for north", "task for north"]);
  await as("south", () => mesh.forget("ann"));
  expect(await names()).toEqual(["common", "dusk"]);
});

test.each(["in memory", "on the broker"])(
  "a tenant does not reach another's thread of a hosted LangGraph graph, %s",
  async (where) => {
    const journal = langGraphJournal("writer");
    const saver =
      where === "in memory"
        ? new MemorySaver()
        : langGraphSaver(await meshes.join(), journal, BaseCheckpointSaver);
    const graph = drafting(asking, saver);
    const { writer } = await hosted(meshes, graph);
    const thread = "essay";
    const start = () => writer.invoke({ input: { topic: "owls" }, thread });
    const resume = () => writer.resume({ thread, resume: true });
    await as("north", start);
    const uses: (() => Promise<unknown>)[] = [
      start,
      resume,
      () => writer.getState({ thread }),
      () => writer.stream({ input: { topic: "mud" }, thread }),
    ];
    for (const use of uses) await expect(as("south", use)).rejects.toThrow("another tenant");
    expect((await writer.getState({ thread })).interrupts).toHaveLength(1);
    expect(await as("north", resume)).toMatchObject({ output: { drafts: ["about owls"] } });
    const history = graph.getStateHistory({ configurable: { thread_id: thread } });
    expect(await Array.fromAsync(history)).toHaveLength(4);
    await saver.deleteThread(thread);
    expect((await as("south", start)).status).toBe("waiting");
  },
);

test("a run does not inherit the state of another tenant's thread", async () => {
  const graph = new StateGraph({ lines: append(z.string()) })
    .addNode("note", () => ({}))
    .addEdge(START, "note")
    .addEdge("note", END)
    .compile({ checkpointer: new MemoryCheckpointer() });
  const run = (tenant: string) =>
    as(tenant, () => graph.invoke({ lines: [tenant] }, { thread: "ledger" }));
  await run("north");
  await expect(run("south")).rejects.toMatchObject({ code: "CONFLICT" });
  expect((await run("north")).output).toEqual({ lines: ["north", "north"] });
});

test("a tenant's work neither reads nor steers another tenant's thread", async () => {
  const graph = new StateGraph({ word: z.string() }, { name: "vault" })
    .addNode("ask", (_, ctx) => ({ word: String(ctx.interrupt("Which word?")) }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await hostGraph(await meshes.join(), graph);
  const vault = remoteGraph(await meshes.join(), graph);
  const thread = "door";
  const answer = (resume: string) => vault.invoke(new Command({ resume }), { thread });
  await as("north", () => vault.invoke({ word: "" }, { thread }));
  const uses: (() => Promise<unknown>)[] = [
    () => vault.getState(thread),
    () => vault.getStateHistory(thread),
    () => Array.fromAsync(vault.replay(thread, { mode: "values" })),
    () => vault.watch(thread).result,
    () => vault.fork(thread),
    () => vault.updateState(thread, { word: "mud" }),
    () => vault.signal(thread, "knock", 1),
    () => vault.applyTimeouts(thread),
    () => vault.cancel(thread),
    () => vault.delete(thread),
    () => answer("mud"),
  ];
  for (const use of uses) await expect(as("south", use)).rejects.toThrow("another tenant");
  expect((await vault.getState(thread)).status).toBe("waiting");
  expect((await as("north", () => answer("sesame"))).output).toEqual({ word: "sesame" });
  await expect(as("south", () => vault.delete(thread))).rejects.toThrow("another tenant");
  expect(await as("north", () => vault.delete(thread))).toBe(true);
  expect(await as("north", () => vault.delete(thread))).toBe(false);
});

test("why finds the ended task of a tenant that was second to use its key", async () => {
  const mesh = await meshes.join();
  const job = { input: z.int(), output: z.int(), durable: true } as const;
  const Till = agent("till", { capabilities: { close: job } });
  await mesh.host(Till, { close: (n) => n });
  const close = (tenant: string) => mesh.submit(Till, "close", 1, { tenant, key: "day 9" });
  const [north, south] = [await close("north"), await close("south")];
  await Promise.all([north.result(), south.result()]);
  const reader = await meshes.join();
  await expect(as("south", () => explain(reader, "day 9"))).rejects.toThrow(south.id);
});
