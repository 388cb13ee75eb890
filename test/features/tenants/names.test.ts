import { agent, runningHandler } from "@plexus/core";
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
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const as = <T>(tenant: string, work: () => T) => runningHandler.forTenant(tenant, work);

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
