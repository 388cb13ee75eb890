import type { FailedAttempt } from "../../durable/tasks/message.ts";

/** What to do about each reason for which work waits. */
export const REMEDIES = {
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
  "slow handler": "Events of one key or partition run in order, so look at the oldest ones.",
} as const;

export type WaitingReason = keyof typeof REMEDIES;

/** The reasons that also hold up the work which no host has tried yet. */
export const SHARED = new Set<WaitingReason>(["outage", "failing", "budget", "blocked"]);

/** The reasons that are a queue's ordinary life, unless the wait is long. */
export const ORDINARY = new Set<WaitingReason>(["rate limit", "too few hosts", "slow handler"]);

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
export function reasonAfter(
  failure: Pick<FailedAttempt, "code" | "outage" | "postponed">,
): WaitingReason {
  const { code, outage, postponed } = failure;
  // These two codes postpone work only if a service or the broker is away.
  if (postponed && (code === "AGENT_FAILED" || code === "TIMEOUT")) return "outage";
  return OF_CODE[code] ?? (outage ? "outage" : "failing");
}

/** The command that mends a reason, or that shows the work which waits for it. */
export function commandFor(
  reason: WaitingReason,
  { name, topic }: { readonly name: string; readonly topic?: string | undefined },
): string {
  if (reason === "person") return "plexus inbox";
  if (reason === "budget") return "plexus llm budget ls";
  if (reason === "dead letter") return "plexus dlq ls";
  if (topic === undefined) return `plexus task ls --agent ${name.split(".")[0]}`;
  return `plexus topic ${reason === "paused" ? "resume" : "stuck"} '${topic}' ${name}`;
}
