// Runs on the release and on today's build: everything here was there at the release.
import { agent, entity, journal, state, topic } from "@plexus/core";
import { z } from "zod";

export const Order = z.object({ id: z.string(), cents: z.number(), placed: z.date() });

export const Desk = agent("desk", {
  capabilities: {
    price: { input: z.string(), output: z.object({ by: z.string() }), idempotent: true },
    count: { input: z.number(), output: z.string(), stream: z.number() },
    settle: {
      input: Order,
      output: z.object({ by: z.string(), receipt: z.string(), day: z.date() }),
      durable: { retry: { attempts: 3 }, ackWait: "1s" },
    },
    refuse: { input: z.string(), output: z.string(), durable: true },
  },
});

/** No process hosts it before the upgrade. */
export const Archive = agent("archive", {
  capabilities: { keep: { input: z.string(), output: z.string(), durable: true } },
});

export const Fills = topic("fills.{account}", {
  schema: z.object({ account: z.string(), n: z.number() }),
  durable: { partitions: 2 },
});

export const Account = entity("account", {
  state: z.object({ cents: z.number() }),
  initial: { cents: 0 },
  events: { moved: z.object({ cents: z.number() }) },
  fold: { moved: (now, { cents }) => ({ cents: now.cents + cents }) },
  commands: {
    move: { input: z.number(), output: z.number() },
    read: { input: z.void(), output: z.number() },
  },
});

export const Ledger = journal("ledger", { events: { booked: z.object({ n: z.number() }) } });
export const Flags = state("flags", { schema: z.object({ share: z.number(), since: z.date() }) });
