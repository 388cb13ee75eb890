import { globSync } from "node:fs";

/**
 * Test files that spend three quarters of their time or more waiting for leases, timeouts and elections, the longest first.
 * They run many at a time, and beside nothing that keeps the processors busy. A file with a load, or with many processes, does not belong here.
 */
export const WAITING = [
  "assistant/job-endings",
  "threads/threads",
  "backup/lost-broker",
  "streams/stream-list",
  "host-renewal",
  "e2e/graphs",
  "e2e/graph-handover",
  "lease-faults",
  "entity-faults",
  "mesh/src/mesh",
  "e2e/journal",
  "permission-table",
  "replay/open-work",
  "late-hosts",
  "second-delivery",
  "suspects/bystanders",
  "assistant/conversations",
  "assistant/handoffs",
  "assistant/teams",
  "assistant/deploys",
  "assistant/elections",
  "assistant/unattended",
  "assistant/waiting-tools",
  "e2e/tool-waits",
  "repeats/repeated-sends",
  "e2e/awaited-results",
  "features/retention/keep",
  "drained-model-calls",
  "assistant/route-streams",
  "stopped-hosts",
  "services/outages",
  "services/waiting-steps",
  "services/waiting-work",
  "services/shared",
  "e2e/leases",
  "jetstream/quorum",
  "e2e/hanging-brokers",
  "e2e/silent-models",
  "entities/entity",
  "agents/search",
  "streams/replicas",
  "e2e/standstill",
  "e2e/no-progress",
  "monitoring/sleeping",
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
  "silent-network",
  "broker-loss",
  "stalled-watch",
  "leases/election",
  "leases/lock",
  "broker-probe",
  "providers/errors",
  "resilience/stall",
  "stream-silence",
];

/**
 * Those of the test files that are {@link WAITING}, in that order.
 * @throws Error if a name in the list is not that of exactly one file
 */
export function waitingOf(root: string, patterns: readonly string[]): string[] {
  const files = globSync([...patterns], { cwd: root, exclude: ["**/node_modules"] });
  return WAITING.map((name) => {
    const found = files.filter((file) => file.endsWith(`/${name}.test.ts`));
    if (found.length === 1) return found[0]!;
    throw new Error(`test/suite/waiting.ts lists ${name}, which names ${found.length} test files.`);
  });
}
