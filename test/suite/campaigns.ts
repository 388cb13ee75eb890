/**
 * Test files that only `npm run chaos -- tests` runs. Each mixes faults under load or installs large packages,
 * and names the files that try the same things one by one in `npm test -- --all`.
 */
export const CAMPAIGNS: Readonly<Record<string, readonly string[]>> = {
  "test/chaos/agents.test.ts": [
    "test/e2e/graph-handover.test.ts",
    "test/e2e/llm-loop.test.ts",
    "packages/mesh/src/durable/tasks/workers/late-hosts.test.ts",
    "packages/mesh/src/transport/connection/lame-duck.test.ts",
  ],
  "test/chaos/graphs.test.ts": [
    "test/e2e/graphs.test.ts",
    "test/e2e/graph-handover.test.ts",
    "test/e2e/graphs-cluster.test.ts",
    "packages/workflow/src/runner/resume.test.ts",
  ],
  "test/chaos/shards.test.ts": [
    "test/e2e/entities.test.ts",
    "test/sim/shards.test.ts",
    "packages/core/src/shards/assignment.test.ts",
  ],
  "test/chaos/workspaces.test.ts": [
    "test/e2e/workspace.test.ts",
    "packages/core/src/workspace/machine.test.ts",
    "packages/workspace/src/client/workspace-conflicts.test.ts",
  ],
  "test/distribution/chart/releases.test.ts": [
    "test/distribution/chart/pods.test.ts",
    "test/distribution/chart/templates.test.ts",
  ],
  "test/distribution/containers/brokers.test.ts": [
    "test/e2e/cluster.test.ts",
    "test/e2e/tasks.test.ts",
    "test/chaos/linearizability.test.ts",
    "packages/mesh/src/transport/connection/lame-duck.test.ts",
  ],
  "test/distribution/containers/project.test.ts": [
    "test/distribution/containers/production.test.ts",
    "test/distribution/containers/compose.test.ts",
    "test/distribution/containers/monitoring.test.ts",
  ],
  "test/distribution/install/ai-versions.test.ts": ["test/features/assistant/clicks.test.ts"],
  "test/distribution/install/next.test.ts": [
    "test/features/assistant/browser.test.ts",
    "test/features/assistant/clicks.test.ts",
  ],
  "test/features/assistant/delayed-commands.test.ts": [
    "test/features/assistant/memory-budget.test.ts",
    "test/features/assistant/conversations.test.ts",
    "packages/workflow/src/runner/cancel.test.ts",
  ],
  "test/features/assistant/secured-stops.test.ts": [
    "test/features/assistant/secured-teams.test.ts",
    "test/features/assistant/job-endings.test.ts",
  ],
};
