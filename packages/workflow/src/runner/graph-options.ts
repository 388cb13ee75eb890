import type { Answerer } from "../model/event.ts";
import type { Checkpointer } from "@plexus/core";
import type { BreakpointOptions } from "../model/breakpoint.ts";
import type { BusyPolicy } from "../model/busy-policy.ts";
import type { NodeLog } from "../model/context.ts";
import type { Cache } from "../model/node-cache.ts";
import type { StopCheck } from "./stop-check.ts";
import type { Listener } from "./recorder.ts";
import type { Interrupt } from "../model/interrupt.ts";
import type { Migration } from "../storage/migration.ts";
import type { DurabilityMode } from "../threads/run-log.ts";
import type { Oversight } from "../model/oversight.ts";
import type { Repeat } from "./run-outage.ts";

/** Options of `StateGraph.compile`. */
export interface CompileOptions extends BreakpointOptions {
  /** Stores the runs. Without a checkpointer, a run lives only as long as its `invoke`, and cannot wait for answers or events. */
  readonly checkpointer?: Checkpointer;
  /** Stores the results of nodes with a `cache` policy. Default: a cache in the memory of this process. */
  readonly cache?: Cache;
  /** The durability mode of calls that do not set one. Default `async`. */
  readonly durability?: DurabilityMode;
  /** Convert the states of older graph versions to this version. */
  readonly migrations?: readonly Migration[];
  /** Receives the nodes' logs, failed attempts, and warnings about a changed graph. `hostGraph` uses the log of its mesh. */
  readonly log?: Partial<NodeLog> & { warn(fields: object, text: string): void };
  /**
   * For graph hosts: returns the check that a thread's run makes before each node and effect. A reported reason cancels the run.
   * @internal
   */
  readonly stopCheck?: (thread: string) => StopCheck | undefined;
  /** @internal Set by the host of a graph. */
  readonly oversight?: Oversight;
  /** The clock, in milliseconds since the epoch. Default `Date.now`. */
  readonly now?: () => number;
  /** Returns random numbers in [0, 1), for back-off jitter. Default `Math.random`. */
  readonly random?: () => number;
}

/** Options of one `invoke` call. Its breakpoints override those that the graph was compiled with. */
export interface InvokeOptions extends BreakpointOptions {
  /** The thread to run on. A run starts from the state that the thread's last run has left. Default: a new thread. */
  readonly thread?: string;
  /** Cancels the run. Completed nodes are compensated, and `invoke` rejects with `CANCELED`. */
  readonly signal?: AbortSignal;
  /** When events are stored. Default: the compiled graph's mode. Has no effect without a checkpointer. */
  readonly durability?: DurabilityMode;
  /** How to handle the input if the thread has an unfinished run. Default `reject`. */
  readonly busy?: BusyPolicy;
  /** An idempotency key: a repeated call with the same id returns the same result without running again. Also the id of a new run. */
  readonly id?: string;
  /** The author of an answer, such as `{ by: "ada" }`, which is recorded with the answer. */
  readonly answerer?: Answerer | undefined;
  /** @internal For graph hosts: the call has no effect unless the question with this key is open. */
  readonly question?: string | undefined;
  /** @internal For graph hosts: input fields that the caller's graph version does not know. Other unknown fields are refused. */
  readonly strays?: readonly string[] | undefined;
  /** @internal For graph hosts: the run's task waits out the outages of other services. */
  readonly patient?: true | undefined;
  /** @internal For graph hosts: the run's task states `wait: 0`. */
  readonly noWait?: true | undefined;
  /** @internal For graph hosts: set if the caller repeats the call after an outage. */
  readonly repeat?: Repeat | undefined;
  /** @internal For graph hosts: set if the caller waits for a stated outage to end. */
  readonly inOutage?: boolean | undefined;
  /** @internal For graph hosts: receives all events of the run during this call. Users call `stream` instead. */
  readonly listener?: Listener;
  /** @internal For graph hosts: stops waiting for the thread when the caller has gone. A run that has started continues. */
  readonly detach?: AbortSignal;
  /** @internal For graph hosts: called with the run's id once the call has been accepted. */
  readonly begun?: (run: string) => void;
}

/** The result of `invoke`. */
export interface RunResult<Output> {
  readonly thread: string;
  readonly run: string;
  /** `waiting` means that a node or compensation awaits an answer or an event. A failed or canceled run rejects instead. */
  readonly status: "completed" | "waiting";
  /** The graph's output, or the current state if the run is waiting. */
  readonly output: Output;
  /** Questions to be answered by `invoke(new Command({ resume, interrupt }))`. */
  readonly interrupts: readonly Interrupt[];
  /** The nodes that are paused at a breakpoint, if any. `invoke(null)` continues them. */
  readonly paused?: readonly string[];
  /** If the run also has a timer: when it continues by itself, in ms since the epoch. */
  readonly until?: number;
  /** @internal Set if a node pauses between attempts. With `only`, no answer or event wakes it before `until`. */
  readonly backsOff?: "only" | "also";
}
