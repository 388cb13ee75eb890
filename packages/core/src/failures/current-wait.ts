import { currentWork } from "../base/ambient/work.ts";

/** True if the running work has met a stated outage, which no later failure has ended. */
export function isInOutage(): boolean {
  return currentWork().attempt?.last?.strays !== undefined;
}

/** True if the failure of a model has postponed the running work, on whichever host. */
export function hasWaitedForModel(): boolean {
  const last = currentWork().attempt?.last;
  return last?.code === "MODEL_FAILED" && last.postponed !== undefined;
}

/** The subject of the tool calls that have postponed the running work. Empty if none has. */
export function waitingCalls(): string {
  return currentWork().attempt?.last?.subject ?? "";
}

/** When work that runs again has last recorded an effect or got an answer, in ms since the epoch. */
export function lastProgress(): number | undefined {
  return currentWork().attempt?.workEnd.progressedAt;
}

/** Notes that the running work has recorded an effect or got an answer, which ends its wait. */
export function noteProgress(at = Date.now()): void {
  const { last, workEnd } = currentWork().attempt ?? {};
  if (last && workEnd) workEnd.progressedAt = Math.max(workEnd.progressedAt ?? at, at);
}
