import type { AuditEvent } from "./audit-event.ts";
import type { StoredThread, ThreadState } from "./checkpointer.ts";
import type { DelayedCommands } from "./delayed-commands.ts";
import type { EffectGrace } from "./thread-handover.ts";

/** A command to a thread. */
export interface ThreadCall {
  readonly thread: string;
  /** The id of the command, which stays the same when the command is resent. */
  readonly id: string;
  /** Fires when the caller has stopped waiting, or another process owns the thread. */
  readonly signal: AbortSignal;
  /** Fires when this process stops owning the thread, even if the command has already been answered. */
  readonly owned: AbortSignal;
  /** Admission control. Returns undefined if a run may start now. If the process is saturated, resolves when the call gets its turn. */
  readonly admit?: (signal: AbortSignal) => Promise<void> | undefined;
  /** @internal Identifies this call among the {@link delayed} commands. */
  readonly ticket?: string;
  /** @internal */
  readonly delayed?: DelayedCommands;
  /** @internal Keeps the call among the delayed commands after its answer, because its sender goes on under the same ticket. */
  readonly keepDelayed?: () => void;
  /** Records the caller's action in the audit trail. Undefined if there is no audit trail. */
  readonly audit?: ((event: Omit<AuditEvent, "target">) => void) | undefined;
}

/** The instance that runs a {@link ThreadKeeper}. @internal */
export interface ThreadHost {
  /** Fires when the instance has drained. */
  readonly closed: AbortSignal;
  hasPeers(): boolean;
  /** Leaves the partitions to the other hosts for a while. */
  giveWay(): void;
}

/** The terms by which lists select a thread. @internal */
export interface ThreadTerms {
  /** A name that never changes for the thread, such as its tenant. */
  readonly group?: string | undefined;
  /** One bit for each filter that the thread may match. */
  readonly flags: number;
}

/** Returns a thread's terms after a write, or undefined if no list shows it. Without an `overview`, all flags are set. @internal */
export type ThreadClassifier = (
  thread: string,
  state: ThreadState,
  overview: string | undefined,
) => ThreadTerms | undefined;

/** How the threads of a keeper are indexed for lists. @internal */
export interface ThreadIndexing {
  readonly classify: ThreadClassifier;
  /** The flags that most threads have. The index gives them to every encrypted thread, so an ordinary one needs no entry of its own. */
  readonly usualFlags: number;
  /** Builds the overview of a thread whose last write has none. Returns undefined if no list shows the thread. */
  overview(stored: StoredThread): string | undefined;
}

/** Executes the threads that a process owns. The mesh decides which threads those are, and stores them. */
export interface ThreadKeeper {
  /** @internal The version that the host announces, unless PLEXUS_AGENT_VERSION is set. */
  readonly version?: string | undefined;
  /**
   * True if the keeper honours `OwnedThread.handover`, and releases each thread when it has stopped working on it. Its threads then survive
   * an expired lease and a move of their partition. By default, either event makes the keeper lose them.
   */
  readonly handsOver?: boolean;
  /** @internal For an assistant: the names of the `show` options that are enabled. The host announces them. */
  readonly shows?: readonly string[];
  /** @internal If set, the hosts keep an index of the threads for lists. */
  readonly indexing?: ThreadIndexing;
  /**
   * Called before the host gets its first partition.
   * @internal
   */
  hostedBy?(host: ThreadHost): void;
  /**
   * Chooses the queue in which a command waits for memory before its thread is read. Undefined for a command that must not wait.
   * @internal
   */
  memoryQueue?(command: string, input: unknown): string | undefined;
  /**
   * Returns the names by which a stop finds a delayed command, or undefined if nothing stops it. An upload has no `input` yet, and has an
   * `id` only if its sender has given it a ticket.
   * @internal
   */
  namesOf?(command: string, id: string | undefined, input: unknown): string[] | undefined;
  /** Handlers for the commands of the contract, by name. Work that a command has begun continues when its caller has gone. */
  readonly handlers: Readonly<
    Record<string, (input: unknown, call: ThreadCall) => Promise<unknown>>
  >;
  /**
   * Continues a thread that was `busy` when its last owner left, or whose sleep has ended. Resolves when the thread is idle, whatever the
   * outcome of its run. Rejects if the thread cannot be continued.
   */
  resume(thread: string): Promise<void>;
  /**
   * Gives up these threads, because they move to another process or an operator has halted them. The keeper starts no new work in them, and
   * fails their waiting callers with `reason`. Resolves when no work is running in them any more.
   * @param graceMs how long running work may continue. Default: the keeper decides.
   * @param effects the grace periods that apply instead to work that records effects
   */
  leave(
    threads: readonly string[],
    reason: Error,
    graceMs?: number,
    effects?: EffectGrace,
  ): Promise<void>;
}
