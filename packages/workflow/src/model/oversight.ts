import type { NextAttempt } from "@plexus/core";
import type { RunState } from "./run.ts";

/** The runner's interface to the host of a graph. @internal */
export interface Oversight {
  awaitedBy(thread: string): "caller" | "task" | "nobody";
  /** Counts a running node, or a node that pauses before its next attempt, in the metrics until the returned function is called. */
  count(pause?: NextAttempt): () => void;
  /** Called before the failure of a run is stored, because no later owner looks at a failed thread. */
  failed(thread: string, run: RunState): Promise<void>;
  /** Called when a failed run has been continued, and has not failed again. */
  continued(thread: string, run: string): Promise<void>;
}
