import { assistantOf, hash32, ignoring, isMeshError } from "@plexus/core";
import type { InstanceInfo, InstanceReport, Mesh } from "@plexus/mesh";
import type { Load } from "./load.ts";
import { agentsNamed } from "./names.ts";
import { Subscriptions } from "./subscriptions.ts";

/** The maximum number of instances to query. For a larger agent, the load is extrapolated from this sample. */
const MAX_ASKED = 32;
const SCHEDULES_MS = 5_000;

/** An instance's cumulative counters since it started. */
interface Totals {
  readonly atMs: number;
  readonly ended: number;
  readonly workMs: number;
  readonly callMs: number;
  readonly waits: readonly (readonly [upToMs: number, count: number])[];
}

const sum = <T>(list: readonly T[], of: (one: T) => number): number =>
  list.reduce((total, one) => total + of(one), 0);

/** Reads the load of agents: their queues from the broker, the rest from their instances. */
export class Observer {
  readonly subscriptions: Subscriptions;
  readonly #mesh: Mesh;
  #totals = new Map<string, Totals>();
  /** For each agent, the arrival time of the oldest task that may start before the next sample, in monotonic ms. */
  #earliest = new Map<string, number>();
  /** The agent that each name of a policy last matched. Needed because an assistant without replicas cannot be found in the mesh. */
  readonly #matched = new Map<string, string>();
  #scheduled = { atMs: -Infinity, agents: new Set<string | undefined>() };

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
    this.subscriptions = new Subscriptions(mesh);
  }

  /** Resolves with the load for each name of a policy, or with a text that says why it is unknown. */
  async read(names: readonly string[]): Promise<Map<string, Load | string>> {
    const mesh = this.#mesh;
    const live = Map.groupBy(mesh.agents(), ({ agent }) => agent);
    const before = this.#totals;
    this.#totals = new Map();
    const askedMs = performance.now();
    const queues = new Map((await mesh.queues.list()).map((queue) => [queue.agent, queue]));
    const agents = names.map((name) => {
      const found = agentsNamed(name).find((one) => live.has(one) || queues.has(one));
      if (found !== undefined) this.#matched.set(name, found);
      return this.#matched.get(name) ?? name;
    });
    const [scheduled, ...work] = await Promise.all([
      this.#withSchedules(),
      ...agents.map((agent) => this.#work(live.get(agent) ?? [], before)),
    ]);
    // A host queues the events that can run as tasks. So only an agent without hosts and tasks has events that its backlog lacks.
    const unqueued = await Promise.all(
      agents.map(async (agent) =>
        live.has(agent) || queues.get(agent)?.backlog
          ? 0
          : this.subscriptions
              .runnableFor(agent)
              .catch((error: Error) => (isMeshError(error, "UNAUTHORIZED") ? 0 : error.message)),
      ),
    );
    const stops = [...mesh.halts(), ...mesh.queues.pauses()];
    const earliest = this.#earliest;
    this.#earliest = new Map(
      agents.map((one) => [one, askedMs - (queues.get(one)?.oldestMs ?? 0)]),
    );
    const loadOf = (name: string, at: number): Load | string => {
      const [agent, counted] = [agents[at]!, work[at]!];
      if (typeof counted === "string") return counted;
      const events = unqueued[at]!;
      if (typeof events === "string") return events;
      const { runs, ...done } = counted;
      const { backlog = 0, oldestMs = 0, delayed = 0, resting = 0 } = queues.get(agent) ?? {};
      if (done.running > 0 && !queues.has(agent)) return `this role needs reads: [${agent}]`;
      return {
        agent,
        backlog: backlog - resting + events,
        oldestMs,
        ...done,
        ...(assistantOf(agent) !== undefined && !queues.has(agent) && { turns: runs }),
        ...(!this.#matched.has(name) && { others: [...live.keys()].toSorted() }),
        // Cap the estimate: histogram buckets are wide, so it may exceed the longest possible wait.
        waitMs: Math.min(
          done.waitMs,
          Math.ceil(performance.now() - (earliest.get(agent) ?? askedMs)),
        ),
        held: stops.some((stop) => (stop.agent ?? agent) === agent),
        blocked: delayed + resting,
        expecting: delayed + resting > 0 || scheduled.has(agent),
        queueless: !queues.has(agent) || done.partitions > 0,
      };
    };
    return new Map(names.map((name, at) => [name, loadOf(name, at)]));
  }

  async #withSchedules(): Promise<ReadonlySet<string | undefined>> {
    if (performance.now() - this.#scheduled.atMs > SCHEDULES_MS) {
      const all = await this.#mesh.schedules.list().catch(ignoring("UNAUTHORIZED"));
      const due = (all ?? []).filter(({ state }) => state !== "paused" && state !== "done");
      this.#scheduled = {
        atMs: performance.now(),
        agents: new Set(due.map(({ target }) => ("agent" in target ? target.agent : undefined))),
      };
    }
    return this.#scheduled.agents;
  }

  async #work(instances: readonly InstanceInfo[], before: ReadonlyMap<string, Totals>) {
    const answers = await Promise.allSettled(
      sampleOf(instances).map(async ({ instance }) => {
        const report = await this.#mesh.agents.inspect(instance);
        const now = totalsOf(report);
        this.#totals.set(instance, now);
        return { report, now, old: before.get(instance) ?? now };
      }),
    );
    const known = answers.flatMap((one) => (one.status === "fulfilled" ? [one.value] : []));
    if (known.length === 0 && answers[0]?.status === "rejected")
      return (answers[0].reason as Error).message;
    const mean = (of: (one: (typeof known)[number]) => number): number =>
      sum(known, (one) => Math.max(0, of(one))) / Math.max(1, known.length);
    // Dead instances stay in the registry for some seconds, while the others carry their load, so do not count them.
    const dead = answers.filter(
      (one) => one.status === "rejected" && isMeshError(one.reason, "NO_AGENT"),
    );
    const ready = Math.round(instances.length * (1 - dead.length / Math.max(1, answers.length)));
    const all: typeof mean = (of) => mean(of) * ready;
    const waits = new Map<number, number>();
    for (const { now, old } of known)
      for (const [at, [upToMs, count]] of now.waits.entries())
        waits.set(upToMs, (waits.get(upToMs) ?? 0) + count - (old.waits[at]?.[1] ?? 0));
    return {
      ready,
      slots: mean(({ report }) => report.tasks?.slots ?? 0),
      running: Math.round(all(({ report }) => report.tasks?.running ?? 0)),
      ended: Math.round(all(({ now, old }) => now.ended - old.ended)),
      workMs: Math.round(all(({ now, old }) => now.workMs - old.workMs)),
      waitMs: percentile95(waits),
      calls: all(({ report: { running, queued, runs = 0, concurrency }, now, old }) => {
        const timed = (now.callMs - old.callMs) / Math.max(1, now.atMs - old.atMs);
        return (
          Math.max(running + queued, runs, Math.min(timed, concurrency)) / Math.max(1, concurrency)
        );
      }),
      runs: Math.round(all(({ report }) => report.runs ?? 0)),
      partitions: Math.round(all(({ report }) => report.shards?.partitions ?? 0)),
    };
  }
}

