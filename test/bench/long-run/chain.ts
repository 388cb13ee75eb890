import { randomBytes } from "node:crypto";
import { agent, topic } from "@plexus/core";
import { z } from "zod";

const schema = z.object({ id: z.string(), text: z.string(), label: z.string().optional() });

/** The text of the one ticket that becomes a dead letter. */
export const BAD = "bad";

/** A ticket of 2 kB with a key of its own. */
export function newTicket() {
  return { id: randomBytes(5).toString("hex"), text: randomBytes(1_500).toString("base64") };
}

/** Four listeners and three topics. Two listeners pass the ticket on, and two only read it. */
export function chain(keepMs: number) {
  const durable = { keep: keepMs, dedupe: keepMs };
  const Tickets = topic("tickets.{id}", { schema, durable });
  const Sorted = topic("sorted.{id}", { schema, durable });
  const Drafts = topic("drafts.{id}", { schema, durable });
  const steps = [
    { name: "triage", on: Tickets, next: Sorted },
    { name: "risk", on: Sorted },
    { name: "drafter", on: Sorted, next: Drafts },
    { name: "replies", on: Drafts },
  ].map(({ name, on, next }) => ({
    next,
    contract: agent(name, { capabilities: { handle: { on } } }),
  }));
  return { Tickets, steps };
}
