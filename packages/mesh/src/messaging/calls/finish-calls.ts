import { canceledError, overloaded, settledWithin, type MeshError } from "@plexus/core";
import type { DrainLimits } from "../../base/drain-limits.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import type { CallOwner } from "./call-owner.ts";
import type { ServedCall } from "./served-call.ts";

interface Draining extends Pick<CallOwner, "gate" | "runtime"> {
  readonly running: { values(): Iterable<ServedCall> };
  readonly drainLimits: DrainLimits;
  readonly info: InstanceInfo;
}

export function shuttingDown(): MeshError {
  return overloaded("The instance shuts down; it has not run.");
}

/**
 * Waits for a draining instance's calls, and cancels those that take too long. A call that waits for a model gets more time. `leftMs` is
 * the remainder of the usual drain timeout.
 */
export async function finishCalls(host: Draining, leftMs: number): Promise<void> {
  const { workMs, effectsMs } = host.drainLimits;
  if (await settledWithin(host.gate.idle(), leftMs)) return;
  if (effectsMs > workMs) {
    abandon(host, (call) => !call.receiving);
    if (await settledWithin(host.gate.idle(), effectsMs - workMs)) return;
  }
  abandon(host, () => true);
}

function abandon({ running, runtime, info }: Draining, late: (call: ServedCall) => boolean): void {
  const calls = [...running.values()].filter(late);
  if (calls.length === 0) return;
  runtime.log.warn({ instance: info.instance, running: calls.length }, "drain timeout: canceling");
  const refusal = shuttingDown();
  for (const call of calls) if (call.waiting) call.abandon(refusal);
  const reason = canceledError("The instance is shutting down.");
  for (const call of calls) call.abandon(reason);
}
