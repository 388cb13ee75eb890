import type { Work } from "../base/ambient/work.ts";

/** True if the work has met a stated outage, which no later failure has ended. */
export function isInOutage(work: Work): boolean {
  return work.attempt?.last?.strays !== undefined;
}

/** True if the failure of a model has postponed the work, on whichever host. */
export function hasWaitedForModel(work: Work): boolean {
  const last = work.attempt?.last;
  return last?.code === "MODEL_FAILED" && last.postponed !== undefined;
}

/** The subject of the tool calls that have postponed the work. Empty if none has. */
export function waitingCalls(work: Work): string {
  return work.attempt?.last?.subject ?? "";
}

/** When work that runs again has last recorded an effect or got an answer, in ms since the epoch. */
export function lastProgress(work: Work): number | undefined {
  return work.attempt?.workEnd.progressedAt;
}

/** Notes that the work has recorded an effect or got an answer, which ends its wait. */
export function noteProgress(work: Work, at = Date.now()): void {
  const { last, workEnd } = work.attempt ?? {};
  if (last && workEnd) workEnd.progressedAt = Math.max(workEnd.progressedAt ?? at, at);
}
