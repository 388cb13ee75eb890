import {
  DEFAULT_TENANT,
  ON_WAIT,
  beginSpan,
  currentWork,
  fromWireError,
  renewalMs,
  silence,
  type OpenSpan,
  type RunningStep,
  type WorkExecution,
  type OnWait,
  type RunningRun,
  type SendingNode,
  type Step,
  type Work,
} from "@plexus/core";
import type { RunEvent } from "../model/event.ts";
import type { Plan } from "../model/plan.ts";
import { tenantOf, type RunState, type Task } from "../model/run.ts";
import type { NodeRecords } from "./node-records.ts";
import { runName, type RunChildren } from "../stopping/run-children.ts";
import { newId } from "../model/id.ts";

type Outcome = RunEvent | Promise<RunEvent>;

/** One attempt at a task of a run. */
interface Attempt {
  readonly plan: Plan;
  readonly thread: string;
  readonly run: RunState;
  readonly id: string;
  readonly task: Task;
  /** The connection that hosts the graph, if one does. */
  readonly client: string | undefined;
  readonly children: RunChildren;
  readonly execution: {
    readonly context: WorkExecution & {
      readonly kept: NodeRecords | undefined;
      readonly isStored: boolean;
      readonly polls: number;
    };
    readonly onWait: OnWait;
    run(): Outcome;
  };
}

/** An attempt at a node, as the step of its work. */
class NodeStep implements Step {
  readonly name: RunningStep;
  readonly attempt: number;
  readonly discreet: boolean;
  readonly #attempt: Attempt;
  /** The node, turn or job that has invoked this node's graph. */
  readonly #around: Step | undefined;
  /** Differs from `name` if this graph was invoked inside another node or a turn. */
  readonly #outermost: RunningStep;

  constructor(attempt: Attempt, around: Step | undefined) {
    const { plan, thread, run, id, task } = attempt;
    this.name = { graph: plan.name, thread, run: run.run, step: id };
    this.attempt = task.attempt;
    this.discreet = Boolean(plan.forgettable) || around?.discreet === true;
    this.#attempt = attempt;
    this.#around = around;
    this.#outermost = around instanceof NodeStep ? around.#outermost : (around ?? this).name;
  }

  get onWait(): OnWait {
    return this.#attempt.execution.onWait;
  }

  get execution(): Attempt["execution"]["context"] {
    return this.#attempt.execution.context;
  }

  get results(): Step["results"] {
    return this.execution.kept?.results;
  }

  get run(): RunningRun | undefined {
    const { task, children } = this.#attempt;
    if (task.undoes !== undefined) return undefined;
    const { name, execution } = this;
    const { graph, thread } = this.#outermost;
    return {
      name: runName(name.graph, name.thread, name.run),
      get signal() {
        return execution.signal;
      },
      tie: (child) => children.tie(name.run, child),
      untie: (child) => children.untie(name.run, child),
      stored: () => children.stored(),
      heldLimits: () => [...(held.get(`${graph}\0${thread}`) ?? [])].flat(),
    };
  }

  renew(): void {
    noteReceiving(this.name);
    noteReceiving(this.#outermost);
    this.#noteRenewed();
  }

  sender(inRecordedHandler: boolean): SendingNode | "polls" | undefined {
    const { polls, isStored, kept } = this.execution;
    if (polls > 0) return "polls";
    if (isStored || (this.#around?.sender === undefined && !inRecordedHandler)) return kept;
    // The records of a graph that stores nothing end with it, so the work around it keeps its sends.
    return this.#around?.sender?.(inRecordedHandler);
  }

  #noteRenewed(): void {
    renewedMs.set(this.execution, performance.now());
    if (this.#around instanceof NodeStep) this.#around.#noteRenewed();
  }
}

/** For each execution of a node, the last time at which a model call has reported that it is still running. */
const renewedMs = new WeakMap<object, number>();

/** True if an execution of a node, or of a graph that it invokes, waits for a model or has just done so. */
export function awaitsModel(execution: object): boolean {
  return performance.now() - (renewedMs.get(execution) ?? -Infinity) < 5 * renewalMs();
}

/** For each thread: the concurrency limits in which each caller that waits for its run holds a slot. Used to detect deadlocks. */
const held = new Map<string, Set<readonly string[]>>();

/** Registers the concurrency slots that a caller holds while it waits for a thread's run, until the returned function is called. */
export function noteHeldLimits(graph: string, thread: string, labels: readonly string[]) {
  const key = `${graph}\0${thread}`;
  const callers = held.get(key) ?? new Set();
  held.set(key, callers.add(labels));
  return (): void => {
    callers.delete(labels);
    if (callers.size === 0) held.delete(key);
  };
}

/** The threads in which a node has recently waited for a model. */
const receiving = new Map<string, NodeJS.Timeout>();

function noteReceiving({ graph, thread }: RunningStep): void {
  const key = `${graph}\0${thread}`;
  const timer = receiving.get(key)?.refresh();
  if (!timer) receiving.set(key, setTimeout(() => receiving.delete(key), silence.ms / 3).unref());
}

/** True if a node of this thread has recently waited for a model in this process: within a third of the default silence timeout. */
export function isReceiving(graph: string, thread: string): boolean {
  return receiving.has(`${graph}\0${thread}`);
}

/** Runs durable work as a step of a thread that has no graph. Its model calls wait as long as a node's, and are logged with the step. */
export function asStep<T>(
  name: RunningStep,
  code: (work: Work) => T,
  unattended = false,
  execution?: WorkExecution,
): T {
  const onWait = unattended ? ON_WAIT.patient : ON_WAIT.awaitedStep;
  // No code asks whether a turn waits for a model, so a renewal leaves no record.
  const step = { name, attempt: 1, discreet: true, onWait, execution, renew: () => undefined };
  const work = currentWork().with({ step });
  return work.run(code, work);
}

/** Executes an attempt under the trace and tenant that its run started with, even after a wait or in another process. */
export function tracedStep(attempt: Attempt): Outcome {
  const { plan, thread, run, id, task, client, execution } = attempt;
  const isRepeat = task.attempt > 1 || task.refusedSince !== undefined;
  const execute = (): Outcome => {
    const around = currentWork();
    const work = around.with({
      step: new NodeStep(attempt, around.step),
      chosenTenant: tenantOf(run) ?? DEFAULT_TENANT,
      repeat: isRepeat ? newId() : around.repeat,
    });
    return work.run(() => execution.run());
  };
  const parent = run.trace?.run === run.run ? run.trace.parent : undefined;
  const span = beginSpan(
    () => ({
      name: `step ${task.node}`,
      attributes: {
        "gen_ai.agent.name": plan.name,
        "gen_ai.conversation.id": thread,
        "plexus.run": run.run,
        "plexus.step": id,
        "plexus.attempt": task.attempt,
      },
    }),
    { parent, client: parent && client, discreet: plan.forgettable },
  );
  if (span === undefined) return execute();
  const outcome = span.run(execute);
  return outcome instanceof Promise
    ? outcome.then((one) => ended(span, one))
    : ended(span, outcome);
}

function ended(span: OpenSpan, event: RunEvent): RunEvent {
  if (event.type === "waits") span.set({ "plexus.waits": event.wait.kind });
  if (event.type === "failed") span.fail(fromWireError(event.error));
  else span.end();
  return event;
}
