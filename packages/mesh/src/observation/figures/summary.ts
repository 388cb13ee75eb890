import { principalNameOf } from "@plexus/core";
import { addCounts, noCounts, type Counts } from "../../base/metrics/tally.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import type {
  AgentFigures,
  InstanceFigures,
  MeshFigures,
  MinuteFigures,
  PairFigures,
  TopicFigures,
  WorkFigures,
} from "./figures.ts";
import { connectionOf, type Reading } from "./readings.ts";

interface Share {
  readonly counts: Counts;
  readonly seconds: number;
}

const processOf = ({ host, pid }: InstanceInfo): string => `${pid} ${host}`;

/** The groups of a list, in the order of their keys. */
function grouped<T>(list: readonly T[], keyOf: (one: T) => string): [T, ...T[]][] {
  const groups = Map.groupBy(list, keyOf);
  return [...groups.keys()].toSorted().map((key) => groups.get(key) as [T, ...T[]]);
}

/** @param live all live instances, including those that were not asked */
export function summarize(
  readings: readonly Reading[],
  live: readonly InstanceInfo[],
): Omit<MeshFigures, "period"> {
  const shared = new Set<string>();
  for (const [process, hosted] of Map.groupBy(live, processOf))
    if (hosted.some(({ agent }) => agent !== hosted[0]!.agent)) shared.add(process);
  const byAgent = grouped(readings, ({ info }) => info.agent);
  return {
    agents: byAgent.map((own) => agentOf(own, shared)),
    pairs: byAgent.flatMap(pairsOf),
    topics: topicsOf(readings, live),
  };
}

function topicsOf(readings: readonly Reading[], live: readonly InstanceInfo[]): TopicFigures[] {
  const hosted = Map.groupBy(live, connectionOf);
  const answered = readings.filter(({ process }) => process?.events);
  const shares = grouped(answered, ({ info }) => connectionOf(info)).flatMap(
    ([{ info, process }]) => {
      const client = connectionOf(info);
      const isAlone = hosted.get(client)?.every(({ agent }) => agent === info.agent) !== false;
      const { seconds, topics } = process!.events!;
      return topics.map(([topic, publishes, agent, count]): TopicFigures => ({
        topic,
        role: publishes ? "publishes" : "receives",
        name: agent || (isAlone ? info.agent : principalNameOf(client)),
        kind: agent || isAlone ? "agent" : "process",
        count,
        perSecond: count / Math.max(1, seconds),
      }));
    },
  );
  return grouped(shares, ({ topic, role, name, kind }) => `${topic} ${role} ${name} ${kind}`).map(
    (same) =>
      Object.assign(same[0], {
        count: sum(same.map(({ count }) => count))!,
        perSecond: sum(same.map(({ perSecond }) => perSecond))!,
      }),
  );
}

function minutesOf(readings: readonly Reading[]): MinuteFigures[] {
  const all = readings.flatMap(({ activity }) => activity?.minutes ?? []);
  return grouped(all, ([minute]) => String(minute)).map((same) => ({
    at: same[0][0] * 60_000,
    count: sum(same.map(([, count]) => count))!,
    errors: sum(same.map(([, , errors]) => errors))!,
  }));
}

function agentOf(readings: readonly Reading[], shared: ReadonlySet<string>): AgentFigures {
  const known = readings.filter(({ activity }) => activity);
  const processes = [...new Map(known.map((one) => [processOf(one.info), one.process!])).values()];
  const shares = known.flatMap(sharesOf);
  return {
    agent: readings[0]!.info.agent,
    work: known.length > 0 ? workOf(shares) : null,
    running: sum(readings.map(({ busy }) => busy?.[0])),
    queued: sum(readings.map(({ busy }) => busy?.[1])),
    cpu: sum(processes.map(({ cpu }) => cpu)),
    memoryBytes: sum(processes.map(({ memoryBytes }) => memoryBytes)),
    sharesProcess: readings.some(({ info }) => shared.has(processOf(info))),
    instances: readings.map(instanceOf).toSorted((a, b) => (a.instance < b.instance ? -1 : 1)),
    versions: grouped(readings, ({ info }) => info.version).map((same) => ({
      version: same[0].info.version,
      instances: same.length,
      work: same.some(({ activity }) => activity) ? workOf(same.flatMap(sharesOf)) : null,
    })),
    capabilities: grouped(shares, ({ capability, kind }) => `${capability} ${kind}`).map((same) =>
      Object.assign({ capability: same[0].capability, kind: same[0].kind }, workOf(same)),
    ),
    ...(known.some(({ activity }) => activity!.minutes) && { minutes: minutesOf(known) }),
  };
}

function instanceOf(reading: Reading): InstanceFigures {
  const { info, busy, activity, process } = reading;
  return {
    instance: info.instance,
    work: activity ? workOf(sharesOf(reading)) : null,
    running: busy?.[0] ?? null,
    queued: busy?.[1] ?? null,
    cpu: process?.cpu ?? null,
    memoryBytes: process?.memoryBytes ?? null,
    ...(!activity && { unknown: busy ? "older version" : "no answer" }),
  };
}

function sharesOf({ activity }: Reading) {
  const { work = [], seconds = 0 } = activity ?? {};
  return work.map(([kind, capability, counts]) => ({ kind, capability, counts, seconds }));
}

function pairsOf(readings: readonly Reading[]): PairFigures[] {
  const to = readings[0]!.info.agent;
  const shares = readings.flatMap(({ activity }) => {
    const { sources = [], seconds = 0 } = activity ?? {};
    return sources.map(([kind, from, isAgent, counts]) => ({
      kind,
      from,
      isAgent,
      counts,
      seconds,
    }));
  });
  return grouped(shares, ({ from, isAgent, kind }) => `${from} ${isAgent} ${kind}`).map((same) => {
    const [{ from, isAgent, kind }] = same;
    const {
      count,
      perSecond,
      meanMs: meanDelayMs,
      maxMs: maxDelayMs,
      bytesIn: bytes,
    } = workOf(same);
    const fromKind = isAgent ? "agent" : "process";
    return { from, fromKind, to, kind, count, perSecond, meanDelayMs, maxDelayMs, bytes };
  });
}

function workOf(shares: readonly Share[]): WorkFigures {
  const total = noCounts();
  let perSecond = 0;
  for (const { counts, seconds } of shares) {
    addCounts(total, counts);
    perSecond += counts[0] / Math.max(1, seconds);
  }
  const [count, errors, timed, sumMs, greatest, bytesIn, bytesOut] = total;
  const [meanMs, maxMs] = timed === 0 ? [null, null] : [sumMs / timed, greatest];
  return { count, perSecond, errors, meanMs, maxMs, bytesIn, bytesOut };
}

function sum(values: readonly (number | undefined)[]): number | null {
  const known = values.filter((value) => value !== undefined);
  return known.length === 0 ? null : known.reduce((a, b) => a + b);
}
