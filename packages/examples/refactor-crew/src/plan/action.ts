import { topic } from "@plexus/core";
import * as z from "zod";
import { Assignment } from "./plan.ts";

const Spot = z.object({ path: z.string(), key: z.string() });
const Version = z.int().optional();

const TestRun = {
  version: Version,
  passed: z.int(),
  failed: z.int(),
  failures: z.array(z.string()),
};

function actionSchema<Kind extends string, Shape extends z.ZodRawShape>(kind: Kind, shape: Shape) {
  return z.object({ agent: z.string(), at: z.number(), kind: z.literal(kind), ...shape });
}

/** A file in which a change conflicts with commits that the change's author had not seen. */
export const ClashedFile = z.object({
  path: z.string(),
  /** The kind of conflict: `write/write`, `read/write` and so on. */
  type: z.string(),
  /** The version of the file that the author had read. */
  base: z.int(),
  /** The commits that changed the file since `base`, newest first. */
  theirs: z.array(z.object({ by: z.string(), version: z.int(), title: z.string() })),
  winner: z.enum(["ours", "theirs", "merged"]),
});
export type ClashedFile = z.output<typeof ClashedFile>;

/** An event that an agent publishes. The other agents, the timeline and the score are all driven by these events. */
export const Action = z.discriminatedUnion("kind", [
  /** An agent's process has started or restarted. */
  actionSchema("joined", { pid: z.int() }),
  /** All agents have joined, and the work begins. */
  actionSchema("started", {}),
  actionSchema("took", { job: z.string(), title: z.string(), version: Version, attempt: z.int() }),
  /** Another agent changed a file that this agent had read for its current job. */
  actionSchema("told", {
    job: z.string(),
    path: z.string(),
    by: z.string(),
    version: Version,
    reaction: z.enum(["starts over", "goes on"]),
  }),
  /** The agent's commit conflicted with commits that the agent had not seen. */
  actionSchema("clashed", {
    job: z.string(),
    title: z.string(),
    conflict: z.string(),
    files: z.array(ClashedFile),
    strategy: z.string(),
    landed: z.boolean(),
  }),
  actionSchema("landed", {
    job: z.string(),
    title: z.string(),
    version: Version,
    paths: z.array(z.string()),
    spots: z.array(Spot),
    /** How the change was found: by rules or a model, or by rules because the model failed. */
    by: z.enum(["rules", "model", "rules instead of the model"]),
    /** In a plain folder, the files where this change overwrote an unread save, and the agent that made the save. */
    unseen: z.array(z.object({ path: z.string(), by: z.string() })),
  }),
  actionSchema("dropped", { job: z.string(), title: z.string(), why: z.string() }),
  actionSchema("finished", {}),
  actionSchema("reviewed", {
    job: z.string(),
    /** The number of follow-ups that the reviewer requested. */
    asks: z.int(),
    /** A model's review note on the commit. */
    note: z.string().optional(),
  }),
  actionSchema("asked", { ask: Assignment, title: z.string(), why: z.string() }),
  actionSchema("voted", { conflict: z.string(), prefers: z.string(), why: z.string() }),
  actionSchema("tested", TestRun),
  actionSchema("reverted", {
    title: z.string(),
    of: z.string(),
    version: Version,
    failures: z.array(z.string()),
  }),
  actionSchema("delivered", TestRun),
]);
export type Action = z.output<typeof Action>;

/** An action without the `agent` and `at` fields, which `tell` adds. */
export type News = Action extends infer One
  ? One extends Action
    ? Omit<One, "agent" | "at">
    : never
  : never;

/** Every action of a run, kept for agents that restart. */
export const Actions = topic("crew.actions", { schema: Action, durable: {} });

/** Returns the idempotency key of an action that must count once across restarts, or undefined if the action may repeat. */
export function idOf(action: Action): string | undefined {
  switch (action.kind) {
    case "landed":
    case "dropped":
    case "reviewed":
      return `${action.kind}:${action.job}`;
    case "reverted":
      return `reverted:${action.of}`;
    case "asked":
      return `asked:${action.ask.id}`;
    case "started":
    case "finished":
    case "delivered":
      return `${action.kind}:${action.agent}`;
    default:
      return undefined;
  }
}
