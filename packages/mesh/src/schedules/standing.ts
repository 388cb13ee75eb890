import { agentOf } from "./definition.ts";
import type { Schedule, ScheduleRecord } from "./schedule.ts";
import { inWords, timeAfter, timesFrom } from "./times.ts";

/** What is known beside the record. */
interface Circumstances {
  readonly now: number;
  /** A process fires the schedules of its agent. */
  readonly attended: boolean;
  /** Its agent has live instances. */
  readonly hosted: boolean;
}

/** A schedule as users see it, with so many of its next times. */
export function standingOf(record: ScheduleRecord, around: Circumstances, count: number): Schedule {
  const { due, owed, previous: _previous, waiting: _waiting, error: _error, ...shown } = record;
  const { when, paused } = record;
  const { now } = around;
  const lateMs = paused ? 0 : Math.max(0, now - (owed ?? due ?? now));
  const first = due === undefined || due > now ? due : timeAfter(when, now, due);
  return {
    ...shown,
    ...stateOf(record, around, lateMs),
    rule: inWords(when),
    next: paused ? [] : timesFrom(when, first, count),
    lateMs,
  };
}

function stateOf(
  record: ScheduleRecord,
  { attended, hosted }: Circumstances,
  lateMs: number,
): Pick<Schedule, "state" | "problem"> {
  const { target, error } = record;
  const open = (record.owed ?? record.due) !== undefined;
  const what = "graph" in target ? `graph ${target.graph}` : `agent ${target.agent}`;
  if (record.paused) return { state: "paused" };
  if (open && !attended) {
    const line = `schedules: [${"graph" in target ? target.graph : agentOf(record)}]`;
    const problem = hosted
      ? `No process fires it: the hosts of ${what} are of an older version, or their role lacks \`${line}\`. Mend and restart them, or run \`plexus schedule serve\`.`
      : `No process fires it. Start a host of ${what}.`;
    return { state: "unattended", problem };
  }
  if (error !== undefined) return { state: "failing", problem: error };
  if (!open) return { state: "done" };
  if (record.waiting) return { state: "waiting" };
  if (lateMs <= record.graceMs) return { state: "active" };
  const problem = `It is ${Math.round(lateMs / 1_000)} s behind. Run \`plexus doctor\`, and read the logs of ${what}.`;
  return { state: "late", problem };
}
