// What agents offer. Hosts and callers import this file, and nothing of each other.
import { agent } from "plexus";
import { z } from "zod";

export const Ticket = z.object({ text: z.string() });

export const Triage = agent("triage", {
  capabilities: {
    // idempotent: if an instance dies, another one answers
    assess: { input: Ticket, output: z.object({ refund: z.number() }), idempotent: true },
  },
});

export const Desk = agent("desk", {
  capabilities: {
    // durable: the broker keeps each ticket until it is resolved
    resolve: { input: Ticket, output: z.object({ reply: z.string() }), durable: true },
  },
});
