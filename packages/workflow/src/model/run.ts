import {
  MeshError,
  type RunChild,
  type ModelBudgets,
  type RecordOrigin,
  type ServiceTurn,
  type WireError,
  type Cascade,
  type Work,
  type Payer,
} from "@plexus/core";
import type { ChannelKind } from "./channel.ts";

/** Updates by channel, checked by the channels' schemas. */
export type Writes = Readonly<Record<string, unknown>>;

/** A node to execute next: its name, or its name with an input of its own (a `Send`). */
export type Target = string | { readonly node: string; readonly input: unknown };

/** The stored fields of a wait without a key. */
export interface WaitOrigin {
  /** The id of the enclosing effect, whose function made the call. */
  readonly within?: string | undefined;
  /** Set if the task may have only one wait of this kind. Releases up to 0.9.0 allowed repeats. */
  readonly once?: true;
  /** Set if an effect had thrown before the call, so that a replay may skip the wait. */
  readonly afterFailure?: {
    /** The duration of a sleep. */
    readonly ms?: number | undefined;
  };
  /** Releases up to 0.9.0 set these three for a wait beside other branches. */
  readonly parallel?: true;
  readonly branch?: string;
  readonly others?: number;
  /** They set this for the first sleep or condition after an effect had thrown. */
  readonly caught?: unknown;
}

/** Identifies the wait that an answer belongs to. */
export interface Asked extends WaitOrigin {
  /** An id that is unique among the waits of the task. */
  readonly id: string;
  /** The kind of the wait, with the name of its event, or the name and digest of its question. */
  readonly what: string;
  /** The id of the wait's key. Default: its kind is its key. */
  readonly key?: string;
  readonly op: number;
  /** The number of answers that the task had when the wait began. `attempt` is the task's attempt at that time. */
  readonly answers: number;
  readonly attempt: number;
}

/** The question, timer or event that a suspended task waits for. `op` numbers its waits, by which records without `asked` are matched. */
export type Wait = { readonly asked?: Asked } & (
  | {
      readonly kind: "interrupt";
      readonly op: number;
      readonly value: unknown;
      readonly problem?: string;
      readonly forCaller?: true;
      /** The JSON Schema that an answer must match. */
      readonly takes?: unknown;
      readonly until?: number;
      /** The question's name, with a number if an earlier question of the task has it too. */
      readonly name?: string;
    }
  /** A timer. `deadline` is set when a condition is polled, and says when polling stops. */
  | {
      readonly kind: "time";
      readonly op: number;
      readonly until: number;
      readonly deadline?: number;
    }
  | { readonly kind: "event"; readonly op: number; readonly name: string; readonly until?: number }
);

/** The value or timeout that wakes a waiting task. If the node rejects the value, the task keeps waiting up to `until`. */
export type Offer = (
  | { readonly value: unknown; readonly until?: number }
  | { readonly timedOut: true; readonly deadline?: number }
) & {
  /** Set if the value answers a named question: that name, and the question as it was asked. */
  readonly asked?: { readonly name: string; readonly question: unknown };
  readonly to?: Asked;
};

/** The result of a finished task. */
export interface TaskResult {
  readonly writes: Writes;
  /** The targets that the node and its routers have chosen, in addition to the node's fixed edges. */
  readonly goto: readonly Target[];
  /** The node's return value, kept as the argument of its compensation. */
  readonly undo?: unknown;
  /** Set if the node ends its subgraph with a command to the parent graph. */
  readonly handoff?: Handoff;
}

/** A command from a subgraph's node to the parent graph, which validates it: an update of the parent's channels, and its next nodes. */
export interface Handoff {
  readonly update: unknown;
  readonly goto: readonly Target[];
}

/** The nodes that a run pauses before or after: a name, `<node>/<name>` for a node of a subgraph, or `*` for every node. */
export interface Breakpoints {
  readonly before: readonly string[];
  readonly after: readonly string[];
}

/**
 * The state of a task: ready → running → done | failed, or running → backoff | waiting → ready.
 * The task of a subgraph is `inside` while the subgraph runs.
 */
export type TaskState =
  | { readonly is: "ready" }
  | { readonly is: "running" }
  | { readonly is: "inside"; readonly child: RunState }
  | { readonly is: "leaving"; readonly child: RunState }
  | { readonly is: "backoff"; readonly until: number }
  | { readonly is: "waiting"; readonly wait: Wait }
  | { readonly is: "done"; readonly result: TaskResult }
  /** `child` is the subgraph's state at the failure, from which a retry continues. */
  | { readonly is: "failed"; readonly error: WireError; readonly child?: RunState };

