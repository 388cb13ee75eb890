// What agents offer. Hosts and callers import this file, and nothing of each other.
import { agent } from "plexus";
import { z } from "zod";

export const Greeter = agent("greeter", {
  capabilities: { greet: { input: z.string(), output: z.string(), idempotent: true } },
});
