import { agent, entity, topic } from "@plexus/core";
import { z } from "zod";

export const KINDS = ["publish", "submit", "command", "stored"] as const;
const order = z.object({
  key: z.string(),
  sends: z.array(z.object({ kind: z.enum(KINDS), item: z.string() })),
  /** How many of the sends the first host makes. */
  cut: z.number(),
  /** What the next host does: the same, give each send an id, or change the last value sent. */
  change: z.enum(["none", "id", "value"]),
});
export type Order = z.infer<typeof order>;

export const Orders = topic("orders", { schema: order, durable: true, key: ({ key }) => key });
export const Notes = topic("notes", { schema: z.string(), durable: true });
export const Sender = agent("sender", {
  capabilities: { send: { on: Orders, durable: { ackWait: "1s" } } },
});
export const Mailer = agent("mailer", {
  capabilities: { mail: { input: z.string(), output: z.void(), durable: true } },
});
export const Basket = entity("basket", {
  partitions: 1,
  state: z.array(z.string()),
  initial: [],
  events: { added: z.string() },
  fold: { added: (items, item) => [...items, item] },
  commands: {
    add: { input: z.string(), output: z.void() },
    list: { input: z.number(), output: z.array(z.string()) },
  },
});
