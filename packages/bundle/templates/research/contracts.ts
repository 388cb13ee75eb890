// What agents offer. Hosts and callers import this file, and nothing of each other.
import { agent } from "plexus";
import { z } from "zod";

export const Researcher = agent("researcher", {
  capabilities: { study: { input: z.string(), output: z.string(), durable: true } },
});

export const Editor = agent("editor", {
  capabilities: {
    report: {
      input: z.object({ topic: z.string() }),
      output: z.object({ report: z.string() }),
      durable: true,
    },
  },
});
