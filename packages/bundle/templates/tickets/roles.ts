// What each agent may do. With `plexus dev --secure`, the broker refuses all else.
import { role } from "plexus";
import { Customer, Replies, Triage } from "./contracts.ts";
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
