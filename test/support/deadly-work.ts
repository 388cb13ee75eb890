import { agent, entity, journal, topic } from "@plexus/core";
import { z } from "zod";
import { sized } from "./size.ts";
import { scaled } from "./time.ts";

/* The contracts of test/e2e/agents/deadly.ts. Each piece of work has its own name as its input. */

export const DEATHS = sized(4, 10);
const named = { input: z.string(), output: z.null() };
const durable = { ackWait: scaled(2_000), deliveries: DEATHS } as const;

export const Mill = agent("mill", {
  capabilities: { grind: { ...named, durable }, order: { ...named, output: z.string(), durable } },
});
export const Sacks = topic("sacks.{name}", {
  schema: z.object({ name: z.string() }),
  durable: { partitions: 4 },
});
export const Silo = entity("silo", {
  state: z.null(),
  initial: null,
  events: {},
  fold: {},
  commands: { fill: named },
  partitions: 4,
  lease: scaled(1_000),
});
export const Harvest = journal("harvest", { events: { reaped: z.string() } });
