import { agent, topic } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { metric, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const patiently = { timeout: 60_000, interval: 50 };
/** Longer than a test may take, so a drain ends only if its handlers leave or finish. */
const hosting = { drainTimeout: "10m" } as const;

const Loans = topic("loans.{id}", { schema: z.object({ id: z.string() }), durable: true });
const task = { input: z.string(), output: z.unknown(), durable: true } as const;
const Lender = agent("lender", { capabilities: { grant: { on: Loans }, review: task } });
const Bank = agent("bank", {
  capabilities: {
    debit: { input: z.string(), output: z.void() },
    rate: { input: z.void(), output: z.void(), idempotent: true },
  },
});

type Handler = (mesh: Mesh, id: string, context: TaskContext) => Promise<unknown>;

const ask = (mesh: Mesh, id: string, more?: object) =>
  mesh.questions.ask(`Grant ${id}?`, { key: id, ...more });

/** Runs each handler for one loan on a host that is then drained beside a new one. */
async function deploy(handlers: Record<string, Handler>) {
  const [starts, ends, warnings] = [[] as string[], [] as string[], [] as string[]];
  const log = { ...silent, warn: (_: unknown, text?: string) => void warnings.push(text!) };
  async function host() {
    const mesh = await meshes.join({ log });
    async function grant({ id }: { id: string }, context: TaskContext) {
      starts.push(id);
      await handlers[id]!(mesh, id, context);
      ends.push(id);
    }
    const review = (id: string) => (id === "keyless" ? mesh.questions.ask("Sure?") : ask(mesh, id));
    return { mesh, hosted: await mesh.host(Lender, { grant, review }, hosting) };
  }
  const ids = Object.keys(handlers).toSorted();
  const staff = await meshes.join();
  const old = await host();
  for (const id of ids) await staff.publish(Loans, { id });
  const open = async () => (await staff.questions.list()).questions;
  await expect.poll(open, patiently).toHaveLength(ids.length);
  const next = await host();
  const drained = old.hosted.drain();
  async function approve() {
    for (const { id } of await open()) await staff.questions.answer(id, true);
    await expect.poll(() => ends.toSorted(), patiently).toEqual(ids);
    await drained;
    expect(await metric(next.mesh, "plexus_repeats_total")).toBe(0);
    expect(warnings).toEqual([]);
  }
  const restarted = () => ids.filter((id) => starts.indexOf(id) < starts.lastIndexOf(id));
  return { ids, drained, approve, restarted };
}

const review: Handler = async (mesh, id, context) =>
  (await mesh.submit(Lender, "review", id, { key: context.id })).result();

const refuse = () => Promise.reject(new Error("Refused."));

async function openModel() {
  const server = await models.server();
  const llm = await models.open({ groups: { default: { deployments: [deployment(server)] } } });
  return { server, llm };
}

test("handlers that only wait for a person leave a draining host, and repeat nothing", async () => {
  const steps: string[] = [];
  const { server, llm } = await openModel();
  const run = () => steps.push("tool");
  const pay = tool("pay", { description: "Pays", input: z.object({}), approve: true, run });
  server.next({ kind: "reply", toolCalls: [{ name: "pay", input: {} }] });
  await (await meshes.join()).host(Bank, { debit: (id) => void steps.push(id), rate() {} });
  const { ids, drained, approve, restarted } = await deploy({
    plain: (mesh, id) => ask(mesh, id),
    child: review,
    timer: (mesh, id) => ask(mesh, id, { signal: AbortSignal.timeout(1e6) }),
    inside: (mesh, id, context) =>
      context.effect(["outer"], () => context.effect(["inner"], () => ask(mesh, id))),
    async debit(mesh, id, context) {
      await context.effect(["debit"], () => mesh.get(Bank).debit(id));
      await ask(mesh, id);
    },
    async covered(mesh, id, context) {
      const debit = () => mesh.get(Bank).debit(id).then(refuse);
      await context.effect(["outer"], () => context.effect(["inner"], debit).catch(() => null));
      await ask(mesh, id);
    },
    catcher: (mesh, id, context) =>
      ask(mesh, id).catch(() => context.effect(["refuse"], () => steps.push("refused"))),
    loop(mesh, _, effects) {
      const options = { effects, key: ["loop"], onApproval: mesh.questions.approver() } as const;
      return llm.run("lender", { prompt: "Pay.", tools: [pay] }, options);
    },
  });
  await drained;
  await expect.poll(restarted, patiently).toEqual(ids);
  await approve();
  expect(steps.toSorted()).toEqual(["covered", "debit", "tool"]);
  expect(server.calls).toHaveLength(2);
}, 120_000);

test("a handler stays if starting it again would repeat something", async () => {
  const debits: string[] = [];
  const { server, llm } = await openModel();
  await (await meshes.join()).host(Bank, { debit: (id) => void debits.push(id), rate() {} });
  const graph = new StateGraph({ id: z.string() }, { name: "payout" })
    .addNode("debit", ({ id }) => (debits.push(id), {}))
    .addEdge(START, "debit")
    .addEdge("debit", END)
    .compile();
  await hostGraph(await meshes.join(), graph);
  const { approve, restarted } = await deploy({
    call: (mesh, id) =>
      mesh
        .get(Bank)
        .debit(id)
        .then(() => ask(mesh, id)),
    parent: (mesh, id, context) =>
      mesh
        .get(Bank)
        .debit(id)
        .then(() => review(mesh, id, context)),
    model: (mesh, id) => llm.generate("lender", "Risky?").then(() => ask(mesh, id)),
    unfinished: (mesh, id, context) =>
      context.effect(["both"], () =>
        mesh
          .get(Bank)
          .debit(id)
          .then(() => ask(mesh, id)),
      ),
    async failed(mesh, id, context) {
      const debit = () => mesh.get(Bank).debit(id).then(refuse);
      await context.effect(["debit"], debit).catch(() => ask(mesh, id));
    },
    async draft(mesh, id, context) {
      const draft = () => llm.generate("lender", `Why ${id}?`).then(refuse);
      await context.effect(["draft"], draft).catch(() => ask(mesh, id));
    },
    async run(mesh, id) {
      await remoteGraph(mesh, graph).invoke({ id });
      await ask(mesh, id);
    },
    // Its child would ask a second question elsewhere, so the child stays. The parent may go.
    keyless: review,
  });
  await expect.poll(restarted, patiently).toEqual(["keyless"]);
  await approve();
  expect(restarted()).toEqual(["keyless"]);
  expect(debits.toSorted()).toEqual(["call", "failed", "parent", "run", "unfinished"]);
  expect(server.calls).toHaveLength(2);
}, 120_000);

test("work beside a question finishes before its handler leaves", async () => {
  const steps: string[] = [];
  const gate = Promise.withResolvers<void>();
  const slowly = (step: string) => (steps.push(step), gate.promise);
  await (await meshes.join()).host(Bank, { debit() {}, rate: () => slowly("rate") });
  const { ids, drained, approve, restarted } = await deploy({
    effect: (mesh, id, context) =>
      Promise.all([context.effect(["slow"], () => slowly("effect")), ask(mesh, id)]),
    call: (mesh, id) => Promise.all([mesh.get(Bank).rate(), ask(mesh, id)]),
    plain: (mesh, id) => ask(mesh, id),
  });
  await expect.poll(restarted, patiently).toEqual(["plain"]);
  expect(steps.toSorted()).toEqual(["effect", "rate"]);
  gate.resolve();
  await drained;
  await expect.poll(restarted, patiently).toEqual(ids);
  await approve();
  expect(steps.filter((step) => step === "effect")).toHaveLength(1);
}, 120_000);

test("tasks that wait for a person hold no slot", async () => {
  const mesh = await meshes.join();
  const handlers = { grant() {}, review: (id: string) => id === "small" || ask(mesh, id) };
  await mesh.host(Lender, handlers, { taskConcurrency: 2, drainTimeout: 1 });
  for (const n of upTo(6)) await mesh.submit(Lender, "review", `large-${n}`);
  await vi.waitUntil(async () => (await mesh.questions.list()).questions.length === 6, patiently);
  expect(await (await mesh.submit(Lender, "review", "small")).result()).toBe(true);
});
