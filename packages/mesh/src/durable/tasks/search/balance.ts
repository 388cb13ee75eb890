import { isMeshError } from "@plexus/core";
import type { InstanceReport } from "../../../runtime/membership/instance-report.ts";
import { isPool, laneName, priorityOf, type TaskLane } from "../../../transport/tasks/task-lane.ts";
import type { TaskStore } from "../../../transport/tasks/task-store.ts";
import type { TaskServices } from "../services.ts";
import { scanQueues } from "../tenants/scan.ts";
import { OWN_LANE } from "../placement.ts";

/** The current load of one instance. */
export interface InstanceLoad {
  readonly agent: string;
  readonly instance: string;
  readonly weight: number;
  /** The calls that are running or waiting for a slot. */
  readonly calls: { readonly running: number; readonly queued: number; readonly slots: number };
  /** The running tasks. Undefined if the agent takes no tasks. */
  readonly tasks: { readonly running: number; readonly slots: number } | undefined;
  /** The number of waiting tasks that were placed on this instance. */
  readonly placed: number;
  readonly draining: boolean;
}

/** The load of one queue that several instances pull from. */
export interface LaneLoad {
  readonly agent: string;
  readonly capability: string;
  readonly priority: string;
  /** The queue's tenant, or `pool+` or `canary+` if tenants share it. Undefined for the lane of a lost instance. */
  readonly tenant: string | undefined;
  readonly waiting: number;
  readonly working: number;
}

/** The distribution of agents' work over instances and queues. */
export interface Balance {
  readonly instances: readonly InstanceLoad[];
  readonly lanes: readonly LaneLoad[];
  /** The agents whose queues this user may not see, which `lanes` and `placed` omit. Absent if there are none. */
  readonly hidden?: readonly string[];
}

/** Combines the instances' own reports with the broker's queue statistics. */
export async function balanceOf(
  servicesOf: (agent: string) => TaskServices,
  agents: readonly string[],
  reports: readonly InstanceReport[],
): Promise<Balance> {
  const found = await Promise.all(agents.map((agent) => lanesOf(servicesOf(agent).store, agent)));
  const lanes = found.flatMap((some) => some ?? []);
  const hidden = agents.filter(
    (agent, i) => !found[i] && reports.some((one) => one.agent === agent && one.tasks),
  );
  const loads: (Pick<LaneLoad, "waiting" | "working"> | undefined)[] = await Promise.all(
    lanes.map((lane) => servicesOf(lane.agent).store.laneLoad(laneName(lane))),
  );
  // An agent with a pool also has tenants whose tasks no consumer counts.
  const consumers = new Set(lanes.map(laneName));
  for (const agent of new Set(lanes.filter((one) => isPool(one.tenant)).map((one) => one.agent))) {
    for (const [name, { lane, tasks }] of (await scanQueues(servicesOf(agent), agent)).queues) {
      if (consumers.has(name)) continue;
      lanes.push(lane);
      loads.push({ waiting: tasks, working: 0 });
    }
  }
  const placed = new Map<string, number>();
  const alive = new Set(reports.map(({ instance }) => instance));
  const shared = new Map<string, LaneLoad>();
  for (const [i, { agent, capability, priority, tenant }] of lanes.entries()) {
    const { waiting = 0, working = 0 } = loads[i] ?? {};
    const instance = tenant.startsWith(OWN_LANE) ? tenant.slice(OWN_LANE.length) : undefined;
    if (instance !== undefined && alive.has(instance)) {
      placed.set(instance, (placed.get(instance) ?? 0) + waiting);
      continue;
    }
    const whose = instance === undefined ? tenant : undefined;
    if (waiting + working === 0) continue;
    const lane = { agent, capability, priority: priorityOf(priority), tenant: whose };
    // Count the queue for tasks with large values together with the ordinary queue of the same priority.
    const key = laneName({ ...lane, tenant });
    const rest = shared.get(key) ?? { waiting: 0, working: 0 };
    shared.set(key, { ...lane, waiting: waiting + rest.waiting, working: working + rest.working });
  }
  return {
    instances: reports.map((report) => ({
      agent: report.agent,
      instance: report.instance,
      weight: report.weight,
      calls: { running: report.running, queued: report.queued, slots: report.concurrency },
      tasks: report.tasks,
      placed: placed.get(report.instance) ?? 0,
      draining: report.draining,
    })),
    lanes: [...shared.values()],
    ...(hidden.length > 0 && { hidden }),
  };
}

/** Lists an agent's task queues, of which there are none before the first task. Undefined if this user may not read an isolated agent. */
async function lanesOf(store: TaskStore, agent: string): Promise<TaskLane[] | undefined> {
  try {
    return await store.lanes(agent);
  } catch (error) {
    if (isMeshError(error, "NOT_CONNECTED")) return [];
    if (store.isolated && isMeshError(error, "UNAUTHORIZED")) return undefined;
    throw error;
  }
}
