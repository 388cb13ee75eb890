import { assistant } from "@plexus/assistant";
import { agent, entity, topic } from "@plexus/core";
import { END, START, StateGraph } from "@plexus/workflow";
import { z } from "zod";

const schema = z.object({
  id: z.string(),
  customer: z.string(),
  text: z.string(),
  kind: z.enum(["plain", "approved", "retried", "dead"]),
});

export const Tickets = topic("tickets.{id}", { schema, durable: true });
export const Sorted = topic("sorted.{id}", { schema, durable: true });

export const Desk = agent("desk", {
  capabilities: { sort: { on: { topic: Tickets, budget: { calls: 100 } } }, reply: { on: Sorted } },
});

export const Customer = entity("customer", {
  state: z.object({ tickets: z.number() }),
  initial: { tickets: 0 },
  events: { filed: z.object({}) },
  fold: { filed: ({ tickets }) => ({ tickets: tickets + 1 }) },
  commands: { file: { input: z.void(), output: z.void() } },
});

export const Replies = agent("replies", {
  capabilities: {
    word: { input: z.string(), output: z.string(), idempotent: true },
    send: { input: z.string(), output: z.void(), durable: true },
  },
});

export const report = new StateGraph({ text: z.string() }, { name: "report" })
  .addNode("write", ({ text }) => ({ text: `About ${text}` }))
  .addNode("check", ({ text }) => ({ text: text.trim() }))
  .addEdge(START, "write")
  .addEdge("write", "check")
  .addEdge("check", END)
  .compile();

export const support = assistant("support", { instructions: "You help customers." });
