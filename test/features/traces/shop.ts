import { agent, entity, topic } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { z } from "zod";
import { deployment } from "../../support/models.ts";

const Item = z.object({ item: z.string() });

export const Shop = agent("shop", {
  capabilities: {
    order: { input: Item, output: z.string() },
    pack: { input: Item, output: z.string(), durable: true },
  },
});
const Packed = topic("packed", { schema: Item });
const Stock = entity("stock", {
  partitions: 1,
  state: z.number(),
  initial: 0,
  events: { counted: z.null() },
  fold: { counted: (times) => times + 1 },
  commands: { count: { input: z.null(), output: z.number() } },
});

/** An order is a call that submits a task, which runs a graph, whose model calls a tool that commands an entity. It answers with the task's id. */
export async function openShop(mesh: Mesh): Promise<AsyncDisposable> {
  const stack = new AsyncDisposableStack();
  const server = stack.use(await startModelServer());
  server.always(({ messages }) =>
    messages.length === 1
      ? { kind: "reply", toolCalls: [{ name: "count", input: {} }] }
      : { kind: "reply", text: "Seven are left: <b>ship it</b>.\u001b[2J" },
  );
  const groups = { default: { deployments: [deployment(server, { model: "small" })] } };
  const models = stack.use(await openModels({ fleet: mesh, groups }));
  const count = tool("count", {
    description: "Counts",
    input: z.object({}),
    run: () => mesh.get(Stock, "all").count(null),
  });
  const graph = new StateGraph({ item: z.string(), why: z.string() }, { name: "check" })
    .addNode("advise", async ({ item }, effects) => ({
      why: (await models.run("clerk", { prompt: item, tools: [count] }, { effects })).text,
    }))
    .addEdge(START, "advise")
    .addEdge("advise", END)
    .compile();
  await mesh.host(Stock, {
    count(_, context) {
      context.emit("counted", null);
      return 7;
    },
  });
  await hostGraph(mesh, graph);
  await mesh.subscribe(Packed, () => undefined);
  await mesh.host(Shop, {
    async order(input) {
      if (input.item === "") throw new Error("nothing was ordered");
      const task = await mesh.submit(Shop, "pack", input, { key: input.item });
      await task.result();
      return task.id;
    },
    async pack(input) {
      await remoteGraph(mesh, graph).invoke(input, { thread: input.item });
      await mesh.publish(Packed, input);
      return "packed";
    },
  });
  return stack;
}

/** The spans of an order, each indented below its parent. */
export const ORDER_SPANS = `call shop.order
 invoke_agent shop.order
  submit shop.pack
   invoke_agent shop.pack
    send workflow-check.invoke
     invoke_workflow workflow-check.invoke
      step advise
       chat small
       execute_tool count
        send stock.count
         process stock.count
       chat small
    publish packed
     process packed`.split("\n");

/** A graph that asks a person between two steps. */
export const refund = new StateGraph({ amount: z.number(), paid: z.boolean() }, { name: "refund" })
  .addNode("approve", ({ amount }, context) => ({
    paid: context.interrupt(`Refund ${amount}?`, z.boolean()),
  }))
  .addNode("pay", () => ({}))
  .addEdge(START, "approve")
  .addEdge("approve", "pay")
  .addEdge("pay", END)
  .compile();
