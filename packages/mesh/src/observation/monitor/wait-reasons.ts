import { GRAPH_PREFIX, assistantOf, type WaitingReason, type WorkKind } from "@plexus/core";

/** A queue, a subscription, an entity, a follower, a graph or an assistant, with the kind of its work. */
export interface WorkSource {
  readonly kind: "task" | "event" | "failed turn" | Exclude<WorkKind, "schedule">;
  /** `agent.capability`, the name of a subscription to `topic`, `journal.follower`, or the agent name of an entity, a graph or an assistant. */
  readonly name: string;
  readonly topic?: string | undefined;
}

/** An amount of work that waits for one reason, with one of its errors as an example. */
export interface Share {
  readonly reason: WaitingReason;
  readonly count: number;
  readonly error?: { readonly code: string; readonly message: string } | undefined;
}

/** The open work of one source, without the tasks that are not due yet. */
export interface Survey {
  readonly open: number;
  readonly running: number;
  /** One share for each task or partition that states why it waits. */
  readonly stated: readonly Share[];
  /** The reason of the other work. */
  readonly rest: WaitingReason;
  readonly isLate: boolean;
  readonly hasHost: boolean;
  readonly isPartial?: boolean;
}

/** The advice for an operator, by the reason for which work waits. */
const REMEDIES: Record<WaitingReason, string> = {
  halted: "End the halt when its cause is mended.",
  paused: "Resume it when the work may go on.",
  "no host": "Start a host.",
  provider:
    "Check the service that fails. The work is tried again by itself. More hosts do not help.",
  retry: "Mend the error before the work has used up its attempts. More hosts do not help.",
  budget: "Raise the budget, or wait until it renews. More hosts do not help.",
  broker: "Check the brokers. The work goes on when they answer.",
  store: "Make room in the stream that is full, or raise its limit.",
  host: "Start a host for the agent that the work needs.",
  halt: "The work needs an agent that is halted. End that halt when its cause is mended.",
  loop: "Continue or stop the paused loop.",
  answer: "Answer the questions.",
  "dead letter": "Retry or discard the dead letters that hold their keys.",
  "rate-limit": "Raise the limit, or wait. More hosts do not help.",
  capacity: "A host or a service has no room for now. Give it more, or wait.",
  "too few hosts": "Add replicas, or raise the concurrency of the hosts.",
  "slow handler": "The work of one key or partition runs in order, so look at the oldest.",
};

/** A turn that a user waits for fails at once, so advice about later attempts does not fit it. */
const AFTER_FAILURE: Partial<Record<WaitingReason, string>> = {
  provider: "Check the model's provider and its key.",
  budget: "Raise the budget, or wait until it renews.",
  "rate-limit": "Raise the limit.",
};

export function remedyFor(reason: WaitingReason, { kind }: WorkSource): string {
  if (kind === "follower" && reason === "dead letter")
    return "Mend the error and retry the dead letter. The follower's later events wait.";
  if (kind !== "failed turn") return REMEDIES[reason];
  return `${AFTER_FAILURE[reason] ?? "Mend the error."} These turns do not run again by themselves.`;
}

/** The reasons that also hold up the work which no host has tried yet. */
export const SHARED = new Set<WaitingReason>([
  "provider",
  "retry",
  "budget",
  "broker",
  "store",
  "host",
  "halt",
]);

/** The reasons that are a queue's ordinary life, unless the wait is long. */
export const ORDINARY = new Set<WaitingReason>([
  "rate-limit",
  "capacity",
  "too few hosts",
  "slow handler",
]);

/** An ordinary wait is reported once it has lasted this long, or holds this much work. */
export const LATE = { ms: 30_000, count: 1_000 };

/** The command that mends a reason, or that shows the work which waits for it. */
export function commandFor(reason: WaitingReason, { kind, name, topic }: WorkSource): string {
  if (reason === "answer") return "plexus inbox";
  if (reason === "budget") return "plexus llm budget ls";
  if (reason === "dead letter") return "plexus dlq ls";
  if (reason === "loop") return "plexus doctor";
  if (kind === "follower") return "plexus journal ls";
  if (kind === "run") return `plexus workflow ls ${name.slice(GRAPH_PREFIX.length)}`;
  if (kind === "task") return `plexus task ls --agent ${name.split(".")[0]}`;
  if (kind === "command") return `plexus shards ${name}`;
  if (kind === "turn" || kind === "failed turn") return `plexus conversations ${assistantOf(name)}`;
  if (kind !== "event") return "plexus doctor";
  return `plexus topic ${reason === "paused" ? "resume" : "stuck"} '${topic}' ${name}`;
}
