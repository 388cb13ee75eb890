import { MeshError, agent, journal, state, topic } from "@plexus/core";
import { openModels, readModelCalls } from "@plexus/llm";
import { connect, type Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import {
  END,
  START,
  StateGraph,
  conversation,
  hostGraph,
  remoteGraph,
  sum,
} from "@plexus/workflow";
import { z } from "zod";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

const Mailer = agent("mailer", {
  capabilities: { send: { input: z.number(), output: z.string(), durable: true } },
});
const Orders = topic("orders", { schema: z.object({ n: z.number() }), durable: {} });
const Ledger = journal("ledger", { events: { moved: z.number() } });
const Flags = state("flags", { schema: z.number() });

/** Of 100 runs, one fails and five wait for a person. */
const review = new StateGraph({ n: z.number(), text: z.string() }, { name: "review" })
  .addNode("draft", ({ n }) => ({ text: `Synthetic draft ${n}. `.repeat(10) }))
  .addNode("check", ({ n }, ctx) => {
    if (n % 100 === 0) throw new Error(`Draft ${n} is unsound.`);
    if (n % 20 === 1) ctx.interrupt(`Publish ${n}?`, z.boolean());
  })
  .addEdge(START, "draft")
  .addEdge("draft", "check")
  .addEdge("check", END)
  .compile();

const chat = new StateGraph(
  { left: sum(), messages: conversation() },
  { name: "chat", maxSteps: 1e6 },
)
  .addNode("say", ({ left }) => ({
    left: -1,
    messages: [{ role: "assistant", text: `Synthetic turn, ${left} to go.` }],
  }))
  .addEdge(START, "say")
  .addConditionalEdges("say", ({ left }) => (left > 0 ? "say" : END), ["say", END])
  .compile();

let mesh: Mesh;

async function each(from: number, to: number, work: (n: number) => Promise<unknown>, atOnce = 100) {
  let next = from;
  const worker = async (): Promise<void> => {
    while (next < to) await work(next++);
  };
  await Promise.all(Array.from({ length: atOnce }, worker));
}

function intended(error: MeshError): void {
  if (error.code !== "AGENT_FAILED") throw error;
}

/** Fills a mesh with synthetic work, and stays as its host. */
const consoleMesh = {
  async open({ servers, namespace }: Place) {
    process.env["PLEXUS_LOG_LEVEL"] = "error"; // runs fail on purpose
    mesh = await connect({
      servers,
      mesh: namespace,
      traces: { sample: 0.01, store: true },
    });
    await mesh.host(Mailer, {
      send(n) {
        if (n % 50 !== 0) return `sent ${n}`;
        throw new MeshError("AGENT_FAILED", `Mailbox ${n} is full.`, { retryable: false });
      },
    });
    await Promise.all([hostGraph(mesh, review), hostGraph(mesh, chat), mesh.hostWorkspaces()]);
  },

  /** Of 100, two become dead letters and two stay queued. */
  tasks: (from: number, to: number) =>
    each(
      from,
      to,
      async (n) => {
        if (n % 50 === 1) await mesh.submit(Mailer, "send", n, { delay: "1d" });
        else await (await mesh.submit(Mailer, "send", n)).result().catch(intended);
      },
      400,
    ),

  async runs(from: number, to: number) {
    const graph = remoteGraph(mesh, review);
    await each(from, to, (n) => graph.invoke({ n }, { thread: `draft-${n}` }).catch(intended));
  },

  async longRun(events: number) {
    await remoteGraph(mesh, chat).invoke({ left: events }, { thread: "long" });
  },

  async data(size: number) {
    const [ledger, flags] = [mesh.journal(Ledger), mesh.state(Flags)];
    await (await mesh.subscribe(Orders, () => {}, { name: "billing" })).unsubscribe();
    await each(0, size, async (n) => {
      await mesh.publish(Orders, { n });
      await ledger.append(`account-${n}`, { type: "moved", data: n });
      await flags.set(`flag-${n}`, n);
    });
    const shop = mesh.workspace("shop", { agent: "ada" });
    await shop.write("cart.ts", "one\n");
    await mesh.workspace("shop", { agent: "bob" }).write("cart.ts", "two\n", { base: 1 });
    await each(0, size / 50, (n) => shop.write(`file-${n}.ts`, `${n}\n`), 1);
    const { promise, resolve, reject } = Promise.withResolvers<{ id: string }>();
    shop
      .write("cart.ts", "three\n", { base: 1, resolve: "escalate", onConflict: resolve })
      .catch(reject);
    return (await promise).id;
  },

  async schedulesAndModels(size: number) {
    const yearly = { cron: "0 8 1 7 *", agent: "mailer", capability: "send", input: 2 };
    await each(0, size, (n) => mesh.schedules.set(`digest-${n}`, yearly), 10);
    await using server = await startModelServer();
    const groups = { default: { deployments: [{ model: "stub", baseUrl: server.url }] } };
    await using llm = await openModels({ fleet: mesh, groups, calls: { content: true } });
    await each(0, size, (n) => llm.generate("writer", `Synthetic prompt ${n}`), 10);
  },

  async answers(limit: number) {
    const { questions } = await mesh.questions.list({ limit });
    await Promise.all(questions.map(({ id }) => mesh.questions.answer(id, true)));
  },

  /** Of things that have a page of their own. */
  async ids() {
    await mesh.traces.flush();
    const [task] = await mesh.tasks.deadLetters.list({ limit: 1 });
    const [trace] = await mesh.traces.list({ limit: 1 });
    const [call] = await readModelCalls(mesh, { limit: 1 });
    return { task: task!.id, trace: trace!.id, call: call!.id };
  },
};

export type ConsoleMesh = typeof consoleMesh;
serve(consoleMesh);
