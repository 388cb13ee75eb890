import { personWaits } from "../../runtime/attempts/person-waits.ts";
import type { RunReport } from "../tasks/host-query.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { TaskScope } from "./scope.ts";
import type { Slot } from "./slot.ts";

interface Run {
  readonly scope: TaskScope | undefined;
  readonly slot: Slot;
  readonly ownership: Pick<TaskOwnership, "effectsUnderway">;
}

/** Says what a handler waits for, unless it also works, or awaits a run that is awake. */
export function idlenessOf({ scope, slot, ownership }: Run): Pick<RunReport, "idle" | "wokeAt"> {
  const waits = scope ? personWaits(scope) : [];
  if (waits.some(({ question }) => question)) return { idle: { children: [] } };
  const { wokeAt, sleepingRuns, children } = slot;
  const { all, tasks } = slot.waits;
  const blockedEffects = new Set(waits.flatMap(({ effects }) => effects)).size;
  const hasOtherWaits = all > tasks + waits.length + sleepingRuns.length;
  const woken = wokeAt === undefined ? {} : { wokeAt };
  if (all === 0 || hasOtherWaits || ownership.effectsUnderway > blockedEffects) return woken;
  const dueAt = Math.min(...waits.flatMap((wait) => wait.dueAt ?? []), ...sleepingRuns);
  return { ...woken, idle: { children, ...(dueAt < Infinity && { dueAt }) } };
}
