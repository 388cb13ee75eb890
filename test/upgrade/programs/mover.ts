import { agent } from "@plexus/core";
import { z } from "zod";

/** Runs one tool loop for each prompt, in a row. */
export const Mover = agent("mover", {
  capabilities: {
    move: { input: z.array(z.string()), output: z.array(z.string()), durable: { ackWait: "1s" } },
  },
});
