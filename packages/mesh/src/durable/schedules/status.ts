import { GRAPH_PREFIX, didYouMean } from "@plexus/core";
import type { InstanceInfo } from "../../runtime/directory.ts";
import { allStopped } from "../../runtime/control/stopped-hosts.ts";
import { Reference } from "../../data/blobs/reference.ts";
import { agentOf } from "./definition.ts";
import type { Schedule, ScheduleRecord } from "./schedule.ts";
import { inWords, timeAfter, timesFrom } from "./times.ts";

/** The state of the mesh that is needed, besides its record, to compute a schedule's status. */
interface Circumstances {
  readonly now: number;
  /** True if a process is firing the schedules of this agent. */
  readonly attended: boolean;
  /** The live instances of the mesh. A host without Plexus lacks `obeysPauses`. */
  readonly live: readonly Pick<
    InstanceInfo,
    "agent" | "instance" | "capabilities" | "obeysPauses" | "obstacles"
  >[];
  readonly secured: boolean;
}

/** Builds the public status of a schedule, with its next `count` firing times. */
export function scheduleStatus(
  record: ScheduleRecord,
  around: Circumstances,
  count: number,
): Schedule {
  const { reference, contentType: _, strays: _strays, ...rest } = record;
  const { due, owed, previous: _previous, waiting: _waiting, error: _error, ...shown } = rest;
  const { when, paused } = record;
  const { now } = around;
  const lateMs = paused ? 0 : Math.max(0, now - (owed ?? due ?? now));
  const first = due === undefined || due > now ? due : timeAfter(when, now, due);
  return {
    ...shown,
    ...(reference && { inputBytes: new Reference(reference).size }),
    ...stateOf(record, around, lateMs),
    rule: inWords(when),
    next: paused ? [] : timesFrom(when, first, count),
    lateMs,
  };
}

function stateOf(
  record: ScheduleRecord,
  around: Circumstances,
  lateMs: number,
): Pick<Schedule, "state" | "problem"> {
  const { target, error } = record;
  const open = (record.owed ?? record.due) !== undefined;
  const what = "graph" in target ? `graph ${target.graph}` : `agent ${target.agent}`;
  if (record.paused) return { state: "paused" };
  if (open && !around.attended)
    return { state: "unattended", problem: whyUnattended(record, what, around) };
  if (error !== undefined) return { state: "failing", problem: error };
  if (!open) return { state: "done" };
  const unoffered = whyUnoffered(record, around);
  if (unoffered) return { state: "failing", problem: unoffered };
  if (record.waiting) return { state: "waiting" };
  if (lateMs <= record.graceMs) return { state: "active" };
  // Only the process that fires the schedules runs into a broker refusal, so a report from a single host is enough.
  const refusal = around.live
    .filter(({ agent }) => agent === agentOf(record))
    .map((host) => allStopped([host], "schedules"))
    .find(Boolean);
  const why = refusal?.message ?? `Run \`plexus doctor\`, and read the logs of ${what}.`;
  return { state: "late", problem: `It is ${Math.round(lateMs / 1_000)} s behind. ${why}` };
}

/** Explains that the agent has hosts, of which none offers the schedule's capability. Otherwise undefined. */
function whyUnoffered({ name, target }: ScheduleRecord, { live }: Circumstances) {
  if ("graph" in target) return undefined;
  const hosts = live.filter(({ agent }) => agent === target.agent);
  const offered = hosts.flatMap(({ capabilities }) => capabilities);
  if (hosts.length === 0 || offered.includes(target.capability)) return undefined;
  return `No host of agent ${target.agent} offers ${target.capability}, so its tasks only wait. Deploy that capability, or run \`plexus schedule rm ${name}\`.`;
}

function whyUnattended(
  record: ScheduleRecord,
  what: string,
  { live, secured }: Circumstances,
): string {
  const { target } = record;
  const [isGraph, name] = "graph" in target ? [true, target.graph] : [false, target.agent];
  const hosts = live.filter(({ agent }) => agent === agentOf(record));
  if (hosts.length === 0) {
    const others = [...new Set(live.map(({ agent }) => agent))]
      .filter((one) => one.startsWith(GRAPH_PREFIX) === isGraph)
      .map((one) => one.slice(isGraph ? GRAPH_PREFIX.length : 0));
    return `No process fires it. Start a host of ${what}.${didYouMean(name, others)}`;
  }
  const refusal = allStopped(hosts, "schedules");
  if (refusal) return `No process fires it. ${refusal.message}`;
  if (!hosts.some(({ obeysPauses }) => obeysPauses))
    return `No process fires it: the hosts of ${what} cannot fire schedules. Run \`plexus schedule serve\`.`;
  const advice = secured
    ? `give their role \`schedules: [${name}]\` and restart them`
    : "read their logs, and set it again";
  return `No process fires it at the moment. After a restart, the hosts of ${what} take a few seconds to elect one. If it lasts, ${advice}.`;
}
