import {
  MeshError,
  type Agent,
  type Capability,
  type Duration,
  type EffectKey,
  type EffectRecord,
} from "@plexus/core";
import type { Context } from "../base/context.ts";
import type { TaskHandle } from "../durable/tasks/handle.ts";
import type { TaskScope } from "../durable/workers/scope.ts";
import type { Mesh } from "../mesh.ts";
import type { ReplayScope } from "./replay-scope.ts";

/** The host of a built-in handler such as `forward`, which needs more than its context. */
export interface HandlerHost {
  /** Undefined for the context of a unit test, as `capability` is. */
  readonly mesh: Mesh | undefined;
  readonly capability: Capability | undefined;
  readonly agent: string | undefined;
  readonly contract: Agent | undefined;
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
  /** Those of them that were read before the handler started. */
  readonly loaded: readonly EffectRecord[];
  /** Stores a record, if the work has records. */
  keep(name: string, value: unknown): Promise<unknown> | undefined;
  /** Keeps the handler on its host, although it waits, until the returned function is called. */
  beginWork(): (() => void) | undefined;
  /** Like `child.result()`, but the handler may wait at the broker, and its timeout is paused. */
  awaitChild<T>(child: TaskHandle<T>): Promise<T>;
  /** Like `context.sleep`. Calls `onWait` if the time is not over yet. */
  sleep(key: EffectKey, duration: Duration, onWait: () => void): Promise<void>;
}

/** Describes where the handler with this context runs. */
export function hostOf(context: Context): HandlerHost {
  const scope = context as Partial<TaskScope> & Partial<Pick<ReplayScope, "stopped">>;
  return {
    mesh: scope.hosted?.mesh as Mesh | undefined,
    capability: scope.hosted?.capability,
    agent: scope.agent,
    contract: scope.hosted?.contract,
    attempt: scope.attemptNumber ?? 1,
    traceparent: scope.traceparent,
    abandoned: scope.stopped?.promise,
    isTask: scope.executesTask === true,
    keepUntil: (ended) => scope.keepUntil?.(ended),
    earlier: async () => (await scope.records?.earlier()) ?? [],
    loaded: scope.loadedRecords ?? [],
    keep: (name, value) => scope.resultRecords?.keepFirst(name, value),
    beginWork: () => scope.beginSend?.(),
    awaitChild: (child) => scope.awaitChild?.(child) ?? child.result(),
    sleep(...given) {
      if (scope.sleep) return scope.sleep(...given);
      throw new MeshError("INVALID_INPUT", "Only a durable capability can sleep.");
    },
  };
}
