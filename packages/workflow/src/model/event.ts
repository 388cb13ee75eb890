import {
  type RecordOrigin,
  type ModelBudgets,
  type RepeatCause,
  type WireError,
  type Cascade,
  type Payer,
} from "@plexus/core";
import type { RecordedGraph } from "./recorded-graph.ts";
import type {
  Asked,
  Breakpoints,
  RunState,
  StoppedTask,
  Target,
  Task,
  TaskResult,
  TiedChild,
  Wait,
  Writes,
} from "./run.ts";

/** The origin of an answer, as reported by the caller. */
export interface Answerer {
  readonly by?: string | undefined;
  /** The program that forwarded the answer. */
  readonly via?: string | undefined;
  /** An id of this submission of the answer, which distinguishes it from an equal answer by another caller. */
  readonly ticket?: string | undefined;
  /** True if a rule gave the answer because no person answered in time. */
  readonly expired?: boolean | undefined;
}

/**
 * An event in a run's log. Each event is recorded before or while its effects are carried out, and the run's state is the fold of its
 * events. Events therefore carry every result that depends on a clock, on randomness or on a node.
 */
export type RunEvent = (
  | {
      /** A new run on the thread, with its input. */
      readonly type: "start";
      readonly run: string;
      readonly writes: Writes;
      readonly goto: readonly Target[];
      readonly breakpoints?: Breakpoints;
      /** The input's fingerprint, if the caller has named the run. */
      readonly input?: string;
      /** The traceparent of the request that started the run, if that trace is recorded. */
      readonly trace?: string;
      readonly budgets?: ModelBudgets;
      /** @internal */
      readonly cascade?: Cascade;
      /** @internal */
      readonly payer?: Payer;
      /** Set if the run's task waits out the outages of other services. */
      readonly patient?: true;
      /** Set if the run's task states `wait: 0`. */
      readonly noWait?: true;
      /** The tenant on whose behalf the run executes. */
      readonly tenant?: string;
    }
  | {
      readonly type: "done";
      readonly task: string;
      readonly node: string;
      readonly result: TaskResult;
    }
  | {
      readonly type: "failed";
      readonly task: string;
      readonly node: string;
      readonly error: WireError;
      /** The stack traces of the error and its causes. They are only stored, and never sent to a caller. */
      readonly stack?: string;
      /** The time of the next retry, in ms since the epoch. Undefined if there is no retry. */
      readonly retryAt?: number;
      /** Set if the failure is a temporary refusal, such as a rate limit, which is not counted as an attempt: when the refusals began. */
      readonly refusedSince?: number;
      /** Set if the node waits for a budget: when that budget renews. */
      readonly renewsAt?: number;
      /** How often a host has vanished during a command of the node. */
      readonly hostsLost?: number;
      /** The tool whose own `wait` bounds the refusals. */
      readonly subject?: string;
      /** Present during a stated outage: the number of unclear failures in a row. */
      readonly strays?: number;
      /** @internal Present if the node waits for a shared service. */
      readonly turn?: Task["turn"];
      /** @internal Set if the node has not run, because a shared service still had no room for it. */
      readonly isCheck?: true;
      /** The fallback result, if the node tolerates the failure. */
      readonly instead?: TaskResult;
    }
  /**
   * The task is suspended. `answered` lists the answers that the task has accepted since its last `waits` event, and `late` lists the waits
   * that have timed out since then.
   */
  | {
      readonly type: "waits";
      readonly task: string;
      readonly wait: Wait;
      readonly answered: readonly unknown[];
      /** For each item of `answered`, the wait that it belongs to. */
      readonly asked?: readonly (Asked | null)[];
      readonly late?: readonly number[];
      /** Set if the task was woken by an answer, event or timeout, but the node did not reach the wait that it was meant for. */
      readonly unused?: true;
    }
  | {
      readonly type: "effect";
      readonly task: string;
      readonly name: string;
      readonly value: unknown;
      readonly origin?: RecordOrigin;
    }
  /**
   * A node has started a child task or run that is canceled with this run or, if `tied` is absent, that child has ended. `task` is any task
   * of the current step, because the engine takes the event as stale without one.
   */
  | {
      readonly type: "child";
      readonly task: string;
      readonly key: string;
      readonly tied?: TiedChild;
    }
  /** A failure or cancellation has stopped a node, or that node has ended. `task` is any task of the step, as for `child`. */
  | { readonly type: "stopped"; readonly task: string; readonly stopped: StoppedTask }
  /** A subgraph starts. `writes` is its input, and `goto` lists the targets of its START. */
  | {
      readonly type: "enters";
      readonly task: string;
      readonly writes: Writes;
      readonly goto: readonly Target[];
    }
  /** A caller answers an interrupt. */
  | ({ readonly type: "answer"; readonly task: string; readonly value: unknown } & Answerer)
  /** An external event has arrived, which tasks may await with `waitFor`. */
  | { readonly type: "signal"; readonly name: string; readonly value: unknown }
  /** A task's timer has fired. */
  | { readonly type: "due"; readonly task: string; readonly until: number }
  /** Cancels the run. `keep` skips compensation. `rollback` makes the next run start from the state before this run. */
  | {
      readonly type: "cancel";
      readonly reason: string;
      readonly keep?: true;
      readonly rollback?: true;
    }
  /** Replaces the breakpoints of the run. */
  | { readonly type: "breakpoints"; readonly at: Breakpoints }
  /** A run at a breakpoint continues. */
  | { readonly type: "proceed" }
  /** Retries a failed run from the point of failure. Only possible if nothing has been compensated. */
  | { readonly type: "retry" }
  /** This process takes the run over from another. `cause` is set if that process had started nodes, which are now executed again. */
  | { readonly type: "takeover"; readonly cause?: RepeatCause }
  /** The state is changed from outside. */
  | { readonly type: "update"; readonly writes: Writes }
) & {
  /** The id of the command that caused the event, used to detect a repeated command. */
  readonly id?: string;
};

/** A run event, or a `graph` record that names the graph of all later events. `state` is set if a migration changed the state. */
export type ThreadEvent =
  | RunEvent
  | { readonly type: "graph"; readonly graph: RecordedGraph; readonly state?: RunState };

/** An action that the engine asks the driver to carry out in response to an event. */
export type Effect =
  /** Execute the task's node and report the outcome as an event. The task's state determines the phase to execute. */
  | { readonly type: "execute"; readonly task: string }
  /** Send a `due` event at the time `until`. */
  | { readonly type: "timer"; readonly task: string; readonly until: number }
  /** The task's result is no longer needed. */
  | { readonly type: "abort"; readonly task: string }
  /** A step is complete, and its results are in the state. */
  | { readonly type: "step"; readonly step: number }
  /** The run has ended or is waiting. Its status says which. */
  | { readonly type: "rest" };
