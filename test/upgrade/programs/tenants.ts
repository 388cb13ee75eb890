// Hosts a graph and a task that ask. With "submits", it gives each work of two tenants and of none.
import { agent } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { z } from "zod";

const mesh = await connect();
const graph = new StateGraph({ sure: z.boolean() }, { name: "refund" })
  .addNode("ask", (_, ctx) => ({ sure: ctx.interrupt("Pay?", z.boolean()) }))
  .addEdge(START, "ask")
  .addEdge("ask", END)
  .compile();
const job = { input: z.object({}), output: z.unknown(), durable: true } as const;
const Refunds = agent("refunds", { capabilities: { pay: job, ship: job } });
await hostGraph(mesh, graph);
await mesh.host(Refunds, {
  pay: graphTask(mesh, graph),
  ship: async (_, { id }) => (await mesh.questions.ask("Ship?", { key: id })).answer,
});
for (const tenant of process.argv[2] === "submits" ? ["north", "south", "default"] : []) {
  for (const name of ["pay", "ship"] as const) await mesh.submit(Refunds, name, {}, { tenant });
}
console.log("ready");
