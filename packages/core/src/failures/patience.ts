import type { Backoff, ResolvedRetry } from "../resilience/retry.ts";

/** How much delay a piece of work accepts. */
export interface Patience {
  /** The column of the table in `decide.ts`, which describes each. */
  readonly kind: "patient" | "counted" | "awaited" | "urgent" | "no-wait";
  readonly attempts: number;
  readonly backoff: Backoff;
  /** Present if the policy states `wait`. */
  readonly waitMs?: number | undefined;
  /** True if the work waits for a budget to renew even without a deadline. */
  readonly waitsForBudget: boolean;
}

const CALLERS = {
  /** An event, a schedule or a stored command has started the work. */
  nobody: { kind: "patient", waitsForBudget: true },
  /** Work for which nobody waits may be waiting for this work, so an outage may delay both. */
  "patient-work": { kind: "patient", waitsForBudget: false },
  /** A program has submitted the work, and may be waiting for its result. */
  submitter: { kind: "awaited", waitsForBudget: false },
  /** A node belongs to the run of a task that states `wait: 0`. */
  "no-wait-task": { kind: "no-wait", waitsForBudget: false },
  /** A caller holds a request open for a node, or awaits a node that has a fallback. */
  request: { kind: "urgent", waitsForBudget: false },
  /** Nobody waits for a node, but its fallback or its subgraph deals with its failures. */
  fallback: { kind: "urgent", waitsForBudget: true },
} as const satisfies Record<string, Pick<Patience, "kind" | "waitsForBudget">>;

/** The kind of caller that waits for the result of a piece of work. */
export type Caller = keyof typeof CALLERS;

/** Works out the patience of a piece of work from its caller and its retry policy. */
export function patienceOf(caller: Caller, policy: ResolvedRetry): Patience {
  const { attempts, backoff, waitMs } = policy;
  const { kind, waitsForBudget } = CALLERS[caller];
  return { kind: statedKind(kind, policy), attempts, backoff, waitMs, waitsForBudget };
}

function statedKind(ofCaller: Patience["kind"], policy: ResolvedRetry): Patience["kind"] {
  if (policy.waitMs !== undefined) return policy.waitMs > 0 ? "patient" : "no-wait";
  if (ofCaller === "urgent" || ofCaller === "no-wait") return ofCaller;
  return policy.statesAttempts ? "counted" : ofCaller;
}
