import type { describeAgent } from "@plexus/core";
import type { InstanceInfo } from "../directory.ts";
import type { RequestMetrics, TaskMetrics } from "../../base/metrics/metrics.ts";

/** An instance's answer to a `describe` request: its registry record plus live details. */
export interface InstanceReport extends InstanceInfo {
  readonly description: ReturnType<typeof describeAgent>;
  readonly running: number;
  /** The number of runs that a workflow host is executing, whether or not a caller waits for them. */
  readonly runs?: number;
  readonly queued: number;
  /** Running tasks and task slots. Undefined for an agent that takes no tasks. */
  readonly tasks: { readonly running: number; readonly slots: number } | undefined;
  /** The outcomes of the tasks that the instance's process has executed, by capability. */
  readonly taskResults?: TaskReport;
  /** How many partitions an entity instance owns, and how many keys it has in memory. Undefined for an agent. */
  readonly shards: { readonly partitions: number; readonly keys: number } | undefined;
  /** @internal */
  readonly lacksRoom?: true;
  readonly draining: boolean;
  /** Request statistics for each capability or command. */
  readonly requests: RequestReport;
}

type RequestReport = Readonly<Record<string, { readonly ok: number; readonly meanMs: number }>>;

type TaskReport = Readonly<Record<string, TaskCounts>>;

interface TaskCounts {
  readonly ended: number;
  readonly ok: number;
  readonly meanMs: number;
  /** A histogram of how long tasks waited for a slot. */
  readonly waits: readonly (readonly [upToMs: number, count: number])[];
}

/** Task statistics by capability. Canceled tasks and invalid inputs are not counted, because they say nothing about the host. */
export function taskReport(
  of: (capability: string) => TaskMetrics,
  names: Iterable<string>,
): TaskReport {
  const tasks: Record<string, TaskReport[string]> = {};
  for (const name of names) {
    const metrics = of(name);
    const { duration, ok, wait } = metrics;
    const others = metrics.failed("CANCELED").value + metrics.failed("INVALID_INPUT").value;
    const meanMs = duration.count === 0 ? 0 : (duration.sum / duration.count) * 1_000;
    const bounds = [...wait.bounds, 2 * wait.bounds.at(-1)!];
    const waits = bounds.map((bound, at) => [bound * 1_000, wait.counts[at]!] as const);
    tasks[name] = { ended: duration.count - others, ok: ok.value, meanMs, waits };
  }
  return tasks;
}

/** Request statistics for each capability or command. */
export function requestReport(
  served: Iterable<{ readonly name: string; readonly metrics: RequestMetrics }>,
): RequestReport {
  const requests: Record<string, { ok: number; meanMs: number }> = {};
  for (const { name, metrics } of served) {
    const { count, sum } = metrics.duration;
    requests[name] = { ok: metrics.ok.value, meanMs: count === 0 ? 0 : (sum / count) * 1_000 };
  }
  return requests;
}
