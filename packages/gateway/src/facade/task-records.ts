import { topic } from "@plexus/core";
import { z } from "zod";

/** Records which caller submitted which task. A topic suits this, because the broker filters it by caller and expires it by age. */
export const TaskRecords = topic("gateway-tasks.{owner}.{id}", {
  description: "Which caller of the gateway has submitted which task",
  durable: { keep: "90d" },
  schema: z.object({
    owner: z.string(),
    id: z.string(),
    agent: z.string(),
    capability: z.string(),
    createdAt: z.number(),
    meta: z.record(z.string(), z.unknown()),
  }),
});
export type TaskRecord = z.output<typeof TaskRecords.schema>;
