// A direct call records no effect and is not retried, so work that runs again would repeat the
// effects of a durable capability under new idempotency keys. Such work submits a task instead.
// The callers leave out idempotent and read-only capabilities, whose input may differ in a retry.
import {
  MAX_TIMER_MS,
  canceledError,
  currentWork,
  defined,
  isMeshError,
  type Duration,
} from "@plexus/core";
import type { TaskHandle } from "../durable/tasks/handle.ts";
import type { SubmitOptions } from "../durable/tasks/submit-options.ts";
import type { ClientOptions } from "../messaging/calls/client.ts";
import type { CallOptions } from "../messaging/calls/route.ts";
import { mayRunAgain, sendOnce } from "../runtime/send-once.ts";

/** The two ways to run one input on a durable capability. */
interface DurableCall {
  /** Such as `matcher.match`. */
  readonly name: string;
  submit(options: SubmitOptions): Promise<TaskHandle>;
  call(): Promise<unknown>;
}

/** A call with one of these options is direct on purpose, because a task has none of them. */
const ONLY_DIRECT = ["key", "attemptTimeout", "placement"] as const;

/** Runs a child task if the running work may run again, and otherwise makes a direct call. */
export function callDurable(
  durable: DurableCall,
  options: CallOptions & ClientOptions,
): Promise<unknown> {
  const isDirect =
    options.asTask === false || ONLY_DIRECT.some((option) => options[option] !== undefined);
  return !isDirect && mayRunAgain(currentWork()) ? runChild(durable, options) : durable.call();
}

async function runChild(durable: DurableCall, options: CallOptions & ClientOptions) {
  const { signal, budget, detached, contentType, asTask } = options;
  if (signal?.aborted)
    throw canceledError(`${durable.name}: the caller gave up.`, { cause: signal.reason });
  // A tool's default timeout ends a silent tool, and a task may be silent for days.
  const paused = currentWork().timeouts.filter(({ silentMs }) => silentMs !== undefined);
  for (const one of paused) one.pause();
  try {
    const cancelWithParent = detached ? false : undefined;
    const terms = defined({ budget, detached, contentType, cancelWithParent });
    const task = await durable.submit(terms).catch(unlessOnlyCalls);
    if (task) {
      // The wait may be long, and the next host must find this task if this one dies meanwhile.
      await sendOnce(currentWork())?.store();
      return await resultOf(task, (asTask || options).timeout, signal);
    }
  } finally {
    for (const one of paused) one.resume();
  }
  return durable.call();
}

async function resultOf(task: TaskHandle, timeout?: Duration, signal?: AbortSignal) {
  try {
    return await task.result({ timeout: timeout ?? MAX_TIMER_MS, ...defined({ signal }) });
  } catch (error) {
    // Plexus aborts its own signals with a `MeshError`, and the next execution then needs the task.
    if (signal?.aborted && !isMeshError(signal.reason)) await task.cancel();
    throw error;
  }
}

/** A role that may call an agent, but submit nothing to it, has chosen direct calls. */
function unlessOnlyCalls(error: unknown): undefined {
  if (!isMeshError(error, "UNAUTHORIZED")) throw error;
}
