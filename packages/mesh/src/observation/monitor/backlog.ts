import { STORES_LETTERS, isFailedWorkAgent, isToken } from "@plexus/core";
import { getMessage } from "../../transport/jetstream/broker-api.ts";
import { nowMs } from "../../base/clock.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { LANE_PRIORITIES, PINNED, addressOf, isPool } from "../../transport/tasks/task-lane.ts";
import { ASKING, runningTasks, type HostReport } from "../../durable/tasks/host-query.ts";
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
  /** How many tasks of the backlog are events whose handlers wait for a person, without a slot. Absent if none are. */
  readonly asking?: number;
  /** How long the oldest task in the backlog has been due, apart from those that are `asking`. */
  readonly oldestMs: number;
}

const BEHIND_ALL = 2 ** 31 - 1; // a list offset past the end, so that the broker counts the subjects without listing any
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
    const asking = all.total > 0 ? await askingOf(services, new Set(agents)) : [];
    const lanes = all.total > 0 ? await services.store.lanes() : [];
    for (const agent of agents) {
      const pools = lanes.filter((lane) => lane.agent === agent && isPool(lane.tenant));
      const own = asking.filter((run) => run.agent === agent);
      backlogs.push(
        await backlogOf(
          services,
          agent,
          own.map((run) => run.standing!.sequence),
          [...new Set(pools.map(({ tenant, priority }) => tenant + priority))],
        ),
      );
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

/** Asks the hosts which handlers wait for a person, because the broker takes their tasks for running ones. */
async function askingOf({ runtime }: TaskServices, agents: Set<string>): Promise<HostReport[]> {
  const listens = [...runtime.directory.peers()].some(
    ({ info }) => info.listens && agents.has(info.agent),
  );
  return listens ? [...(await runningTasks(runtime, ASKING)).values()] : [];
}

/**
 * @param asking the sequences of the agent's tasks whose handlers wait for a person
 * @param pools the priority tokens of the agent's pools
 */
async function backlogOf(
  services: TaskServices,
  agent: string,
  asking: number[],
  pools: string[],
): Promise<Backlog> {
  const priorities = [...LANE_PRIORITIES, ...pools];
  const due = priorities.map(async (priority) => {
    const { total, now, filter } = await count(services, agent, priority);
    return {
      total,
      ageMs: total === 0 ? 0 : now - (await firstStoredAt(services, filter, asking)),
    };
  });
  const [later, ...lanes] = await Promise.all([count(services, agent, "retry"), ...due]);
  const backlog = lanes.reduce((sum, { total }) => sum + total, 0);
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
    asking: Math.min(backlog, asking.length),
    delayed: Math.max(later.total, all - backlog),
    oldestMs: Math.max(0, ...lanes.map(({ ageMs }) => ageMs)),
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
  asking: number[],
): Promise<number> {
  const from = (seq: number) => getMessage(js, store.tasks, { seq, next_by_subj: filter });
  let message = await from(1);
  // Tasks start roughly in order, so those that wait for a slot come after the last one that asks.
  if (message && asking.includes(message.seq))
    message = await from(asking.reduce((a, b) => Math.max(a, b)) + 1);
  return message ? Date.parse(message.time) : Infinity;
}
