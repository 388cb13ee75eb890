// What each agent may do. With `plexus dev --secure`, the broker refuses all else.
import { role } from "plexus";
import { Customer, Replies, Tickets, Triage } from "./contracts.ts";
import { Outage } from "./stand-in.ts";

export const triage = role("triage", {
  hosts: [Triage], // includes the right to read the topic in its contract
  commands: [Customer],
  submits: [Replies],
  models: true,
  reads: [Outage],
});

export const customer = role("customer", { hosts: [Customer] });

export const replies = role("replies", { hosts: [Replies] });

export const monitor = role("monitor", {
  operates: ["inspect", "observe"],
  reads: [Triage, Customer, Replies],
  subscribes: [Tickets],
});

/** A person on call, and the service `cli` of compose.production.yaml. */
export const operator = role("operator", {
  operates: ["inspect", "observe", "drain", "halt", "audit", "questions"],
  reads: [Triage, Customer, Replies],
  deadLetters: [Triage, Customer, Replies],
  publishes: [Tickets],
  subscribes: [Tickets],
});
