import type { MeshError } from "../base/errors.ts";
import type { AwaitedResults, ResultRecords } from "./awaited-results.ts";
import type { EnclosingEffect } from "./enclosing-effect.ts";

/** An attempt of a node, as the mesh needs it to record the node's sends. */
export interface SendingNode {
  readonly records: ResultRecords;
  /** The effect in which the node's graph was invoked. */
  readonly around: EnclosingEffect | undefined;
  /** True if the node's own policy has begun this attempt, and not a retry of its run. */
  readonly isAutomatic: boolean;
  /** Set by the mesh at the node's first send. */
  sends: { interrupted(thrown?: unknown): Promise<void> } | undefined;
  /** Makes the attempt fail with an error, even if the node catches it. */
  readonly stop: (error: MeshError) => MeshError;
}

/** Gives the mesh what the current node has awaited and sent. The graph runner implements this. */
export const runningNode = {
  results: (): AwaitedResults | undefined => undefined,
  /**
   * The node that records the sends of the running code. `polls` in the condition of `until`.
   * @param inRecordedHandler true if a handler can record them for a graph that stores nothing
   */
  sender: (_inRecordedHandler: boolean): SendingNode | "polls" | undefined => undefined,
};
