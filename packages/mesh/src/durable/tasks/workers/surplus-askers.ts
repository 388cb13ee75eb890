import { AsyncLocalStorage } from "node:async_hooks";
import {
  MeshError,
  canceledError,
  type NextAttempt,
  type WorkOutcome,
  type PersonWait,
  type WaitEnd,
} from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { TaskServices } from "../services.ts";
import { DepartedTasks } from "./departed-tasks.ts";
import type { Slot } from "./slot.ts";
import type { Execution } from "../../../runtime/executor/execution.ts";
import type { TaskHandler } from "./task-handler.ts";

const LOOK_MS = 250;
/** The task's headers list the questions. */
const MAX_QUESTIONS = 100;
/** The dispatcher wakes a task. It also returns after one to two of these, if a wake-up is lost. */
const UNWOKEN_MS = 2 * 3_600_000;
/** A task that its host wakes returns after one to two of these, in case that host has died. */
const WATCHED_MS = 300_000;
const PAST_MS = 50; // return just after the deadline, so that the task fails at once

/** The parts of a task's execution that {@link SurplusAskers} uses. */
export interface AskingRun {
  readonly slot: Slot;
  readonly execution: Execution<TaskHandler> | undefined;
  readonly ownership: Pick<TaskOwnership, "yieldToRetry">;
  departure: Departure | undefined;
}

export interface AskingWorker {
  readonly services: TaskServices;
  readonly agent: string;
  readonly runs: { values(): Iterable<AskingRun> };
}

/** The end of an execution whose task waits at the broker for an answer, a child or time. */
export class Departure {
  readonly questions: readonly string[];
  /** The waits that the host must watch. A listener's dispatcher watches its questions. */
  readonly ends: readonly WaitEnd[];
  /** Postpones the task. The handler itself sees the same error as in a deploy. */
  readonly error: MeshError;
  readonly #interruption = canceledError("The task waits for its answer at the broker.");
  readonly #deadlineMs: number;
  /** When the first sleep ends, in ms since the epoch, or Infinity. */
  readonly #dueAt: number;

  constructor(run: AskingRun, { scope, task, activity }: Execution<TaskHandler>) {
    const waits = activity.personWaits;
    this.questions = waits.flatMap(({ question }) => question ?? []);
    this.#dueAt = Math.min(...waits.map(({ dueAt = Infinity }) => dueAt));
    const watched = task.event === undefined ? waits : waits.filter(({ child }) => child);
    this.ends = watched.flatMap(({ end }) => end ?? []);
    this.error = errorOf(waits, this.#dueAt);
    this.#deadlineMs = scope.deadlineMs;
    run.ownership.yieldToRetry();
    task.leave(this.#interruption);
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
    const unwokenMs = this.ends.length > 0 ? WATCHED_MS : UNWOKEN_MS;
    return { ...next, delayMs: Math.ceil(Math.min(unwokenMs * (1 + Math.random()), leftMs)) };
  }
}

function errorOf(waits: readonly PersonWait[], dueAt: number): MeshError {
  const question = waits.find((wait) => wait.question)?.question;
  if (question) return new MeshError("INPUT_REQUIRED", `Question ${question} has no answer yet.`);
  const child = waits.find((wait) => wait.child)?.child;
  if (child) return new MeshError("WAITING", `The task waits for its child ${child}.`);
  return new MeshError("WAITING", `The task sleeps until ${new Date(dueAt).toJSON()}.`);
}

/** Sends the newest waiting handlers to the broker, while a capability has too many. */
export class SurplusAskers {
  readonly #worker: AskingWorker;
  readonly #most: number;
  readonly #counts: ReadonlyMap<string, number>;
  readonly #crowded: ReadonlySet<string>;
  readonly #departed: DepartedTasks;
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
    this.#departed = new DepartedTasks(worker.services);
  }

  lookSoon(): void {
    if (this.#isClosed) return;
    this.#timer ??= this.#outside(() => setTimeout(() => this.#look(), LOOK_MS).unref());
  }

  /** Call it once the broker has the task of a departure. */
  departed(id: string, { ends }: Departure, dueInMs: number): void {
    if (ends.length > 0) this.#outside(() => this.#departed.watch(id, ends, dueInMs));
  }

  close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    return this.#departed.close();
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
      // Parents leave last, because most children end sooner than a person answers.
      const able = staying.filter(canPark).toReversed();
      const parents = able.filter(({ slot }) => slot.waits.tasks > 0);
      const others = able.filter(({ slot }) => slot.waits.tasks === 0);
      const leaving = [...others, ...parents].slice(0, Math.max(0, staying.length - this.#most));
      for (const run of leaving) run.departure = new Departure(run, run.execution!);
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

/** True if a handler may leave its host, and will return from the broker when a wait ends. */
function canPark({ execution, slot }: AskingRun): boolean {
  if (execution?.task.mobility !== "asking") return false;
  const { scope, task, activity } = execution;
  const waits = activity.personWaits;
  const questions = waits.filter(({ question }) => question).length;
  const children = waits.filter(({ child }) => child).length;
  if (questions > 0 && task.event === undefined && !task.isForwarded) return false;
  if (questions > MAX_QUESTIONS || slot.waits.tasks > children) return false;
  // Only a parent in memory can lend a descendant its place, or an ancestor's, in another limit.
  const ownLimit = `${scope.agent}.${slot.capability}@`;
  if (children > 0 && task.heldLimits().some((one) => !one.startsWith(ownLimit))) return false;
  return waits.every((wait) => wait.isKept && !wait.hasOwnSignal);
}
