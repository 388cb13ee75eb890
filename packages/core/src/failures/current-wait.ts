import { AsyncLocalStorage } from "node:async_hooks";
import type { WorkEnd } from "../resilience/work-end.ts";
import type { PastFailure } from "./history.ts";
import type { ServiceTurn } from "./turns.ts";

const repeated = new AsyncLocalStorage<{ last: PastFailure; end: WorkEnd } | undefined>();

/** Runs an execution so that its tools, graphs and effects find what its work has waited for. */
export function afterFailure<T>(last: PastFailure | undefined, end: WorkEnd, run: () => T): T {
  // Most work has never failed, and needs no context of its own.
  return (last ?? repeated.getStore()) ? repeated.run(last && { last, end }, run) : run();
}

/** True if the running work has met a stated outage, which no later failure has ended. */
export function isInOutage(): boolean {
  return repeated.getStore()?.last.strays !== undefined;
}

/** True if the failure of a model has postponed the running work, on whichever host. */
export function hasWaitedForModel(): boolean {
  const last = repeated.getStore()?.last;
  return last?.code === "MODEL_FAILED" && last.postponed !== undefined;
}

/** The subject of the tool calls that have postponed the running work. Empty if none has. */
export function waitingCalls(): string {
  return repeated.getStore()?.last.subject ?? "";
}

/** The turn at a shared service for which the running work has waited. */
export function runningTurn(): ServiceTurn | undefined {
  return repeated.getStore()?.last.turn;
}

/** When work that runs again has last recorded an effect or got an answer, in ms since the epoch. */
export function lastProgress(): number | undefined {
  return repeated.getStore()?.end.progressedAt;
}

/** Notes that the running work has recorded an effect or got an answer, which ends its wait. */
export function noteProgress(at = Date.now()): void {
  const end = repeated.getStore()?.end;
  if (end) end.progressedAt = Math.max(end.progressedAt ?? at, at);
}
