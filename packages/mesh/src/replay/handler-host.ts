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
import type { Mesh } from "../mesh.ts";
import { TaskHandler } from "../durable/tasks/workers/task-handler.ts";
import { ReplayedTask } from "./replayed-task.ts";
import { DurableContext, type CapabilityContext } from "../messaging/calls/capability-context.ts";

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
  const { scope, hosted } = context as Partial<CapabilityContext>;
  const execution = scope?.execution;
  const task = execution?.task;
  const handler = task instanceof TaskHandler ? task : undefined;
  return {
    mesh: hosted?.mesh as Mesh | undefined,
    capability: hosted?.capability,
    agent: scope?.agent,
    contract: hosted?.contract,
    attempt: execution?.attempt ?? 1,
    traceparent: scope?.traceparent,
    abandoned: task instanceof ReplayedTask ? task.stopped.promise : undefined,
    isTask: task?.isHeld === true,
    keepUntil: (ended) => handler?.keepUntil(ended),
    earlier: async () => (await handler?.execution.records.earlier()) ?? [],
    loaded: execution?.records.loaded ?? [],
    keep: (name, value) => execution?.records.keepFirst(name, value),
    beginWork: () => execution?.beginSend(),
    awaitChild: (child) => handler?.awaitChild(child) ?? child.result(),
    sleep(...given) {
      if (context instanceof DurableContext) return context.sleep(...given);
      throw new MeshError("INVALID_INPUT", "Only a durable capability can sleep.");
    },
  };
}
