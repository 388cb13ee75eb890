import {
  encodePayload,
  inAwaitedTool,
  renewTimeouts,
  silence,
  type WaitingReason,
  type WireError,
  type Work,
} from "@plexus/core";
import type { Pending } from "../../runtime/inbox.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import { controlFields } from "../../runtime/control/control-message.ts";
import { nowMs } from "../../base/clock.ts";

/** The data that two executions of the same task compare to decide which one continues. */
export interface ExecutionRank {
  readonly sequence: number;
  readonly delivery: number;
  /** True if the execution has claimed the task, and is not waiting for another execution. */
  readonly owns: boolean;
  /** Present until it has claimed the task. True if it runs an event's handler already. */
  readonly began?: boolean;
}

/** A host's report about one running task. */
export interface RunReport {
  readonly instance: string;
  readonly attempt: number;
  /** When the execution started, in milliseconds since the epoch. */
  readonly startedAt: number;
  readonly fraction: number | undefined;
  readonly note: string | undefined;
  /** The reason why the broker refuses to record the task's outcome, or the question that a listener's handler has asked. */
  readonly waitsFor?: Pick<WireError, "code" | "message">;
  /** Present with `waitsFor`. */
  readonly reason?: WaitingReason;
  /** Present while the handler only waits: for a person, for these tasks, or until `dueAt`. */
  readonly idle?: { readonly children: readonly string[]; readonly dueAt?: number };
  /** When the handler's last wait for a person or a time ended, in ms since the epoch. */
  readonly wokeAt?: number;
  /** The data by which duplicate executions of the task decide which one continues. Absent for a host without Plexus. */
  readonly standing?: ExecutionRank;
  /** True while the handler is waiting for a model. */
  readonly receiving?: true;
  /** True while a service executes the handler. */
  readonly forwarded?: true;
  /** The shards of the inbox that have all questions of the task, as in its header `Plexus-Shards`. */
  readonly shards?: string;
}

/** A host's report about a running task, with the task's id and agent. */
export interface HostReport extends RunReport {
  readonly task: string;
  readonly agent: string;
}

const ANSWERS_MS = 250; // hosts answer at once, so silence after this time means that they have nothing to report

/**
 * Asks all task hosts what they are running. Resolves when the time for answers is over, or when `onAnswer` calls `end`.
 * @param about selects the tasks to report. It is sent in the payload, because answers need the envelope's id to match the request.
 * @param until ends the time for answers, which is otherwise 250 ms
 */
export function queryHosts(
  runtime: Runtime,
  about: unknown,
  onAnswer: (answer: unknown, end: () => void) => void,
  until?: Promise<unknown>,
): Promise<void> {
  const { inbox, outbox, subjects } = runtime;
  return new Promise((resolve) => {
    const end = (): void => {
      inbox.delete(pending.id);
      resolve();
    };
    const pending: Pending = {
      id: newId(),
      frame: undefined,
      target: undefined,
      deadlineMs: until ? Infinity : nowMs() + ANSWERS_MS,
      answer: (envelope) => onAnswer(envelope.value, end),
      notDelivered: end,
      lost: end,
      timeout: end,
    };
    inbox.add(pending);
    void until?.then(end, end);
    const question = {
      ...controlFields(runtime, "find", pending.id),
      payload: encodePayload(about),
    };
    pending.frame = outbox.add(subjects.taskControl("find"), question, inbox.nextReply);
  });
}

/** Asks all task hosts for their report about one task. Undefined if none is running it. */
export async function findRun(runtime: Runtime, task: string): Promise<RunReport | undefined> {
  let run: RunReport | undefined;
  await queryHosts(runtime, task, (answer, end) => {
    run = answer as RunReport;
    end();
  });
  return run;
}

/** Asks all task hosts whether a service is still executing the handler of a task. */
export async function isForwarded(runtime: Runtime, task: string): Promise<boolean> {
  let isFound = false;
  await queryHosts(runtime, task, (run, end) => {
    isFound ||= (run as RunReport).forwarded === true;
    if (isFound) end();
  });
  return isFound;
}

/** Selects the running tasks whose reports have `idle` or `wokeAt`. */
export const IDLE = "idle";

/** Asks all task hosts for their running tasks. Returns the reports by task id. */
export async function runningTasks(
  runtime: Runtime,
  only: typeof IDLE | null = null,
): Promise<Map<string, HostReport>> {
  const runs = new Map<string, HostReport>();
  await queryHosts(runtime, only, (run) => runs.set((run as HostReport).task, run as HostReport));
  return runs;
}

/**
 * Keeps extending the default timeouts of the running handler and its tools while the awaited task waits for a model. Returns a function
 * that stops this, or undefined if there is no such timeout.
 */
export function renewWhileReceiving(
  work: Work,
  runtime: Runtime,
  task: string,
): (() => void) | undefined {
  const scope = work.request;
  if (!inAwaitedTool(work) && !(scope && scope.limitMs > scope.deadlineMs)) return undefined;
  let round: PromiseWithResolvers<void> | undefined;
  const onAnswer = (answer: unknown, end: () => void): void => {
    if ((answer as RunReport).receiving) renewTimeouts(work);
    end();
  };
  const timer = setInterval(() => {
    round?.resolve();
    round = Promise.withResolvers();
    // Ignore errors: without a broker, the default timeouts simply expire.
    queryHosts(runtime, task, onAnswer, round.promise).catch(() => undefined);
  }, silence.ms / 6).unref();
  return () => {
    clearInterval(timer);
    round?.resolve();
  };
}
