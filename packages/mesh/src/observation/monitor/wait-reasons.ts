import { assistantOf, type WorkFailure } from "@plexus/core";

/** A queue, a subscription, an entity or an assistant, with the kind of its work. */
export interface WorkSource {
  readonly kind: "task" | "event" | "command" | "turn" | "failed turn";
  /** `agent.capability`, the name of a subscription to `topic`, or the agent name of an entity or an assistant. */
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
const REMEDIES = {
  halted: "End the halt when its cause is mended.",
  paused: "Resume it when the work may go on.",
  "no host": "Start a host.",
  outage:
    "Check the service that fails. The work is tried again by itself. More hosts do not help.",
  failing: "Mend the error before the work has used up its attempts. More hosts do not help.",
  budget: "Raise the budget, or wait until it renews. More hosts do not help.",
  blocked: "The error names what it waits for, such as an agent that is halted or has no host.",
  person: "Answer the questions.",
  "dead letter": "Retry or discard the dead letters that hold their keys.",
  "rate limit": "Raise the limit, or wait. More hosts do not help.",
  "too few hosts": "Add replicas, or raise the concurrency of the hosts.",
  "slow handler": "The work of one key or partition runs in order, so look at the oldest.",
} as const;

export type WaitingReason = keyof typeof REMEDIES;

/** A turn that a user waits for fails at once, so advice about later attempts does not fit it. */
const AFTER_FAILURE: Partial<Record<WaitingReason, string>> = {
  outage: "Check the model's provider and its key.",
  budget: "Raise the budget, or wait until it renews.",
  "rate limit": "Raise the limit.",
};

export function remedyFor(reason: WaitingReason, { kind }: WorkSource): string {
  if (kind !== "failed turn") return REMEDIES[reason];
  return `${AFTER_FAILURE[reason] ?? "Mend the error."} These turns do not run again by themselves.`;
}

/** The reasons that also hold up the work which no host has tried yet. */
export const SHARED = new Set<WaitingReason>(["outage", "failing", "budget", "blocked"]);

/** The reasons that are a queue's ordinary life, unless the wait is long. */
export const ORDINARY = new Set<WaitingReason>(["rate limit", "too few hosts", "slow handler"]);

/** An ordinary wait is reported once it has lasted this long, or holds this much work. */
export const LATE = { ms: 30_000, count: 1_000 };

const OF_CODE: Record<string, WaitingReason> = {
  BREAKER_OPEN: "outage",
  MODEL_FAILED: "outage",
  BUDGET_EXCEEDED: "budget",
  HALTED: "blocked",
  NO_AGENT: "blocked",
  INPUT_REQUIRED: "person",
  RATE_LIMITED: "rate limit",
  OVERLOADED: "rate limit",
};

/** The reason for which work waits after a failure. */
export function reasonAfter({ code, outage, postponed }: WorkFailure): WaitingReason {
  // These two codes postpone work only if a service or the broker is away.
  if (postponed && (code === "AGENT_FAILED" || code === "TIMEOUT")) return "outage";
  return OF_CODE[code] ?? (outage ? "outage" : "failing");
}

/** The command that mends a reason, or that shows the work which waits for it. */
export function commandFor(reason: WaitingReason, { kind, name, topic }: WorkSource): string {
  if (reason === "person") return "plexus inbox";
  if (reason === "budget") return "plexus llm budget ls";
  if (reason === "dead letter") return "plexus dlq ls";
  if (kind === "task") return `plexus task ls --agent ${name.split(".")[0]}`;
  if (kind === "command") return `plexus shards ${name}`;
  if (kind !== "event") return `plexus conversations ${assistantOf(name)}`;
  return `plexus topic ${reason === "paused" ? "resume" : "stuck"} '${topic}' ${name}`;
}
