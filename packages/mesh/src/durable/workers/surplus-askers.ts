import { AsyncLocalStorage } from "node:async_hooks";
import { MeshError, canceledError, type NextAttempt, type WorkOutcome } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { personWaits } from "../../runtime/attempts/person-waits.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { TaskServices } from "../tasks/services.ts";
import type { TaskScope } from "./scope.ts";
import type { Slot } from "./slot.ts";

const LOOK_MS = 250;
/** The task's headers list the questions. */
const MAX_QUESTIONS = 100;
/** The dispatcher wakes a task. It also returns after one to two of these, if a wake-up is lost. */
const UNWOKEN_MS = 2 * 3_600_000;
const PAST_MS = 50; // return just after the deadline, so that the task fails at once

/** The parts of a task's execution that {@link SurplusAskers} uses. */
export interface AskingRun {
  readonly slot: Slot;
  readonly scope: TaskScope | undefined;
  readonly ownership: Pick<TaskOwnership, "yieldToRetry">;
  departure: Departure | undefined;
}

export interface AskingWorker {
  readonly services: TaskServices;
  readonly agent: string;
  readonly runs: { values(): Iterable<AskingRun> };
}

/** The end of an execution whose task waits at the broker for an answer, or for time. */
export class Departure {
  readonly questions: readonly string[];
  /** Postpones the task. The handler itself sees the same error as in a deploy. */
  readonly error: MeshError;
  readonly #interruption = canceledError("The task waits for its answer at the broker.");
  readonly #deadlineMs: number;
  /** When the first sleep ends, in ms since the epoch, or Infinity. */
  readonly #dueAt: number;

  constructor(run: AskingRun, scope: TaskScope) {
    const waits = personWaits(scope);
    this.questions = waits.flatMap(({ question }) => question ?? []);
    this.#dueAt = Math.min(...waits.map(({ dueAt = Infinity }) => dueAt));
    this.error =
      this.questions.length > 0
        ? new MeshError("INPUT_REQUIRED", `Question ${this.questions[0]} has no answer yet.`)
        : new MeshError("RATE_LIMITED", `The task sleeps until ${new Date(this.#dueAt).toJSON()}.`);
    this.#deadlineMs = scope.deadlineMs;
    run.ownership.yieldToRetry();
    scope.leave(this.#interruption);
  }

  /** True for the error of a departure that waits only for time. */
  isSleep(error: MeshError): boolean {
    return error === this.error && this.questions.length === 0;
  }

  outcomeOf(handled: WorkOutcome): WorkOutcome {
    const isInterrupted = "error" in handled && handled.error === this.#interruption;
    return isInterrupted ? { error: this.error } : handled;
  }

  /** Replaces the polls of a wait for a person, each of which would run the handler again. */
  nextOf(error: MeshError, next: NextAttempt): NextAttempt {
    if (error !== this.error) return next;
    const leftMs =
      Math.max(0, Math.min(this.#deadlineMs - nowMs(), this.#dueAt - Date.now())) + PAST_MS;
    return { ...next, delayMs: Math.ceil(Math.min(UNWOKEN_MS * (1 + Math.random()), leftMs)) };
  }
}

/** Sends the newest handlers that wait for a person or sleep to the broker, while a capability has too many. */
export class SurplusAskers {
  readonly #worker: AskingWorker;
  readonly #most: number;
  readonly #counts: ReadonlyMap<string, number>;
  readonly #crowded: ReadonlySet<string>;
  readonly #warned = new Set<string>();
  /** Keeps the timer out of the scope of the handler that happens to start it. */
  readonly #outside = AsyncLocalStorage.snapshot();
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  /**
   * @param counts the number of waiting handlers of each capability
   * @param crowded the capabilities whose tasks the worker does not pull
   */
  constructor(
    worker: AskingWorker,
    most: number,
    counts: ReadonlyMap<string, number>,
    crowded: ReadonlySet<string>,
  ) {
    this.#worker = worker;
    this.#most = most;
    this.#counts = counts;
    this.#crowded = crowded;
  }

  lookSoon(): void {
    if (this.#isClosed) return;
    this.#timer ??= this.#outside(() => setTimeout(() => this.#look(), LOOK_MS).unref());
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #look(): void {
    this.#timer = undefined;
    for (const [capability, count] of this.#counts) {
      if (!this.#crowded.has(capability)) this.#warned.delete(capability);
      if (count <= this.#most) continue;
      this.lookSoon();
      const staying = [...this.#worker.runs.values()].filter(
        ({ slot, departure }) => slot.capability === capability && slot.vacated && !departure,
      );
      const able = staying.filter(canPark);
      const leaving = able.toReversed().slice(0, Math.max(0, staying.length - this.#most));
      for (const run of leaving) run.departure = new Departure(run, run.scope!);
      const isStuck = leaving.length === 0 && staying.length === count;
      if (isStuck && this.#crowded.has(capability)) this.#warn(capability, count);
    }
  }

  #warn(capability: string, count: number): void {
    if (this.#warned.has(capability)) return;
    this.#warned.add(capability);
    const { services, agent } = this.#worker;
    const text = `${agent}.${capability} takes no more tasks here, because ${count} handlers wait and none can do so at the broker. That needs a listener that has made its calls and published its plain events inside effects, and asks outside of one, without a signal of its own. Or raise taskConcurrency`;
    services.runtime.log.warn({ agent, capability }, text);
  }
}

/** True if a handler may leave its host, and only time or an event's answer can end its wait. */
function canPark({ scope, slot }: AskingRun): boolean {
  if (scope?.mobility !== "asking") return false;
  const waits = personWaits(scope);
  if (scope.event === undefined && waits.some(({ question }) => question)) return false;
  if (waits.length > MAX_QUESTIONS || slot.waits.tasks > 0) return false;
  return waits.every((wait) => wait.isKept && !wait.hasOwnSignal);
}
