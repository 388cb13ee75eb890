import { memoryBudget } from "@plexus/core";
import type { Directory } from "../runtime/directory.ts";
import type { HostedEntity } from "../data/partitions/partition-host.ts";
import type { CellFamily } from "../base/metrics/histogram.ts";
import type { HostedAgent } from "../messaging/calls/hosted-agent.ts";
import type { Metrics } from "../base/metrics/metrics.ts";

/** The process state from which the gauges are set at each scrape. */
export interface Gauged {
  readonly agents: Iterable<HostedAgent>;
  readonly entities: Iterable<HostedEntity>;
  /** For each agent, the number of running tasks, and how many of those have ended but cannot record their result. */
  readonly tasks: Iterable<readonly [agent: string, running: number, unrecorded: number]>;
  readonly directory: Directory;
  /** Whether each reason for a failing /readyz applies. */
  readonly unready: Readonly<Record<string, boolean>>;
  readonly refusedWrites: number;
  /** The expiry time of each kind of certificate, in milliseconds since the epoch. */
  readonly certificates: Readonly<Record<string, number | undefined>>;
}

/** Sets the gauges to their current values. The gauges of an agent with no instances left become 0. */
export function refreshGauges(metrics: Metrics, now: Gauged): void {
  const { inflight, queueDepth, partitionsOwned, activeKeys, instances } = metrics;
  const { tasksRunning, tasksUnrecorded, taskSlots } = metrics;
  const families: CellFamily[] = [inflight, queueDepth, partitionsOwned, activeKeys];
  families.push(tasksRunning, tasksUnrecorded, taskSlots);
  for (const family of [...families, instances]) {
    for (const { cell } of family.cells) cell.value = 0;
  }
  for (const { contract, gate, tasks } of now.agents) {
    const labels = { agent: contract.name };
    inflight.with(labels).value += gate.running;
    queueDepth.with(labels).value += gate.queued;
    if (tasks) taskSlots.with(labels).value += tasks.load.slots;
  }
  for (const { contract, running, partitions, keys } of now.entities) {
    const labels = { agent: contract.name };
    inflight.with(labels).value += running;
    partitionsOwned.with(labels).value += partitions;
    activeKeys.with(labels).value += keys;
  }
  for (const [agent, running, unrecorded] of now.tasks) {
    tasksRunning.with({ agent }).value += running;
    tasksUnrecorded.with({ agent }).value += unrecorded;
  }
  for (const [reason, applies] of Object.entries(now.unready))
    metrics.unready.with({ reason }).value = Number(applies);
  metrics.refusedWrites.value = now.refusedWrites;
  metrics.memoryBudget.value = memoryBudget.limit;
  metrics.memoryReserved.with({ use: "cache" }).value = memoryBudget.cachedBytes;
  for (const [use, { bytes, waiting }] of Object.entries(memoryBudget.uses)) {
    metrics.memoryReserved.with({ use }).value = bytes;
    metrics.memoryWaiting.with({ use }).value = waiting;
  }
  for (const [kind, atMs] of Object.entries(now.certificates))
    metrics.certificateExpiry.with({ kind }).value = Math.round((atMs ?? 0) / 1_000);
  for (const [agent, count] of now.directory.counts()) instances.with({ agent }).value = count;
}
