import type { MeshError } from "../base/errors.ts";
import type { ResultRecords } from "./awaited-results.ts";
import type { EnclosingEffect } from "./enclosing-effect.ts";
import type { Work } from "../base/ambient/work.ts";

/**
 * @internal Finds the id of a run or a message that has none, which is the same in every execution
 * of the work. Send once it is `stored`. Undefined in code that runs only once.
 * `cure` shows where an id belongs.
 */
export type IdOfSend = (
  work: Work,
  send: {
    name: string;
    target: string;
    value: unknown;
    cure: string;
  },
) => { id: string; stored: Promise<void> } | undefined;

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