/** One execution of a node. All its attempts share one task. */
export interface Task {
  /** `<step>:<index>`, unique in the run. The full id of a subgraph's task starts with the id of the enclosing task and `/`. */
  readonly id: string;
  readonly node: string;
  /** The task's own input, if a `Send` created the task. */
  readonly sent?: { readonly input: unknown };
  /** Set if the task is a compensation: the node to undo, and the update that the node returned. */
  readonly undoes?: Undo;
  state: TaskState;
  /** The current attempt, from 1. Includes all earlier failures. */
  attempt: number;
  /** The number of attempts that the retry policy ignores: temporary refusals, and attempts before the run was last retried. */
  before?: number;
  /** When the current series of temporary refusals, such as rate limits, began. Set only while the refusals continue. */
  refusedSince?: number;
  /** Set if those refusals come from a budget: when that budget renews. */
  renewsAt?: number;
  /** How many of those refusals came from a host that vanished during a command. */
  hostsLost?: number;
  /** The tool whose own `wait` bounds those refusals. */
  subject?: string;
  /** Present during a stated outage: the number of unclear failures in a row. */
  strays?: number;
  /** @internal Present while the task waits for a shared service. */
  turn?: ServiceTurn;
  /** The answers that the task has accepted, one for each completed wait. */
  answers: unknown[];
  /** The wait that each answer belongs to, by the answer's index. */
  asked?: Record<string, Asked>;
  /** Answers, events or timeouts that have arrived but are still unused, because the node reached another wait first. */
  spare?: Offer[];
  /** The indexes in `answers` of the waits that timed out without an answer. */
  late?: number[];
  /** The recorded results of the task's effects, by name. */
  effects: Record<string, unknown>;
  /** The call that produced each recorded effect, by effect name. */
  origins?: Record<string, RecordOrigin>;
  /** The names of the effects that returned `undefined`. */
  voids?: string[];
  offer?: Offer;
}

/** A pending compensation: the node's path through its enclosing subgraphs, and the update that the node returned. */
export interface Undo {
  readonly path: readonly string[];
  readonly update: unknown;
  /** Present if the node was stopped before it returned: the argument of its `compensateStopped`. */
  readonly stopped?: { readonly execution: string; readonly effects: Record<string, unknown> };
}

/** A task that a failure or a cancellation has stopped, with its full id and the path of its node. */
export interface StoppedTask {
  readonly id: string;
  readonly path: readonly string[];
  readonly task: Task;
  /** True if an attempt was in progress and its outcome is unknown. */
  readonly running: boolean;
  /** The update that the node returned despite being stopped. */
  readonly returned?: unknown;
  /** Set if only the task's subgraph failed, and not the whole run: how many compensations were pending at that time. */
  readonly after?: number;
}

/** A child task or run that is canceled together with the run named `parent`. */
export interface TiedChild {
  readonly parent: string;
  readonly child: RunChild;
}

/** The status of a run. `waiting` means that nothing executes until a timer fires or an answer or event arrives. */
export type RunStatus =
  | "idle"
  | "running"
  | "waiting"
  | "compensating"
  | "completed"
  | "failed"
  | "canceled";

/** A channel as it is recorded. */
export interface RecordedChannel {
  readonly key: string;
  readonly kind: ChannelKind;
  /** A hash of the channel's schema. */
  readonly shape: string;
  /** Hashes of the transforms in the schema. They are not part of the graph's hash. */
  readonly transforms?: readonly string[];
}

/** A channel's value, if it had one, and the updates that have yet to be merged into it. */
export interface Unmerged {
  readonly value?: unknown;
  readonly updates: readonly unknown[];
}

/** The contents of a channel that were set aside when the thread moved to a graph version without that channel. */
export interface SetAside extends Unmerged {
  readonly channel: RecordedChannel;
}

