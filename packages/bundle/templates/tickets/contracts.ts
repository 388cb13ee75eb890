// What agents offer. Hosts and callers import this file, and nothing of each other.
import { agent, entity, topic } from "plexus";
import { z } from "zod";

export const Category = z.enum(["refund", "change", "booking", "other"]);

/** The broker stores each ticket. Tickets of one customer run in order, and customers run side by side. */
export const Tickets = topic("tickets.{customer}", {
  schema: z.object({ customer: z.string(), text: z.string() }),
  durable: true,
});

/** Subscribes to the tickets. Each one runs as a task, in any process that has a free slot. */
export const Triage = agent("triage", {
  capabilities: { sort: { on: { topic: Tickets, from: "all", budget: { calls: 100 } } } },
});

/** Sharded by consistent hashing: one process at a time owns each customer. */
export const Customer = entity("customer", {
  state: z.object({ tickets: z.number(), latest: Category.optional() }),
  initial: { tickets: 0 },
  events: { filed: z.object({ category: Category }) },
  fold: { filed: ({ tickets }, { category }) => ({ tickets: tickets + 1, latest: category }) },
  commands: { file: { input: Category, output: z.object({ number: z.number() }) } },
});

const Reply = z.object({ customer: z.string(), number: z.number(), text: z.string() });

/** Each reply is a task, which the broker keeps until it is sent. */
export const Replies = agent("replies", {
  capabilities: { send: { input: Reply, output: z.void(), durable: true } },
});
