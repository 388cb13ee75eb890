/** The usual size of each workload. The bench also runs ten times that. */
export const SIZES = {
  "task-effects": 500,
  "event-effects": 500,
  "task-retries": 100,
  "tool-loop": 30,
  conversation: 50,
  "graph-steps": 100,
  "node-sleeps": 100,
  "node-questions": 10,
  "fan-out-approvals": 20,
  "thread-approvals": 20,
  "open-questions": 1_000,
  "forward-calls": 20,
  "forward-questions": 15,
  commands: 1_000,
  "entity-keys": 1_000,
  "entity-events": 1_000,
  "payload-kB": 1_000,
};

export type WorkloadName = keyof typeof SIZES;
export const WORKLOAD_NAMES = Object.keys(SIZES) as WorkloadName[];

export const COSTS = { cpu: "CPU time", bytes: "bytes through the broker" };

/** The name of a measurement at the usual size, or at ten times that. */
export const atSize = (cost: string, times: 1 | 10): string => `${cost}, ${times} ×`;
