import type { AwaitedResults } from "../../effects/awaited-results.ts";
import type { SendingNode } from "../../effects/running-node.ts";
import type { NextAttempt } from "../../failures/next-attempt.ts";
import type { WorkExecution } from "../../resilience/work-end.ts";
import type { MeshError } from "../errors.ts";
import type { OnWait } from "./on-wait.ts";

/** A span that becomes the parent of outgoing messages. */
export interface RunningSpan {
  readonly traceparent: string;
  readonly ended: boolean;
  /** The connection that records the span, if one does. */
  readonly recorder?: { readonly client: string };
}

/** Names the step of a graph that is being executed. */
export interface RunningStep {
  readonly graph: string;
  readonly thread: string;
  readonly run: string;
  /** The step's id within the run, such as `3:0`. */
  readonly step: string;
}

/** One attempt at a node, a turn or a job. The optional members are those of a node. */
export interface Step {
  readonly name: RunningStep;
  readonly attempt: number;
  /** True if the step concerns a person who may be forgotten, so that no contents are stored. */
  readonly discreet: boolean;
  readonly onWait: OnWait;
  readonly execution: WorkExecution | undefined;
  /** Undefined in a compensation too, which runs after its run has ended. */
  readonly run?: RunningRun | undefined;
  readonly results?: AwaitedResults | undefined;
  /** Renews the timeouts of the callers that wait for the run, while the step waits for a model. */
  renew(): void;
  /**
   * The node that records the sends of the running code. `polls` in the condition of `until`.
   * @param inRecordedHandler true if a handler can record them for a graph that stores nothing
   */
  sender?(inRecordedHandler: boolean): SendingNode | "polls" | undefined;
}

/** Unattended work that cannot be postponed, because it records no effects and would repeat them. */
export interface UnrepeatableJob {
  readonly signal: AbortSignal;
  /** The job's deadline, in ms since the epoch. */
  readonly endsAt: number;
  /** Called when a wait begins. Returns a function that is called at its end. */
  onWait(next: NextAttempt, error: MeshError): () => void;
}

/** A task or run that a node started, and that is canceled with the node's run. `agent` is set if the task is in that agent's streams. */
export type RunChild = { readonly mesh: string } & (
  | { readonly task: string; readonly agent?: string }
  | { readonly graph: string; readonly thread: string; readonly run: string }
);

/** The workflow run that the currently executing node belongs to. */
export interface RunningRun {
  /** A unique name of the run, which is the same in every process. */
  readonly name: string;
  /** The `ctx.signal` of the node. */
  readonly signal: AbortSignal;
  /** Records the child in the run, so that canceling the run also cancels the child. */
  tie(child: RunChild): void;
  /** Records that the child has ended. */
  untie(child: RunChild): void;
  /** Resolves when all `tie` calls so far are stored. */
  stored(): Promise<void> | undefined;
  /** Labels of the concurrency limits in which the callers that wait for this run hold a slot. Used to detect deadlocks. */
  heldLimits(): string[];
}

/** Handlers that only wait for work recorded elsewhere. Their tasks do not fail on a lost host or a timeout, and repeat no work. */
export const followers = new WeakSet<object>();
