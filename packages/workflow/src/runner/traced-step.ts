import { AsyncLocalStorage } from "node:async_hooks";
import {
  currentStep,
  fromWireError,
  renewalMs,
  runningHandler,
  runningNode,
  silence,
  tracing,
  type OpenSpan,
  type RunningStep,
  type WorkExecution,
} from "@plexus/core";
import type { RunEvent } from "../model/event.ts";
import type { Plan } from "../model/plan.ts";
import { tenantOf, type RunState, type Task } from "../model/run.ts";
import type { NodeRecords } from "./node-records.ts";
import { runName, type RunChildren } from "../stopping/run-children.ts";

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
    readonly unattended: boolean;
    readonly isPatient: boolean;
    run(): Outcome;
  };
}

/** The running node, as stored in the async context. */
interface RunningNode {
  readonly step: RunningStep;
  /** The node's attempt. Absent in an assistant's turn, which has no graph. */
  readonly attempt?: Attempt;
  /** The execution of a turn or job. */
  readonly execution?: WorkExecution | undefined;
  readonly handler: object | undefined;
  /** The step of the outermost node, which differs from `step` if this graph was invoked inside a node of another graph. */
  readonly outermost: RunningStep;
  /** The node that has invoked this node's graph. */
  readonly around?: RunningNode | undefined;
  /** True if this graph or an enclosing graph holds personal data. */
  readonly discreet: boolean;
  /** True if no caller waits for the step, so that an outage postpones it. */
  readonly unattended?: boolean;
}

const nodes = new AsyncLocalStorage<RunningNode>();
tracing.step = () => nodes.getStore()?.step;
tracing.attempt = () => {
  const node = nodes.getStore();
  if (node === undefined || node.handler !== runningHandler.identity()) return undefined;
  return { ...node.step, attempt: node.attempt?.task.attempt ?? 1, discreet: node.discreet };
};
runningHandler.inNode = () => nodes.getStore() !== undefined;
runningHandler.inPatientStep = () =>
  runningHandler.inUnattendedStep() && nodes.getStore()?.attempt?.execution.isPatient !== false;
runningHandler.inUnattendedStep = () => {
  const node = nodes.getStore();
  return node && node.handler === runningHandler.identity()
    ? (node.attempt?.execution ?? node).unattended === true
    : undefined;
};
currentStep.execution = () => {
  const node = nodes.getStore();
  if (node === undefined || node.handler !== runningHandler.identity()) return undefined;
  return node.attempt?.execution.context ?? node.execution;
};
runningNode.results = () => runningAttempt()?.execution.context.kept?.results;
runningNode.sender = (inRecordedHandler) => {
  if (runningAttempt() === undefined) return undefined;
  // The records of a graph that stores nothing end with it, so the work around it keeps its sends.
  for (let node = nodes.getStore(); node?.attempt; node = node.around) {
    const { context } = node.attempt.execution;
    if (context.polls > 0) return "polls";
    if (context.isStored || !(node.around?.attempt ?? inRecordedHandler)) return context.kept;
  }
  return undefined;
};
runningHandler.run = () => {
  const node = nodes.getStore();
  if (node === undefined || node.handler !== runningHandler.identity()) return undefined;
  const { step, attempt, outermost } = node;
  if (attempt === undefined) return undefined;
  if (attempt.task.undoes !== undefined) return undefined; // a compensation runs after the run has ended, so it has no parent run
  const { children, execution } = attempt;
  return {
    name: runName(step.graph, step.thread, step.run),
    get signal() {
      return execution.context.signal;
    },
    tie: (child) => children.tie(step.run, child),
    untie: (child) => children.untie(step.run, child),
    stored: () => children.stored(),
    heldLimits: () => [...(held.get(`${outermost.graph}\0${outermost.thread}`) ?? [])].flat(),
  };
};

runningHandler.node = () => {
  const node = nodes.getStore();
  if (node === undefined || node.handler !== runningHandler.identity()) return undefined;
  // An assistant's turn needs no record that it waits for a model: no code reads it, and it would outlast the turn by minutes.
  if (node.attempt === undefined) return { renew: () => undefined };
  return {
    renew() {
      [node.step, node.outermost].forEach(noteReceiving);
      for (let one: RunningNode | undefined = node; one?.attempt; one = one.around)
        renewedMs.set(one.attempt.execution.context, performance.now());
    },
  };
};

function runningAttempt(): Attempt | undefined {
  const node = nodes.getStore();
  return node?.handler === runningHandler.identity() ? node?.attempt : undefined;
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
  step: RunningStep,
  work: () => T,
  unattended = false,
  execution?: WorkExecution,
): T {
  const handler = runningHandler.identity();
  return nodes.run({ step, handler, outermost: step, discreet: true, unattended, execution }, work);
}

/** Executes an attempt under the trace and tenant that its run started with, even after a wait or in another process. */
export function tracedStep(attempt: Attempt): Outcome {
  const { plan, thread, run, id, task, client, execution } = attempt;
  const step = { graph: plan.name, thread, run: run.run, step: id };
  const [handler, around] = [runningHandler.identity(), nodes.getStore()];
  const outermost = around && around.handler === handler ? around.outermost : step;
  const discreet = Boolean(plan.forgettable) || (outermost !== step && around!.discreet);
  const node = {
    step,
    attempt,
    handler,
    around: outermost === step ? undefined : around,
    outermost,
    discreet,
  };
  const execute = (): Outcome =>
    runningHandler.forTenant(tenantOf(run), () => nodes.run(node, () => execution.run()));
  if (!tracing.used) return execute();
  const parent = run.trace?.run === run.run ? run.trace.parent : undefined;
  const span = tracing.begin(
    () => ({
      name: `step ${task.node}`,
      attributes: {
        "gen_ai.workflow.name": plan.name,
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
