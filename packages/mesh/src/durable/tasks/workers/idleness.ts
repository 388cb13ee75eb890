import type { RunReport } from "../host-query.ts";
import type { Slot } from "./slot.ts";
import type { Execution } from "../../../runtime/executor/execution.ts";

interface Run {
  readonly execution: Execution | undefined;
  readonly slot: Slot;
}

/** Says what a handler waits for, unless it also works, or awaits a run that is awake. */
export function idlenessOf({ execution, slot }: Run): Pick<RunReport, "idle" | "wokeAt"> {
  const waits = execution?.activity.personWaits ?? [];
  if (waits.some(({ question }) => question)) return { idle: { children: [] } };
  const { wokeAt, sleepingRuns, children } = slot;
  const { all, tasks } = slot.waits;
  const blockedEffects = new Set(waits.flatMap(({ effects }) => effects)).size;
  const hasOtherWaits = all > tasks + waits.length + sleepingRuns.length;
  const woken = wokeAt === undefined ? {} : { wokeAt };
  const effects = execution?.gate.underway ?? 0;
  if (all === 0 || hasOtherWaits || effects > blockedEffects) return woken;
  const dueAt = Math.min(...waits.flatMap((wait) => wait.dueAt ?? []), ...sleepingRuns);
  return { ...woken, idle: { children, ...(dueAt < Infinity && { dueAt }) } };
}
