/** The model budgets that work inherits from the requests that caused it. Unlike count and time limits, they survive waits and restarts. */
export type ModelBudgets = readonly {
  readonly id: string;
  readonly usd?: number;
  readonly tokens?: number;
}[];

/** A message's place among all that one event has caused. */
export interface Cascade {
  /** The first event, as `topic#sequence@time`. A topic may use a lost sequence again. */
  readonly id: string;
  /** The listeners that have led to the message, each once, and the latest last. */
  readonly way: readonly string[];
  /**
   * @internal The event that the latest listener handles, or the last of its group, in the form of
   * `id`. Absent if that is the first event. Release 0.7.0 does not pass it on.
   */
  readonly latest?: string | undefined;
  /**
   * In the task of a group whose events have different cascades: the id for each event, joined by
   * spaces. Each send decodes the lineage, and only a stop needs the single ids.
   */
  readonly members?: string | undefined;
  /** Set once a handler other than a task has led to the message, so that no ledger lists it. */
  readonly unlisted?: true;
  /**
   * The other cascades whose events were in a group that has led to the message, joined by spaces.
   * The message may be the reply to one of those, so it goes on until all are stopped.
   */
  readonly others?: string | undefined;
  /** The latest tasks with a key that have led to the message. A stop may spare one of them. */
  readonly keyed?: readonly string[] | undefined;
  /** Set in the task of an event that has come round a loop since its cascade was stopped. */
  readonly loops?: true | undefined;
}

/** @internal How often a chain of messages has come back to its own listeners, tasks and assistants. */
export interface Loop {
  /** The id of the cascade, or `request:<id>` if no listener has led to the message. */
  readonly id: string;
  /** The handlers that the chain has passed, each once, and the latest last. */
  readonly way: readonly string[];
  readonly returns: number;
  /** True if this very message counts toward the loop's pause. */
  readonly counts: boolean;
  /** True if the sender of this very message has slept, so that it may be a tick. */
  readonly slept?: boolean | undefined;
}

/** @internal The place of stored work in the chain of messages that has caused it. */
export interface ChainPlace {
  readonly hops: number;
  readonly trail: readonly string[];
  readonly rounds?: number | undefined;
  /** The hops that the request's budget still allows. */
  readonly hopsLeft?: number | undefined;
  readonly cascade?: Cascade | undefined;
  readonly loop?: Loop | undefined;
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

/** @internal What a wait for a shared service needs of the running handler. */
interface RunningScope {
  readonly agent: string | undefined;
  readonly signal: AbortSignal;
  readonly timeLeftMs: number | undefined;
  readonly pauseTimeout?: () => Disposable;
}

/** @internal A run or a message without an id. `cure` shows where an id belongs. */
interface UnnamedSend {
  readonly name: string;
  readonly target: string;
  readonly value: unknown;
  readonly cure: string;
}

/** @internal The id that is the same in every execution of the work. Send once it is `stored`. */
interface SendId {
  readonly id: string;
  readonly stored: Promise<void>;
}

/** Lets packages that do not import the mesh query the running handler. The mesh replaces these default implementations. */
export const runningHandler = {
  /** True if the handler is running stored work, such as a task, for which no caller holds a connection open. */
  inTask: (): boolean => false,
  /** True in a handler that no caller waits for, and whose work is postponed if its error names a time to wait. */
  inUnattendedHandler: (): boolean => false,
  /** The same for the running node or turn. Undefined outside of one. The graph runner implements this. */
  inUnattendedStep: (): boolean | undefined => undefined,
  /** True if the running node or turn waits out an outage. Undefined outside of one. */
  inPatientStep: (): boolean | undefined => undefined,
  /** The kind of `Patience` that the handler's retry policy states, or else `patient`. */
  statedPatience: (): string => "patient",
  /** True if the running work waits out an outage, so that the work which it awaits may too. */
  isPatient: (): boolean =>
    runningHandler.inPatientStep() ??
    (runningHandler.inUnattendedHandler() && runningHandler.statedPatience() === "patient"),
  /** @internal Warns once if the running task would wait out an outage, did it not state `attempts`. */
  warnOfAttempts: (_consequence: string): void => undefined,
  /** True inside a node of a graph. The graph runner implements this. */
  inNode: (): boolean => false,
  /** The run of the current node, unless the node has since called another handler. The graph runner implements this. */
  run: (): RunningRun | undefined => undefined,
  /**
   * Renews the timeouts of callers waiting for the current node's run, while the node waits for a model. The graph runner implements this.
   */
  node: (): { renew(): void } | undefined => undefined,
  /** An object that identifies the running handler and renews its default deadline. Undefined if no handler is running. */
  identity: (): { renew(): void; slept(ms: number): void } | undefined => undefined,
  /** @internal Undefined if no handler is running. */
  scope: (): RunningScope | undefined => undefined,
  /** True if the handler's request limits the money or the tokens that models may use. */
  hasModelBudget: (): boolean => false,
  /** The model budgets of the handler's request, to be recorded with work that outlives the handler. */
  modelBudgets: (): ModelBudgets => [],
  /** The handler's place in its chain of messages, to be recorded with work that outlives the handler. Undefined at a chain's start. */
  chain: (_receiver?: string): ChainPlace | undefined => undefined,
  /** Runs work under the model budgets, the place in a chain and the cascade that it has stored. */
  within: <T>(_budgets: ModelBudgets, work: () => T, _chain?: ChainPlace, _cascade?: Cascade): T =>
    work(),
  /** @internal Runs a compensation, whose messages are delivered even if its cascade is stopped. */
  undoing: <T>(work: () => T): T => work(),
  /** @internal Runs a postponed node again, with a count of its own for its calls. */
  repeating: <T>(work: () => T): T => work(),
  /** @internal True if the running handler or node runs again, as after a postponement. */
  isRepeat: (): boolean => false,
  /** @internal The running task's account of what its model calls cost. */
  ledger: (): { charge(nanoUsd: number, unpriced: boolean): void } | undefined => undefined,
  /** The tenant that the handler works for, if any. */
  tenant: (): string | undefined => undefined,
  /** Runs work on behalf of a tenant, or of no tenant. The work's messages and requests belong to that tenant. */
  forTenant: <T>(_tenant: string | undefined, work: () => T): T => work(),
  /** @internal Finds the id of a run or a message that has none. Undefined in code that runs only once. */
  idOfSend: (_send: UnnamedSend): SendId | undefined => undefined,
  /** Awaits the outcome of a run. The handler of a task gives up its slot meanwhile. */
  waiting: <T>(outcome: Promise<T>): Promise<T> => outcome,
  /** Labels of the concurrency limits in which this task, or a task waiting for it, holds a slot. Used to detect deadlocks. */
  heldLimits: (): string[] => [],
  /** Records that the task executes a run of this graph, so that canceling the task cancels the run. Resolves when that is stored. */
  followsRun: (_graph: string): Promise<void> => Promise.resolve(),
  /**
   * Cancels a child of the run that has the name `parent`, preferably over the connection `client`. Resolves after the first try, and
   * keeps trying in the background. Never rejects.
   */
  cancelChild: (_child: RunChild, _parent: string, _client?: string): Promise<void> =>
    Promise.resolve(),
  /** Handlers that only wait for work recorded elsewhere. Their tasks do not fail on a lost host or a timeout, and repeat no work. */
  followers: new WeakSet<object>(),
};