/** Samples instances by hash, so the sample is stable between rounds. The oldest would be biased: they share a version or place. */
function sampleOf(instances: readonly InstanceInfo[]): InstanceInfo[] {
  return instances
    .map((info) => ({ info, hash: hash32(info.instance) }))
    .toSorted((a, b) => a.hash - b.hash)
    .slice(0, MAX_ASKED)
    .map(({ info }) => info);
}

function totalsOf({ taskResults = {}, requests }: InstanceReport): Totals {
  const tasks = Object.values(taskResults);
  return {
    atMs: performance.now(),
    ended: sum(tasks, ({ ended }) => ended),
    workMs: sum(tasks, ({ ended, meanMs }) => ended * meanMs),
    callMs: sum(Object.values(requests), ({ ok, meanMs }) => ok * meanMs),
    waits: tasks.flatMap(({ waits }) => waits),
  };
}

/** The 95th percentile of a histogram, assuming that waits are evenly spread within a bucket. */
function percentile95(buckets: ReadonlyMap<number, number>): number {
  let left = 0.95 * sum([...buckets.values()], (count) => count);
  let fromMs = 0;
  for (const [upToMs, count] of buckets) {
    if (count > 0 && count >= left) return Math.round(fromMs + ((upToMs - fromMs) * left) / count);
    left -= count;
    fromMs = upToMs;
  }
  return 0;
}