/** The whole state of a thread as plain data. Snapshots store this object. */
export interface RunState {
  /** The id of the current or last run, or "" before the first run. */
  run: string;
  status: RunStatus;
  /** The number of steps that this run has taken. */
  step: number;
  /** The value of each channel, by key. */
  values: Record<string, unknown>;
  /** The contents of removed channels, kept in case a later version of the graph has these channels again. */
  aside?: SetAside[];
  /** For each channel, the fields of its value that only another version of the graph knows. Updates preserve these fields. */
  foreign?: Record<string, string[]>;
  /** The tasks of the current step, in the order in which their results are merged. */
  tasks: Task[];
  /** For each join, the source nodes that have finished so far. */
  joins: Record<string, string[]>;
  /** Deferred nodes, which run once no other node is due. */
  deferred: string[];
  /** The number of executions of each node in this run. */
  visits: Record<string, number>;
  /** The compensations to run if the run fails, oldest first. */
  undo: Undo[];
  /** Why the run failed, or is about to. */
  error?: WireError;
  /** Set if the run was canceled rather than failed. */
  canceled?: true;
  /** Set if the run was canceled with a rollback: the next run starts from the state before this run. */
  rollsBack?: true;
  /** The number of tolerated failures of each node in the current step. */
  tolerated: Record<string, number>;
  /** Nodes whose compensation failed. */
  uncompensated: string[];
  /** Events that arrived before any node waited for them, by event name. */
  mailbox: Record<string, unknown[]>;
  /** The number of takeovers since the run last recorded progress. Used to detect a run that crashes its owners. */
  takeovers: number;
  /** The ids of the most recently accepted commands, including run starts, oldest first. Used to detect repeats. */
  taken: string[];
  /** Set in a subgraph's state when one of its nodes has ended the subgraph with a command to the parent graph. */
  handoff?: Handoff;
  /** The run's breakpoints. Only the state of the outermost graph has them. */
  breakpoints?: Breakpoints;
  /** The fingerprint of the run's input. Check `run`: the field stays if the next run has no fingerprint. */
  input?: { readonly run: string; readonly print: string };
  /** The traceparent under which the steps of the named run are traced. */
  trace?: { readonly run: string; readonly parent: string };
  /** The model budgets of the request that started the named run. */
  spending?: {
    readonly run: string;
    readonly budgets: ModelBudgets;
    /** @internal */
    readonly cascade?: Cascade;
    /** @internal */
    readonly payer?: Payer;
  };
  /** The id of the run, if its task waits out the outages of other services. */
  patient?: string;
  /** The id of the run, if its task states `wait: 0`. */
  noWait?: string;
  /** The tenant on whose behalf the named run was started. */
  tenant?: { readonly run: string; readonly name: string };
  /** Set while the run is paused at a breakpoint, before the current step has started. */
  paused?: true;
  /** The child tasks and runs that have not ended, by key. */
  children?: Record<string, TiedChild>;
  /** The tasks that a failure or cancellation interrupted and whose compensations are not queued yet. `step` is the run's last step. */
  stopped?: {
    readonly run: string;
    readonly tasks: Record<string, StoppedTask>;
    step?: { readonly number: number; readonly tasks: Task[] };
  };
}

const MAX_TAKEN = 64;

/** The tenant of the current run. Undefined if the run has none, or was started by an earlier release. */
export function tenantOf({ run, tenant }: RunState): string | undefined {
  return tenant?.run === run ? tenant.name : undefined;
}

/** Throws `CONFLICT` if the work is for one tenant, and another has used the thread. */
export function assertOwnThread(
  { tenant }: Work,
  { tenant: owner }: { readonly tenant?: { readonly name: string } | undefined },
  thread: string,
): void {
  if (owner === undefined || tenant === undefined || owner.name === tenant) return;
  const text = `Thread ${thread} belongs to another tenant. Put the tenant into the thread's name.`;
  throw new MeshError("CONFLICT", text, { retryable: false, details: { thread } });
}

/** Remembers a command's id, if it has one, so that a repeat of the command is recognized. */
export function noteTaken({ taken }: RunState, id: string | undefined): void {
  if (id === undefined) return;
  taken.push(id);
  if (taken.length > MAX_TAKEN) taken.shift();
}

/** Resets the state for a new run, keeping the channel values of the last run. */
export function renewRun(run: RunState, id: string, breakpoints: Breakpoints | undefined): void {
  const { values, taken } = run;
  // Delete only the optional fields, one by one: deleting many properties makes an object permanently slow.
  delete run.error;
  delete run.canceled;
  delete run.rollsBack;
  delete run.handoff;
  delete run.paused;
  delete run.breakpoints;
  delete run.children;
  delete run.stopped;
  Object.assign(run, emptyRun(values), { run: id, status: "running", taken });
  if (breakpoints !== undefined) run.breakpoints = breakpoints;
}

/** The state of a thread that has no events yet. */
export function emptyRun(values: Record<string, unknown>): RunState {
  return {
    run: "",
    status: "idle",
    step: 0,
    values,
    tasks: [],
    joins: {},
    deferred: [],
    visits: {},
    undo: [],
    uncompensated: [],
    tolerated: {},
    mailbox: {},
    takeovers: 0,
    taken: [],
  };
}
