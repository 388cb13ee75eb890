import { agent, entity, topic } from "@plexus/core";
import { z } from "zod";

/** A customer's nth ticket, from 0. */
export const Ticket = z.object({ customer: z.string(), n: z.int() });
export type Ticket = z.infer<typeof Ticket>;
export const nameOf = ({ customer, n }: Ticket): string => `${customer}/${n}`;

/** `label` is the model's answer. */
const Labeled = Ticket.extend({ label: z.string() });
export type Labeled = z.infer<typeof Labeled>;

export const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
export const Sorted = topic("sorted.{customer}", { schema: Labeled, durable: true });
export const Triage = agent("triage", { capabilities: { sort: { on: Tickets } } });

export const Mailer = agent("mailer", {
  capabilities: { reply: { input: Labeled, output: z.void(), durable: true } },
});

export const Customer = entity("customer", {
  partitions: 4,
  state: z.array(z.int()),
  initial: [],
  events: { noted: z.int() },
  fold: { noted: (state, n) => [...state, n] },
  commands: {
    note: { input: Labeled, output: z.void() },
    noted: { input: z.null(), output: z.array(z.int()) },
  },
});

/** What a ticket's handler does after it has published. */
export const secondStep = ({ n }: Ticket) =>
  (["nothing", "submit", "command", "send", "nothing"] as const)[n % 5]!;

/** The events that one host handles at a time. */
export const SLOTS = 32;

/** Two listeners that take groups. Only the keys of `strict` wait for their dead letters. */
export const Archive = agent("archive", {
  capabilities: {
    strict: { on: { topic: Tickets, gather: { events: 3 }, afterDeadLetter: "wait" } },
    lenient: { on: { topic: Tickets, gather: { events: 3 } } },
  },
});

/** One execution of a handler of the archive, with its times. */
const Filing = z.object({
  listener: z.enum(["strict", "lenient"]),
  tickets: z.array(Ticket),
  beganAt: z.number(),
  endedAt: z.number(),
});
export type Filing = z.infer<typeof Filing>;
export const Filed = topic("filed", { schema: Filing, durable: true });

/** A listener whose events are delivered again soon, so that short faults make hosts contest them. */
export const Clerk = agent("clerk", {
  capabilities: { file: { on: Tickets, durable: { ackWait: "3s", deliveries: 100 } } },
});

/** A line of a clerk's host. The execution `run` has begun, or has returned or been aborted. */
export interface Sign extends Ticket {
  readonly run: number;
  readonly is: "begun" | "returned" | "aborted";
  readonly at: number;
}
