// Each kind of stored work implements these types for the executor. docs/internals/architecture.md lists the steps.
import type {
  AttemptFailure,
  Gate,
  Handled,
  MeshError,
  PastFailure,
  Permit,
  RunningTask,
  StoredWork,
  WorkFacts,
  WorkOutcome,
  WorkStorage,
} from "@plexus/core";
import type { CountReturn } from "../message-chains.ts";
import type { Execution, ExecutionSpec } from "./execution.ts";

/** The rules that hold for all work of one worker, subscription, partition or follower. */
export interface KindRules<Item> {
  /** This and `owner` label the work's metrics. */
  readonly name: string;
  /** The agent, the entity, the subscription or the follower. */
  readonly owner: string;
  /**
   * The halts that interrupt a handler: those of the owner's capability, or those of the whole
   * process. Work of a capability is not fetched during its halt, and the other waits for the end.
   */
  readonly halts: "capability" | "process" | "none";
  /** False if the handler must get the work even after an operator has stopped its cascade. */
  readonly isStoppable: boolean;
  /** True if a handler that a halt or a stop has canceled is awaited, however long it takes. */
  readonly awaitsCanceled: boolean;
  /** True if no other process can take the work, so that a drain need not keep a key in the background. */
  readonly isLocal?: boolean;
  /** The checks before the handler, in their order. */
  readonly gates: {
    /** Find out whether this process has the work. They read no input, which may end a process. */
    readonly claim?: readonly Gate<Item>[];
    /** Follow the quarantine's admission, and get the item's `message`. */
    readonly read?: readonly Gate<Item>[];
    /** Follow the check for a paused loop, so that paused work takes no place in a limit. */
    readonly prepare?: readonly Gate<Item>[];
  };
}

/** The number and the past of an attempt, which the executor adds itself. */
export type ItemFacts = Omit<WorkFacts, "kind" | "owner" | "attempt" | "history" | "attemptReadAs">;

/** Starts an execution, whose `run` then calls the handler. */
export type Begin = <Task extends RunningTask | undefined>(
  spec: ExecutionSpec<Task>,
) => Execution<Task>;

/** Why a handler has left its host: a halt, a drain between two effects, or a drain that ran out of time. */
export type LeaveCause = "halted" | "stopped" | "drain_timeout";

/** One piece of stored work that has reached this process, and the store of its outcome. */
export interface WorkItem<End = void> extends Omit<WorkStorage<End | Promise<End>>, "facts"> {
  /** The handled message. The executor reads it after the gates `read`. */
  readonly message: Handled;
  /** The capability, command or subscription whose handler gets the work. */
  readonly name: string;
  /** From 1. */
  readonly attempt: number;
  readonly history: readonly PastFailure[];
  /** True if a process may have left the handler unfinished. */
  readonly wasInterrupted: boolean;
  /** True if no other work of its key may start while the handler runs. */
  readonly holdsKey: boolean;
  /** True once this process no longer has the work. The attempt then ends, and stores nothing. */
  readonly released: boolean;
  /** The quarantine's permit. The executor gets and ends it, unless the item brings one. */
  permit?: Permit | undefined;
  readonly loop: {
    /** The handler's name on the way of a loop. Undefined if the sender has entered it, as for a task. */
    readonly name: string | undefined;
    /** True if the work has passed the check before, without a failure to show for it. */
    readonly wasAdmitted?: boolean;
    readonly countReturn: CountReturn;
  };
  facts(error?: MeshError): ItemFacts;
  /** Undefined if the deaths of processes do not count against the work. */
  deathCount(): Omit<StoredWork, "describe"> | undefined;
  run(begin: Begin): WorkOutcome | "left" | Promise<WorkOutcome | "left">;
  /** Reads a failure of `run` as this kind does. `left` ends the attempt, and stores nothing. */
  judge?(
    failure: AttemptFailure,
    execution: Execution | undefined,
  ): AttemptFailure | WorkOutcome | "left" | Promise<AttemptFailure | "left">;
  /** Returns the work to its source without a failure, so that it runs again. */
  leave(reason: MeshError, cause: LeaveCause): void;
}
