import { agent, topic } from "plexus";
import { z } from "zod";

export const Echo = agent("echo", {
  capabilities: { surroundings: { input: z.null(), output: z.array(z.string()) } },
});
export const Clerk = agent("clerk", {
  capabilities: { file: { input: z.string(), output: z.string(), durable: true } },
});
export const Ticks = topic("ticks", { schema: z.number() });
