import { globSync } from "node:fs";

/**
 * Test files that spend three quarters of their time or more waiting for leases, timeouts and elections, the longest first.
 * They run many at a time, and beside nothing that keeps the processors busy. A file with a load, or with many processes, does not belong here.
 */
export const WAITING = [
  "threads/threads",
  "e2e/graphs",
  "e2e/graph-handover",
  "lease-faults",
  "entity-faults",
  "mesh/src/mesh",
  "e2e/journal",
  "permission-table",
  "late-hosts",
  "suspects/bystanders",
  "assistant/conversations",
  "assistant/handoffs",
  "assistant/job-endings",
  "assistant/teams",
  "assistant/deploys",
  "assistant/elections",
  "assistant/unattended",
  "drained-model-calls",
  "assistant/route-streams",
  "stopped-hosts",
  "e2e/leases",
  "jetstream/quorum",
  "entities/entity",
  "agents/search",
  "streams/replicas",
  "e2e/standstill",
  "e2e/no-progress",
  "e2e/busy-models",
  "e2e/thinking",
  "leaf-node",
  "e2e/graphs-misuse",
  "neighbour-watch",
  "e2e/graph-task-cancel",
  "e2e/host-killed",
  "failing-owners",
  "task-faults",
  "membership/registry",
  "stream-call",
  "memory-loss",
  "broker-limits",
  "slow-command",
  "deadly-command",
  "journals/projection",
  "e2e/full-storage",
  "e2e/graph-task",
  "e2e/graph-deploys",
  "testing/src/cluster",
  "returning-access",
  "providers/failures",
  "e2e/graph-undoing",
  "e2e/task-deadlocks",
  "e2e/graph-children",
  "resilience/breaker",
  "broker-loss",
  "leases/election",
  "leases/lock",
  "broker-probe",
  "providers/errors",
  "resilience/stall",
  "stream-silence",
];

/** Those of the test files that are {@link WAITING}, in that order. */
export function waitingOf(root: string, patterns: readonly string[]): string[] {
  const files = globSync([...patterns], { cwd: root, exclude: ["**/node_modules"] });
  return WAITING.flatMap((name) => files.filter((file) => file.endsWith(`/${name}.test.ts`)));
}
