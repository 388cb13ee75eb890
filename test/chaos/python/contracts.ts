import { agent, topic } from "@plexus/core";
import { z } from "zod";

const Ticket = z.object({ customer: z.string(), number: z.int() });
export const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
export const Replies = topic("replies.{customer}", { schema: Ticket, durable: true });
export const Desk = agent("desk", {
  capabilities: { answer: { on: { topic: Tickets, from: "all" } } },
});

/** Dollars for a million tokens. */
export const PRICE = { input: 1, output: 2 };
