import type { Capability, EffectRecord } from "@plexus/core";
import type { Context } from "../base/context.ts";
import type { TaskScope } from "../durable/workers/scope.ts";
import type { Mesh } from "../mesh.ts";
import type { ReplayScope } from "./replay-scope.ts";

/** The host of a built-in handler such as `forward`, which needs more than its context. */
export interface HandlerHost {
  /** Undefined for the context of a unit test, as `capability` is. */
  readonly mesh: Mesh | undefined;
  readonly capability: Capability | undefined;
  readonly agent: string | undefined;
  /** Unlike `context.attempt`, this causes no warning about fallbacks by the attempt. */
  readonly attempt: number;
  readonly traceparent: string | undefined;
  /** Resolves when a replay gives the handler up. Its pending effects then never settle. */
  readonly abandoned: Promise<unknown> | undefined;
  /** False for a direct call, which is neither stored nor repeated by its host. */
  readonly isTask: boolean;
  /** Keeps the task and its key on this host until `ended`, also after a cancel or a timeout. */
  keepUntil(ended: Promise<void>): void;
  /** Reads the records of a task's earlier executions. */
  earlier(): Promise<readonly EffectRecord[]>;
}

/** Describes where the handler with this context runs. */
export function hostOf(context: Context): HandlerHost {
  const scope = context as Partial<TaskScope> & Partial<Pick<ReplayScope, "stopped">>;
  return {
    mesh: scope.hosted?.mesh as Mesh | undefined,
    capability: scope.hosted?.capability,
    agent: scope.agent,
    attempt: scope.attemptNumber ?? 1,
    traceparent: scope.traceparent,
    abandoned: scope.stopped?.promise,
    isTask: scope.executesTask === true,
    keepUntil: (ended) => scope.keepUntil?.(ended),
    earlier: async () => (await scope.records?.earlier()) ?? [],
  };
}
