import { agent } from "@plexus/core";
import { z } from "zod";

const tick = z.object({ schedule: z.string(), due: z.string() });

/** Its results tell which schedule has fired for which time. */
export const Ticks = agent("ticks", {
  capabilities: { tick: { input: tick, output: tick, durable: { ackWait: "5s" } } },
});
