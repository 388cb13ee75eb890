import { fingerprint, type WorkExecution, type Work } from "@plexus/core";
import { scopeOf, type Scope } from "../handler-context.ts";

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

/** Settles when a wait is over, or when the signal fires. It holds nothing of the handler. */
export type WaitEnd = (signal: AbortSignal) => Promise<unknown>;

/** One wait for an answer. A sleep has the same terms, and so has a forwarded handler's child. */
export interface PersonWait {
  readonly question?: string;
  readonly child?: string;
  readonly end?: WaitEnd;
  /** When a sleep ends, in ms since the epoch. */
  readonly dueAt?: number;
  /** True if the caller has given a signal, which cannot reach a task at the broker. */
  readonly hasOwnSignal: boolean;
  /** The keys of the effects that this wait blocks. */
  readonly effects: readonly string[];
  /** True once the inbox keeps the answer for the work. It cannot for the question of a run. */
  isKept: boolean;
}

const openWaits = new WeakMap<Scope, Set<PersonWait>>();

/** Returns undefined outside of stored work, and in code that has outlived its work. */
export function askerOf(work: Work): Asker | undefined {
  const scope = scopeOf(work);
  if (scope?.runningAttempt?.permit && !scope.runningAttempt.workEnd.hasFinished) {
    const { permit, workEnd } = scope.runningAttempt;
    const id = scope.executesTask ? scope.id : fingerprint(permit.work.describe());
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
  const [scope, { permit, timeouts }] = [askerOf(work)?.scope, work];
  await using paused = new AsyncDisposableStack();
  for (const timeout of timeouts) {
    timeout.pause();
    paused.defer(() => timeout.resume());
  }
  paused.use(scope?.pauseTimeout?.());
  paused.use((scope?.runningAttempt?.permit ?? permit)?.excuseDeaths());
  const open = scope && openWaits.getOrInsertComputed(scope, () => new Set<PersonWait>()).add(wait);
  const answered = answer().finally(() => open?.delete(wait));
  const waited = scope?.waitingForPerson(answered, wait.question !== undefined) ?? answered;
  permit?.idleUntil(waited);
  return await waited;
}

/** The waits of a handler that have no answer yet. */
export function personWaits(scope: Scope): PersonWait[] {
  return [...(openWaits.get(scope) ?? [])];
}
