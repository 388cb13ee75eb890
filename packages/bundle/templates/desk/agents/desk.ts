import { connect, shutdownSignal } from "plexus";
import { END, START, StateGraph, graphTask, hostGraph } from "plexus/workflow";
import { z } from "zod";
import { Desk, Ticket, Triage } from "../contracts.ts";

const mesh = await connect({ name: "desk" });

const state = { text: z.string(), refund: z.number(), approved: z.boolean(), reply: z.string() };
const ticket = new StateGraph(state, {
  name: "ticket",
  input: Ticket,
  output: Desk.capabilities.resolve.output,
})
  .addNode("assess", ({ text }) => mesh.get(Triage).assess({ text }), { retry: { attempts: 10 } })
  .addNode("approve", ({ refund }, ctx) => ({
    // The run stops here until a person answers, for days if need be.
    approved:
      refund <= 50 || ctx.interrupt(`Refund ${refund} euros?`, z.boolean(), { key: ["refund"] }),
  }))
  .addNode("answer", async ({ refund, approved }, ctx) => {
    if (refund === 0) return { reply: "Thank you for your message." };
    if (!approved) return { reply: "We cannot refund this." };
    await ctx.effect(["pay"], () => console.log(`paying ${refund} euros`)); // recorded: not repeated
    return { reply: `We have refunded ${refund} euros.` };
  })
  .addEdge(START, "assess")
  .addEdge("assess", "approve")
  .addEdge("approve", "answer")
  .addEdge("answer", END)
  .compile();

await hostGraph(mesh, ticket);
await mesh.host(Desk, { resolve: graphTask(mesh, ticket) }); // each task is one run of the graph

await shutdownSignal();
await mesh.close(); // finishes what it has begun
