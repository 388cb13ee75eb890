// What agents offer. Hosts and callers import this file, and nothing of each other.
import { entity, topic } from "plexus";
import { z } from "zod";

/** Stored by the broker; the prices of one symbol stay in order. */
export const Prices = topic("prices.{symbol}", {
  schema: z.object({ symbol: z.string(), at: z.number(), cents: z.number() }),
  durable: { partitions: 4, keep: "1h" },
});

/** Each symbol has one owner, which executes its orders one after the other. */
export const Book = entity("book", {
  state: z.object({ shares: z.number() }),
  initial: { shares: 0 },
  events: { traded: z.object({ shares: z.number() }) },
  fold: { traded: (state, { shares }) => ({ shares: state.shares + shares }) },
  commands: { order: { input: z.number(), output: z.object({ shares: z.number() }) } },
});
