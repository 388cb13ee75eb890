/** One sample of an agent's load. Counters cover the time since the previous sample. */
export interface Load {
  readonly agent: string;
  /** The number of tasks that are waiting or running. */
  readonly backlog: number;
  readonly oldestMs: number;
  /** The number of live instances. */
  readonly ready: number;
  /** The number of task slots of one instance, or 0 if unknown. */
  readonly slots: number;
  readonly running: number;
  readonly ended: number;
  /** The total duration of the tasks that ended. */
  readonly workMs: number;
  /** The 95th percentile of the queue wait of the tasks that started. */
  readonly waitMs: number;
  /** The number of instances that the current calls and commands would fully occupy. */
  readonly calls: number;
  readonly partitions: number;
  /** The number of running turns. Set only for an assistant. */
  readonly turns?: number;
  /** Set if no instance or queue has ever had this name: the names of the agents that are live instead. */
  readonly others?: readonly string[];
  /** Set for a named subscription that does not exist: the words that say so. */
  readonly missing?: string;
  /** True if an operator has paused or halted all or part of the agent. */
  readonly held?: boolean;
  /** The number of tasks or events that cannot run now, for example during the outage of a provider. */
  readonly blocked?: number;
  /** True if the agent has delayed tasks, or a schedule that needs a host. */
  readonly expecting?: boolean;
  /** True if no queued task could wake the agent from zero replicas. */
  readonly queueless?: boolean;
}

/** The smoothed rates derived from successive load samples of an agent. */
export interface Trend {
  readonly atMs: number;
  readonly backlog: number;
  /** Arriving tasks per second. `ending` is finished tasks per second. */
  readonly arriving: number;
  readonly ending: number;
  /** The mean duration of a task, or 0 if none has ended yet. */
  readonly taskMs: number;
  readonly slots: number;
}

const SMOOTH_MS = 1_500;

export function follow(before: Trend | undefined, load: Load, atMs: number): Trend {
  const { backlog, ended, workMs } = load;
  if (!before) return { atMs, backlog, arriving: 0, ending: 0, taskMs: 0, slots: load.slots };
  const ms = Math.max(1, atMs - before.atMs);
  // Long tasks are infrequent, so smooth their rate over a longer window.
  const weight = 1 - Math.exp(-ms / Math.max(SMOOTH_MS, before.taskMs));
  const rate = (old: number, count: number) =>
    Math.max(0, old + weight * ((count * 1_000) / ms - old));
  const remembered = before.taskMs > 0 ? 10 : 0;
  return {
    atMs,
    backlog,
    arriving: rate(before.arriving, ended + backlog - before.backlog),
    ending: rate(before.ending, ended),
    taskMs:
      ended > 0 ? (before.taskMs * remembered + workMs) / (remembered + ended) : before.taskMs,
    slots: load.slots || before.slots,
  };
}
