import {
  LANE_PRIORITIES,
  addressOf,
  isOfTenant,
  laneName,
  poolAt,
  type TaskLane,
} from "../../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../services.ts";

/** The queues of an agent's tenants, counted from the subjects of its tasks. */
interface Scan {
  /** The queues of tenants and the pools that hold due tasks, by the name that their consumers have or would have. */
  readonly queues: Map<string, { readonly lane: TaskLane; tasks: number }>;
  /** True if any task is a tenant's, due or not. */
  hasTenants: boolean;
  /** The number of subjects that were read. */
  read: number;
}

/**
 * Finds the tenants with due tasks. It holds one page of subjects at a time, and may miss a task if the stream changes between two pages.
 * @param priorities the priority tokens to list, with one request for each
 */
export async function scanQueues(
  { js, store, runtime }: TaskServices,
  agent: string,
  priorities: readonly string[] = LANE_PRIORITIES,
): Promise<Scan> {
  const scan: Scan = { queues: new Map(), hasTenants: false, read: 0 };
  for (const priority of priorities) {
    const filter = runtime.subjects.task(agent, "*", priority, "*", "*");
    for (let offset = 0, more = true; more;) {
      const { state, total } = await js.info(store.tasks, { subjects_filter: filter, offset });
      const subjects = Object.keys(state.subjects ?? {});
      for (const subject of subjects) count(scan, subject);
      offset += subjects.length;
      more = subjects.length > 0 && offset < total;
    }
  }
  return scan;
}

function count(scan: Scan, subject: string): void {
  const { agent, capability, priority, tenant } = addressOf(subject);
  scan.read++;
  if (!isOfTenant(tenant)) return;
  scan.hasTenants = true;
  if (!LANE_PRIORITIES.includes(priority)) return;
  const lane = { agent, capability, priority, tenant: poolAt(subject) ?? tenant } as TaskLane;
  scan.queues.getOrInsertComputed(laneName(lane), () => ({ lane, tasks: 0 })).tasks++;
}
