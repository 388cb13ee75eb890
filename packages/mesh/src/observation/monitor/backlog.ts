import { STORES_LETTERS, isFailedWorkAgent, isToken } from "@plexus/core";
import { getMessage } from "../../transport/jetstream/broker-api.ts";
import { nowMs } from "../../base/clock.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { LANE_PRIORITIES, PINNED, addressOf, isPool } from "../../transport/tasks/task-lane.ts";
import { IDLE, runningTasks, type HostReport } from "../../durable/tasks/host-query.ts";
import { restsOf } from "../../durable/tasks/resting.ts";
import type { TaskServices } from "../../durable/tasks/services.ts";

/** The tasks of an agent that have not ended. */
export interface Backlog {
  readonly agent: string;
  /** The number of due tasks, which are running or waiting for a slot. */
  readonly backlog: number;
  /** The number of tasks that wait for their start time, their next attempt, a person, or a limit on their key. */
  readonly delayed: number;
  /** How many tasks of the backlog are under a pause or a halt. Absent if none are. */
  readonly paused?: number;
  /** How many tasks of the backlog have a handler that only sleeps or waits for a person, without a slot. Absent if none have. */
  readonly resting?: number;
  /** How long the oldest task in the backlog has been due, apart from those that are `resting`. One that has rested counts from its wake-up. */
  readonly oldestMs: number;
}

const BEHIND_ALL = 2 ** 31 - 1; // a list offset past the end, so that the broker counts the subjects without listing any
const MAX_SKIPPED = 20;
const FEW = 10_000;
const SEARCH_MS = 300_000;

/** Counts tasks in their streams instead of their consumers, because an agent that was never hosted has no consumer. */
export class Backlogs {
  #found: { readonly agents: readonly string[]; readonly atMs: number } | undefined;

  /** The backlogs of all agents in one task stream. */
  async read(services: TaskServices): Promise<Backlog[]> {
    const all = await noneWithoutStream(count(services, "*", "*"));
    if (all === undefined) return [];
    const { owner } = services.runtime.subjects;
    if (all.total === 0 && owner && onlyRetries(services, owner)) return [];
    const agents = owner === undefined ? await this.#sharing(services, all.total) : [owner];
    const backlogs: Backlog[] = [];
    let asked: Promise<Map<string, HostReport>> | undefined;
    const ask = () => (asked ??= runningTasks(services.runtime, IDLE));
    const lanes = all.total > 0 ? await services.store.lanes() : [];
    for (const agent of agents) {
      const pools = lanes.filter((lane) => lane.agent === agent && isPool(lane.tenant));
      const tokens = new Set(pools.map(({ tenant, priority }) => tenant + priority));
      backlogs.push(await backlogOf(services, agent, [...tokens], ask));
    }
    return backlogs;
  }

  /** Lists the agents in the shared task stream. An agent without consumers shows only in task subjects, scanned rarely in a long queue. */
  async #sharing({ js, store, runtime }: TaskServices, total: number): Promise<Set<string>> {
    if (!this.#found || total <= FEW || nowMs() - this.#found.atMs > SEARCH_MS) {
      const subjects = await js.subjects(
        store.tasks,
        runtime.subjects.task("*", "*", "*", "*", "*"),
      );
      const tasks = subjects.map(addressOf).filter(({ priority }) => priority !== PINNED);
      const agents = new Set(tasks.map(({ agent }) => agent));
      this.#found = { agents: [...agents].filter(isToken), atMs: nowMs() };
    }
    return new Set([...this.#found.agents, ...(await store.lanes()).map(({ agent }) => agent)]);
  }
}

/** True if a task stream exists only for the retries of dead letters, as that of an entity, a graph or an assistant does. */
function onlyRetries({ runtime }: TaskServices, owner: string): boolean {
  const roles = Object.values(runtime.trust?.directory.roles ?? {});
  return isFailedWorkAgent(owner) || roles.some((scopes) => STORES_LETTERS + owner in scopes);
}

/**
 * @param pools the priority tokens of the agent's pools
 * @param ask gets the hosts' reports, because the broker takes resting tasks for running ones
 */
async function backlogOf(
  services: TaskServices,
  agent: string,
  pools: string[],
  ask: () => Promise<ReadonlyMap<string, HostReport>>,
): Promise<Backlog> {
  const priorities = [...LANE_PRIORITIES, ...pools];
  const due = priorities.map((priority) => count(services, agent, priority));
  const [later, ...lanes] = await Promise.all([count(services, agent, "retry"), ...due]);
  const backlog = lanes.reduce((sum, { total }) => sum + total, 0);
  const isHosted = [...services.runtime.directory.peers()].some(({ info }) => info.agent === agent);
  const runs = backlog > 0 && isHosted ? await ask() : new Map<string, HostReport>();
  const { resting, wokeAt } = restsOf(runs);
  const own = [...runs.values()].filter((run) => run.agent === agent);
  const rested = own.filter(({ task }) => resting.has(task) || wokeAt.has(task));
  const sequences = new Set(rested.map(({ standing }) => standing!.sequence));
  const ages = await Promise.all(
    lanes.map(async ({ total, now, filter }) =>
      total === 0 ? 0 : now - (await firstStoredAt(services, filter, sequences)),
    ),
  );
  const firstWokeAt = own.reduce((at, { task }) => Math.min(at, wokeAt.get(task) ?? at), Infinity);
  // No subject filter matches only the tasks that flow control holds back, so derive their number from the total.
  const keys = await countOf(services, services.runtime.subjects.flow(agent, "*", "*"));
  const all = keys.total === 0 ? 0 : (await count(services, agent, "*")).total;
  const { pauses, list: halts } = services.runtime.halts;
  const stops = [...pauses, ...halts].filter((stop) => (stop.agent ?? agent) === agent);
  const held = await Promise.all(
    [...new Set(stops.map(({ capability }) => capability))].flatMap((capability) =>
      priorities.map((priority) => count(services, agent, priority, capability)),
    ),
  );
  return {
    agent,
    backlog,
    paused: Math.min(
      backlog,
      held.reduce((sum, { total }) => sum + total, 0),
    ),
    resting: Math.min(backlog, own.filter(({ task }) => resting.has(task)).length),
    delayed: Math.max(later.total, all - backlog),
    oldestMs: Math.max(0, ...ages, Date.now() - firstWokeAt),
  };
}

function count(services: TaskServices, agent: string, priority: string, capability = "*") {
  return countOf(services, services.runtime.subjects.task(agent, capability, priority, "*", "*"));
}

async function countOf({ js, store }: TaskServices, filter: string) {
  const info = await js.info(store.tasks, { subjects_filter: filter, offset: BEHIND_ALL });
  return { filter, total: info.total ?? 0, now: Date.parse(info.ts!) };
}

/** When the oldest matching task was stored. This reads only the metadata, and neither verifies nor decrypts the task. */
async function firstStoredAt(
  { js, store }: TaskServices,
  filter: string,
  skipped: ReadonlySet<number>,
): Promise<number> {
  const from = (seq: number) => getMessage(js, store.tasks, { seq, next_by_subj: filter });
  let message = await from(1);
  for (let reads = 0; message && skipped.has(message.seq) && reads < MAX_SKIPPED; reads++)
    message = await from(message.seq + 1);
  // Tasks start roughly in order, so those that wait for a slot come after the last one that rests.
  if (message && skipped.has(message.seq))
    message = await from([...skipped].reduce((a, b) => Math.max(a, b)) + 1);
  return message ? Date.parse(message.time) : Infinity;
}
