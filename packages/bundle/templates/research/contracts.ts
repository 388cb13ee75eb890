// What agents offer. Hosts and callers import this file, and nothing of each other.
import { agent } from "plexus";
import { z } from "zod";

export const Library = agent("library", {
  capabilities: {
    search: {
      description: "Finds pages by a subject and an aspect, such as: tea history",
      input: z.object({ query: z.string() }),
      output: z.array(z.object({ title: z.string(), url: z.string(), text: z.string() })),
      idempotent: true, // a search may be repeated, so work that calls it can wait out an outage
    },
  },
});
