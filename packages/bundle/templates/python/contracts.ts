// The contracts. After a change, `npx node write-models.ts` writes service/models.py again.
import { agent, topic } from "plexus";
import { z } from "zod";

export const Ticket = z.object({ customer: z.string(), text: z.string() });
export const Reply = z.object({ customer: z.string(), text: z.string() });
/** The input of the model's tool. */
export const Refund = z.object({ order: z.string() });

/** The broker stores each ticket. Tickets of one customer run in order, and customers run side by side. */
export const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
export const Replies = topic("replies.{customer}", { schema: Reply, durable: true });

/** Subscribes to the tickets. Its handler is in service/desk.py. */
export const Desk = agent("desk", {
  capabilities: { answer: { on: { topic: Tickets, from: "all", budget: { calls: 100 } } } },
});
