import { Session } from "node:inspector/promises";
import type { TaskContext } from "@plexus/mesh";

/*
 * Runs one handler of each kind, and prints the functions of core/src/guessing that V8 has counted meanwhile.
 * Arguments: "keys" or "strings", the broker's address, the mesh's name, and a model server's address.
 */

const [form, servers, name, baseUrl] = process.argv.slice(2) as [string, string, string, string];
const inspector = new Session();
inspector.connect();
await inspector.post("Profiler.enable");
// V8 may not count a function that has run before, so Plexus is loaded afterwards.
await inspector.post("Profiler.startPreciseCoverage", { callCount: true });
const { agent, topic } = await import("@plexus/core");
const { openModels, tool } = await import("@plexus/llm");
const { connect } = await import("@plexus/mesh");
const { Command, END, START, StateGraph, hostGraph, remoteGraph } =
  await import("@plexus/workflow");
const { z } = await import("zod");

/** Returns the functions that have run since the last call. */
async function guessed(): Promise<string[]> {
  const { result } = await inspector.post("Profiler.takePreciseCoverage");
  return result
    .filter(({ url }) => url.includes("/core/src/guessing/"))
    .flatMap(({ url, functions }) =>
      functions
        .filter(({ ranges }) => ranges[0]!.count > 0)
        .map(({ functionName }) => `${url.split("/guessing/")[1]} ${functionName}`),
    );
}

const hasKeys = form === "keys";
const keyed = (step: string) => (hasKeys ? { key: [step, 1] as const } : {});
const retry = { attempts: 2, first: 1, max: 1 };
const Orders = topic("orders", { schema: z.string(), durable: true });
const Days = topic("days", { schema: z.string(), durable: true });
const Invoices = topic("invoices", { schema: z.string(), durable: true });
const task = { input: z.string(), output: z.void(), durable: { retry } } as const;
const Shop = agent("shop", {
  capabilities: { bill: task, mail: task, ask: task, sell: { on: Orders, durable: { retry } } },
});

await using mesh = await connect({ servers, mesh: name, http: false });
await using llm = await openModels({
  groups: { default: { deployments: [{ model: "m", baseUrl }] } },
});

const failed = new Set<string>();
/** Makes parallel and nested effects, and fails once for each kind so that they are replayed. */
async function charge(kind: string, context: Pick<TaskContext, "effect">): Promise<void> {
  const one = (item: string) =>
    context.effect(hasKeys ? ["order", item] : `order ${item}`, () =>
      context.effect(hasKeys ? ["charge"] : "charge", () => item),
    );
  await Promise.all(["a", "b"].map(one));
  if (failed.size < failed.add(kind).size) throw new Error("The bank is offline.");
}

await mesh.host(Shop, {
  mail() {},
  async bill(order, context) {
    context.emit(Invoices, order);
    await charge("task", context);
  },
  async sell(order, context) {
    await mesh.publish(Invoices, "draft", { id: `draft ${order}` });
    await mesh.submit(Shop, "mail", order, { key: `mail-${order}` });
    context.emit(Invoices, order);
    await charge("listener", context);
  },
  async ask(prompt, context) {
    const tools = [tool("act", { description: "Acts", input: z.object({}), run: () => "done" })];
    await llm.run("clerk", { prompt, tools }, { effects: context, ...keyed("ask") });
    if (context.attempt === 1) throw new Error("The printer is offline.");
  },
});

const graph = new StateGraph({}, { name: "approval" })
  .addNode(
    "approve",
    async (_, context) => {
      await charge("node", context);
      context.sleep(1, keyed("pause"));
      await context.until(() => true, keyed("open"));
      context.waitFor("paid", { timeout: 1, ...keyed("paid") });
      context.interrupt("Ship?", z.boolean(), keyed("ship"));
      return {};
    },
    { retry },
  )
  .addEdge(START, "approve")
  .addEdge("approve", END)
  .compile();
await hostGraph(mesh, graph);

const kinds: Record<string, () => Promise<unknown>> = {
  task: async () => (await mesh.submit(Shop, "bill", "first")).result(),
  "tool loop": async () => (await mesh.submit(Shop, "ask", "Act.")).result(),
  async listener() {
    const billed = Promise.withResolvers<void>();
    await using _ = await mesh.subscribe(Invoices, (one) => {
      if (one === "second") billed.resolve();
    });
    await mesh.publish(Orders, "second");
    await billed.promise;
  },
  async "named subscription"() {
    const charged = Promise.withResolvers<void>();
    const handler = (_: string, context: Pick<TaskContext, "effect">) =>
      charge("subscription", context).then(charged.resolve);
    await using _ = await mesh.subscribe(Days, handler, { name: "books" });
    await mesh.publish(Days, "monday");
    await charged.promise;
  },
  async node() {
    const runs = remoteGraph(mesh, graph);
    await runs.invoke({}, { thread: "t" });
    while ((await runs.getState("t")).interrupts.length === 0)
      await new Promise((resolve) => setTimeout(resolve, 20));
    await runs.invoke(new Command({ resume: true }), { thread: "t" });
  },
};

await guessed(); // loading a module runs its top level
const counted: Record<string, string[]> = {};
for (const [kind, run] of Object.entries(kinds)) counted[kind] = await run().then(guessed);
console.log(`guessed ${JSON.stringify(counted)}`);
