// The rights of each agent. With `plexus dev --secure`, the broker refuses all else.
import { role } from "plexus";
import { serviceContracts } from "plexus/gateway";
// After a change of the contracts in Python: npx plexus run desk --describe service/desk.json
import description from "./service/desk.json" with { type: "json" };

export const { agent: Desk, topics } = serviceContracts(description);
export const Tickets = topics["tickets.{customer}"];
export const Replies = topics["replies.{customer}"];

/** The Python service acts through its host, and so within this role, whatever it declares. */
export const desk = role("desk", {
  hosts: [Desk], // includes the right to read the topic in its contract
  publishes: [Replies],
  operates: ["questions"], // to ask for approvals
  models: true,
});

export const monitor = role("monitor", {
  operates: ["inspect", "observe"],
  reads: [Desk],
  subscribes: [Tickets],
});

/** A person on call, and the service `cli` of compose.production.yaml. */
export const operator = role("operator", {
  operates: ["inspect", "observe", "drain", "halt", "audit", "questions"],
  reads: [Desk],
  deadLetters: [Desk],
  publishes: [Tickets],
  subscribes: [Tickets, Replies],
});
