import { withRootCause } from "../base/error-cause.ts";
import type { MeshError } from "../base/errors.ts";
import { outageOf } from "../outages/outage.ts";
import type { WorkEnd } from "../resilience/work-end.ts";
import type { Permit } from "../resilience/deaths.ts";
import { nextAttempt, type FailedExecution, type NextAttempt } from "./next-attempt.ts";
import { warnOfRepeat, type RepeatedWork } from "./repeat-warnings.ts";
import type { PastFailure } from "./history.ts";

/** The error with which an attempt has ended. */
export interface AttemptFailure {
  readonly error: MeshError;
  /** True if the error is retried although it is not `retryable`. */
  readonly accident?: boolean;
  /** True if neither waiting nor another attempt can help. */
  readonly final?: boolean;
}

export type WorkOutcome = { readonly value: unknown } | AttemptFailure;

/** The permit and the end of an attempt, as the scope of its handler gets them. */
export interface RunningAttempt {
  readonly permit: Permit | undefined;
  readonly workEnd: WorkEnd;
  /** The failure after which the work runs again. */
  readonly last?: PastFailure | undefined;
  /** Set if a shared service still has no room. The attempt ends with this, without its handler. */
  readonly refusal?: MeshError | undefined;
}

/** Names a piece of work in the log. */
interface LoggedWork {
  /** For example `task 01H… of billing.charge`. */
  readonly title: string;
  readonly fields: object;
  readonly attempt: number;
  /** True if an error may quote a person who can be forgotten. Then only its code is logged. */
  readonly isPersonal?: boolean | undefined;
}

/** The state of failed work, from which its next attempt is decided and counted. */
export interface WorkFacts extends LoggedWork, Omit<FailedExecution, "error" | "accident"> {
  /** This and `owner` are the labels of the work's metrics. */
  readonly kind: string;
  readonly owner: string;
  /** The reason of the wait before this attempt. A wait for another reason is logged again. */
  readonly waitedFor?: string | undefined;
  /** True if the work waits in a task queue, where its status says why. */
  readonly isQueued?: boolean;
  readonly attemptReadAs?: RepeatedWork["attemptReadAs"];
  /** Names the handler in warnings, if `owner` has several. */
  readonly handler?: string;
}

/** How a kind of work stores the end of an attempt. */
export interface WorkStorage<End> {
  facts(error: MeshError): WorkFacts;
  /** True for an error that is the work's result, such as a cancellation, and no dead letter. */
  isResult?(error: MeshError): boolean;
  complete(outcome: WorkOutcome): End;
  /** Arranges the next attempt. @param endWait tells the metrics of a pause that ends early */
  postpone(error: MeshError, next: NextAttempt, endWait?: () => void): End;
  /** Stores the dead letter. */
  giveUp(error: MeshError): End;
}

interface Log {
  warn(fields: object, text: string): void;
}

/** The log and the metrics of a process. */
export interface AttemptObserver {
  readonly log: Log;
  readonly metrics: {
    readonly work: { waiting(kind: string, owner: string, next: NextAttempt): () => void };
  };
}

/** Ends an attempt: completes the work, postpones it or gives it up, and counts a failure. */
export function concludeAttempt<End>(
  observer: AttemptObserver | undefined,
  work: WorkStorage<End>,
  outcome: WorkOutcome,
  end?: WorkEnd,
): End {
  if (!("error" in outcome)) {
    end?.announce("has succeeded");
    return work.complete(outcome);
  }
  const { error } = outcome;
  const facts = { progressedAt: end?.progressedAt, ...work.facts(error) };
  const next = decideAttempt(facts, outcome);
  if (next) return work.postpone(error, next, observer && countPause(observer, facts, error, next));
  const isResult = work.isResult?.(error);
  end?.announce(isResult && error.code === "CANCELED" ? "was canceled" : "has ended");
  if (isResult) return work.complete(outcome);
  if (observer) logAttempt(observer.log, facts, error);
  return work.giveUp(error);
}

/** Returns the attempt after a failure, or undefined if the work has failed for good. */
export function decideAttempt(
  facts: WorkFacts,
  { error, accident, final }: AttemptFailure,
): NextAttempt | undefined {
  return final ? undefined : nextAttempt({ ...facts, error, accident });
}

/** Logs and measures the pause before an attempt. A wait is logged once, however long it lasts. */
export function countPause(
  { log, metrics }: AttemptObserver,
  facts: WorkFacts,
  error: MeshError,
  next: NextAttempt,
): (() => void) | undefined {
  const { waitsFor, refusals } = next;
  const { kind, owner, isQueued, waitedFor = waitsFor } = facts;
  const beginsWait = refusals?.postponed === 1 || waitedFor !== waitsFor;
  const outage = outageOf(error);
  warnOfRepeat(facts.handler ?? owner, facts, error, next);
  // The name of an agent or the address of a service may be misspelled.
  const isLogged = !isQueued || waitsFor === "host" || outage !== undefined;
  if (waitsFor === undefined || (beginsWait && isLogged)) logAttempt(log, facts, error, next);
  // The length of a queue already shows its ordinary pauses, but `Retry-After` can ask for an hour.
  const isOrdinary = waitsFor ? waitsFor === "answer" || waitsFor === "capacity" : !outage?.afterMs;
  return isQueued && isOrdinary ? undefined : metrics.work.waiting(kind, owner, next);
}

/** Logs a failed attempt, and what follows it. */
export function logAttempt(log: Log, work: LoggedWork, error: MeshError, next?: NextAttempt): void {
  const { title, attempt, isPersonal } = work;
  const { code, cause = error } = error;
  const fields = { ...work.fields, attempt, code, waitsFor: next?.waitsFor };
  const text = `${title} ${outlook(attempt, code, next)}`;
  if (isPersonal) return log.warn(fields, `${text}: ${code}; its words are kept encrypted`);
  const err = code === "AGENT_FAILED" ? cause : error;
  log.warn({ err, ...fields }, `${text}: ${withRootCause(error)}`);
}

function outlook(attempt: number, code: string, next: NextAttempt | undefined): string {
  if (next === undefined) return `has failed in attempt ${attempt} for good`;
  if (next.waitsFor) return `is postponed by ${code}, which uses up no attempt`;
  return `has failed in attempt ${attempt} and is tried again in ${Math.round(next.delayMs)} ms`;
}
