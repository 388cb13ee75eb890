import type { CallLimits, ChainPlace, ModelBudgets } from "../base/ambient/inheritance.ts";

/** @internal The limits and the trace that a turn or a job inherits from the request that caused it. */
export interface TurnRequest {
  readonly budgets?: ModelBudgets;
  readonly chain?: ChainPlace;
  /** The budgets of `calls` and `time`, which hold for the messages that tools send. */
  readonly callLimits?: CallLimits;
  readonly trace?: string;
  /** The sender reads only one answer, so the turn waits for the jobs that it starts. */
  readonly awaitsJobs?: true;
  /** No person waits for the turn, so it waits out an outage, and becomes a dead letter if it fails for good. */
  readonly unattended?: true;
  /** The id of the unfinished turn whose work this input takes up again. */
  readonly resumes?: string;
  /** Present for a job, and for the turn that its result starts. */
  readonly cycle?: {
    /** The id under which the jobs that one message has led to are counted. */
    readonly tree: string;
    /** The number of turns in a row that results and reminders have started since the message. */
    readonly wakeUps: number;
    /** The number of those turns since the last long wait. */
    readonly quick: number;
  };
}
