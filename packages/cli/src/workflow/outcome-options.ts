import type { Mesh } from "@plexus/mesh";
import type { BusyPolicy, DurabilityMode } from "@plexus/workflow";
import type { ExecutedGraph } from "./executed.ts";
import type { NextCommand } from "./target.ts";

/** A run that a command has begun. */
export interface StartedRun {
  readonly run: string;
  readonly busy?: BusyPolicy;
  readonly durability?: DurabilityMode;
}

/** The context for showing a run and its result. */
export interface OutcomeOptions {
  readonly mesh: Mesh;
  readonly executed: Pick<ExecutedGraph, "graph" | "isHere">;
  readonly thread: string;
  /** The run that this command started, if any. */
  readonly begun?: StartedRun;
  /** Whether this command has given an answer. Only then is a refused answer reported. */
  readonly answered?: boolean;
  readonly json: boolean;
  /** The stream for progress output. */
  readonly out: NodeJS.WritableStream;
  /** Aborts on Ctrl-C, which ends the waiting and not the run. */
  readonly signal: AbortSignal;
  /** Builds the suggested next commands for the thread. */
  readonly next: NextCommand;
}
