/** The model budgets that work inherits from the requests that caused it. Unlike count and time limits, they survive waits and restarts. */
export type ModelBudgets = readonly {
  readonly id: string;
  readonly usd?: number;
  readonly tokens?: number;
}[];

/** @internal The budgets of `calls` and `time` that a turn or a job has stored, as a lineage has them. */
export interface CallLimits {
  readonly until?: number | undefined;
  readonly accounts: readonly { readonly id: string; readonly calls?: number | undefined }[];
}

/** A message's place among all that one event has caused. */
export interface Cascade {
  /** The first event, as `topic#sequence@time`. A topic may use a lost sequence again. */
  readonly id: string;
  /** The listeners that have led to the message, each once, and the latest last. */
  readonly way: readonly string[];
  /**
   * @internal The event that the latest listener handles, or the last of its group, in the form of
   * `id`. Absent if that is the first event, or in a message that was stored without the field.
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

/** @internal A task outside any cascade. Its agent stores the cost of the calls that it has caused. */
export type Payer = readonly [agent: string, task: string];

/** @internal The place of stored work in the chain of messages that has caused it. */
export interface ChainPlace {
  readonly hops: number;
  readonly trail: readonly string[];
  readonly rounds?: number | undefined;
  /** The hops that the request's budget still allows. */
  readonly hopsLeft?: number | undefined;
  readonly cascade?: Cascade | undefined;
  readonly loop?: Loop | undefined;
  readonly payer?: Payer | undefined;
}
