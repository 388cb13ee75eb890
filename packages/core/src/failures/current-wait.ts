import { AsyncLocalStorage } from "node:async_hooks";
import type { PastFailure } from "./history.ts";

const lastFailure = new AsyncLocalStorage<PastFailure | undefined>();

/** Runs an execution so that its tools and graphs can find out what its work has waited for. */
export function afterFailure<T>(last: PastFailure | undefined, run: () => T): T {
  // Most work has never failed, and needs no context of its own.
  return (last ?? lastFailure.getStore()) ? lastFailure.run(last, run) : run();
}

/** True if the running work has met a stated outage, which no later failure has ended. */
export function isInOutage(): boolean {
  return lastFailure.getStore()?.strays !== undefined;
}

/** The subject of the tool calls that have postponed the running work. Empty if none has. */
export function waitingCalls(): string {
  return lastFailure.getStore()?.subject ?? "";
}
