import { nameOf, type Ticket } from "./contracts.ts";

/** One execution of a listener's handler. Times are `Date.now()`, which the processes share. */
export interface Run extends Ticket {
  readonly host: number;
  readonly beganAt: number;
  end?: { readonly is: "returned" | "aborted" | "killed"; readonly at: number };
  /** The periods in which its host was cut off. */
  readonly away: readonly { readonly from: number; readonly to: number }[];
}

/**
 * Finds the executions that ran when a later event of their key had begun. The manual allows that
 * only for an event that has also run on a host which was cut off meanwhile. When that host returns,
 * its result moves the key on, beside the healthy host that has taken the event over. Nothing
 * excuses an execution that begins after the later event.
 */
export function findOverlaps(runs: readonly Run[]): { excused: number; broken: string[] } {
  const broken: string[] = [];
  let excused = 0;
  for (const ofKey of Map.groupBy(runs, ({ customer }) => customer).values()) {
    const inOrder = ofKey.toSorted((a, b) => a.beganAt - b.beganAt);
    for (const run of inOrder) {
      const endedAt = run.end?.at ?? Infinity;
      const later = inOrder.find(({ n, beganAt }) => n > run.n && beganAt < endedAt);
      if (later === undefined) continue;
      const all = inOrder.filter(({ n }) => n === run.n);
      const away = all.flatMap((one) => one.away);
      const wasAway = away.some(({ from, to }) => from < endedAt && all[0]!.beganAt < to);
      if (wasAway && run.beganAt < later.beganAt) excused++;
      else broken.push(described(run, later));
    }
  }
  return { excused, broken };
}

function described(run: Run, later: Run): string {
  const other = `${nameOf(later)} had begun on ${later.host === run.host ? "the same" : "another"} host`;
  if (run.beganAt >= later.beganAt)
    return `${nameOf(run)} began again ${run.beganAt - later.beganAt} ms after ${other}`;
  if (run.end === undefined) return `${nameOf(run)} has never ended, although ${other}`;
  return `${nameOf(run)} ran on, and ended (${run.end.is}) ${run.end.at - later.beganAt} ms after ${other}`;
}
