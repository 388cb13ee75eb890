import type { NextAttempt } from "@plexus/core";
import type { RunState } from "./run.ts";

/** The runner's interface to the host of a graph. @internal */
export interface Oversight {
  awaitedBy(thread: string): "caller" | "task" | "nobody";
  /** Counts a running node in the metrics, until the returned function is called. */
  count(): () => void;
  /** Shows in the metrics and in the report of waits that a node pauses after a failure with this code. */
  paused(thread: string, code: string, pause: NextAttempt): void;
  /** Called when a run has ended, which ends the pauses of its nodes. */
  ended(thread: string): void;
  /** Called before the failure of a run is stored, because no later owner looks at a failed thread. */
  failed(thread: string, run: RunState): Promise<void>;
  /** Called when a failed run has been continued, and has not failed again. */
  continued(thread: string, run: string): Promise<void>;
}
