import {
  fingerprint,
  type WorkExecution,
  type Work,
  type Scope,
  type PersonWait,
} from "@plexus/core";

/** The stored work that asks a question, or waits for its answer. */
export interface Asker {
  /** The same in every execution. */
  readonly id: string;
  /** Identifies the run of a node. */
  readonly run?: string | undefined;
  readonly execution: WorkExecution;
  /** The handler's scope. A node, a turn and a job have none of their own. */
  readonly scope?: Scope;
}

/** Returns undefined outside of stored work, and in code that has outlived its work. */
export function askerOf(work: Work): Asker | undefined {
  const { request: scope, task } = work;
  const { permit, workEnd } = work.execution?.running ?? {};
  if (scope && permit && workEnd?.hasFinished === false) {
    const id = task?.isHeld ? scope.id : fingerprint(permit.work.describe());
    return { id, execution: { signal: scope.signal, workEnd }, scope };
  }
  const { name, execution, run } = work.step ?? {};
  if (execution === undefined || execution.workEnd.hasFinished) return undefined;
  return { id: fingerprint(name), run: run && fingerprint(run.name), execution };
}

/**
 * Awaits a person's answer. Meanwhile the timeouts around the running code are paused, and the
 * death of this process does not count against the work. A task also gives up its slot.
 */
export async function awaitPerson<T>(
  work: Work,
  wait: PersonWait,
  answer: () => Promise<T>,
): Promise<T> {
  const [execution, { permit, timeouts }] = [askerOf(work)?.scope?.execution, work];
  await using paused = new AsyncDisposableStack();
  for (const timeout of timeouts) {
    timeout.pause();
    paused.defer(() => timeout.resume());
  }
  paused.use(execution?.pauseTimeout());
  paused.use((execution?.running?.permit ?? permit)?.excuseDeaths());
  const answered = answer();
  const waited = execution?.waitingForPerson(work, wait, answered) ?? answered;
  permit?.idleUntil(waited);
  return await waited;
}
