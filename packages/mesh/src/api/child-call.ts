// A direct call records no effect and is not retried, so work that runs again would repeat the
// effects of a durable capability under new idempotency keys. Such work submits a task instead.
import {
  MAX_TIMER_MS,
  MeshError,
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
import { mayRunAgain } from "../runtime/send-once.ts";

/** The two ways to run one input on a durable capability. */
interface DurableCall {
  /** Such as `matcher.match`. */
  readonly name: string;
  submit(options: SubmitOptions): Promise<TaskHandle>;
  call(): Promise<unknown>;
}

const ONLY_DIRECT = ["key", "attemptTimeout", "placement"] as const;

/** Runs a child task if the running work may run again, and otherwise makes a direct call. */
export function callDurable(
  durable: DurableCall,
  options: CallOptions & ClientOptions,
): Promise<unknown> {
  const isTask = options.asTask !== false && mayRunAgain(currentWork());
  return isTask ? runChild(durable, options) : durable.call();
}

async function runChild(durable: DurableCall, options: CallOptions & ClientOptions) {
  const { signal, budget, detached, contentType, asTask } = options;
  const unusable = ONLY_DIRECT.find((option) => options[option] !== undefined);
  if (unusable !== undefined) {
    const [, capability] = durable.name.split(".");
    const text = `${durable.name} is durable, so this call is a task, to which a call's ${unusable} does not apply. Leave it out, or write: await (await mesh.submit(contract, "${capability}", input, options)).result()`;
    throw new MeshError("INVALID_INPUT", text);
  }
  if (signal?.aborted)
    throw canceledError(`${durable.name}: the caller gave up.`, { cause: signal.reason });
  // A tool's default timeout ends a silent tool, and a task may be silent for days.
  const paused = currentWork().timeouts.filter(({ silentMs }) => silentMs !== undefined);
  for (const one of paused) one.pause();
  try {
    const cancelWithParent = detached ? false : undefined;
    const terms = defined({ budget, detached, contentType, cancelWithParent });
    const task = await durable.submit(terms).catch(unlessOnlyCalls);
    if (task) return await resultOf(task, (asTask || options).timeout, signal);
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
