import {
  type Budget,
  type Heritage,
  type Lineage,
  type MeshError,
  type PastFailure,
  type Work,
} from "@plexus/core";

export type { Budget };

/** @internal A loop that waits until an operator continues or stops it. */
export interface PausedLoop {
  readonly id: string;
  /** The handlers that the loop has passed. */
  readonly way: string;
  /** How often its work has come back to them. */
  readonly returns: number;
}

/** @internal Counts one more return of a loop under `key`. Resolves with false if that exceeds `limit`. */
export type CountReturn = (key: string, limit: number) => Promise<boolean>;

/** Messages that a budget of `calls` admits or refuses together. */
export interface Charge {
  readonly key: string;
  readonly calls: number;
  readonly messages: number;
}

/** A model call that `plexus why` may not find in the ledger of a task. */
export interface Expense {
  /** The id of a cascade, or of the task that is the payer. Stored records have this name. */
  readonly cascade: string;
  readonly id: string;
  /** The agent, entity, graph or assistant that has asked the model. */
  readonly name: string;
  /** The task whose ledger has the call too. */
  readonly task?: string | undefined;
  readonly nanoUsd: number;
  readonly unpriced: boolean;
}

/** The options of one message that affect the hop count, tenant and budgets that it carries. */
export interface Sending {
  /** A budget for everything that the message causes. */
  readonly budget?: Budget | undefined;
  /** The tenant that the message belongs to. Default: the tenant of the sending code. */
  readonly tenant?: string | undefined;
  /** True if the message starts a chain of its own, and inherits only the tenant. */
  readonly detached?: boolean | undefined;
  /** How long the message is delayed before delivery. */
  readonly delayMs?: number;
  /** True if the chain has admitted the message earlier, so that its time no longer counts. */
  readonly admitted?: boolean;
  /** True for a call or a direct command, which each try of its sender makes again. */
  readonly isDirect?: boolean;
  /** True for a task, which may come round a loop. */
  readonly isTask?: boolean;
}

/** A request that waits to be sent. */
export interface Dispatched {
  depart(lineage: Heritage | undefined): void;
  refused(error: MeshError): void;
}

/** Decides whether a chain may send another message, and computes the lineage that the message inherits. */
export interface Chains {
  readonly tally: {
    /** Returns the function that counts the returns of loops in the streams of an agent, or else in this process. */
    returns(agent: string | undefined): CountReturn;
    /** Returns the function that records the cost of a handler's model call for its request. */
    expenses(work: Work): ((cost: Pick<Expense, "nanoUsd" | "unpriced">) => void) | undefined;
  };
  readonly loops: {
    /**
     * Resolves with the error that postpones or ends stored work, if its loop is paused or
     * stopped. Returns undefined at once for work that has not come round a loop.
     * @param last the failure after which the work runs again
     */
    admit(
      place: Pick<Lineage, "loop" | "cascade" | "limits">,
      last: PastFailure | undefined,
      count: CountReturn,
    ): Promise<MeshError | undefined> | undefined;
    /** The loop of work that `last` has postponed, if that loop still waits for an operator. */
    pausedAt(place: Pick<Lineage, "loop">, last: PastFailure | undefined): PausedLoop | undefined;
    /** The paused loops whose work this process has lately postponed. */
    readonly paused: PausedLoop[];
    /** The number of returns at which a loop pauses. */
    limitOf(id: string): number;
  };

  /**
   * The lineage of a message that a handler sends. Throws `BUDGET_EXCEEDED` if the chain has reached a limit, and `INVALID_INPUT` if the
   * budget is invalid.
   * @param depth how many handlers wait for the message's answer
   */
  inherit(
    work: Work,
    agent: string,
    capability?: string,
    depth?: number,
    special?: Sending,
  ): Heritage | undefined;

  /** The lineage that is stored with a handler's append to a journal. Throws `BUDGET_EXCEEDED` if a loop has reached `maxHops`. */
  appended(work: Work, journal: string): Uint8Array | undefined;

  /**
   * Charges a message to its call budgets, and rejects with `BUDGET_EXCEEDED` if one is used up. Returns undefined if the message has no
   * such budget and may be sent at once.
   * @param messages how many messages with this lineage are admitted or refused together
   */
  charge(work: Work, heritage: Heritage | undefined, messages?: number): Promise<void> | undefined;

  /** Sends a request with the hop count and budgets that it inherits, as soon as those budgets allow it. */
  dispatch(
    request: Dispatched,
    work: Work,
    agent: string,
    capability: string,
    budget?: Budget,
    detached?: boolean,
  ): void;
}
