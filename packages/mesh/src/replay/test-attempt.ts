import {
  asRecorded,
  canceledError,
  encodeEffectResult,
  isMeshError,
  keptOf,
  nextAttempt,
  onAbort,
  toMeshError,
  ON_WAIT,
  type AttemptFailure,
  type EffectRecord,
  type NewEffect,
  type PastFailure,
  type Patience,
  type RecordOrigin,
  type Handled,
} from "@plexus/core";
import { createLogger } from "../base/log.ts";
import { Execution } from "../runtime/executor/execution.ts";
import { memoryRecords } from "./memory-records.ts";

/** The settings that all executions of one piece of work in a test share. */
export interface TestWork {
  readonly handled: Handled;
  readonly signal: AbortSignal | undefined;
  readonly patience: Patience;
  /** Reads a failure as this kind of work does. */
  failure(thrown: AttemptFailure): AttemptFailure & { answerable?: true };
}

/** The state that an execution takes over from the one before it. */
interface Past {
  readonly attempt: number;
  readonly records: readonly EffectRecord[];
  readonly history: readonly PastFailure[];
  /** The test's clock, in ms since the epoch. A pause advances it, and takes no time. */
  readonly now: number;
}

export const SENDER = "test";
const NO_BACKLOG = { add: () => 0 };

export function recordOf(name: string, result: unknown, origin?: RecordOrigin): EffectRecord {
  const stored = encodeEffectResult(origin?.name ?? name, result, asRecorded);
  return { name, origin, value: () => asRecorded(stored) };
}

/** One execution of a handler in a test. It keeps its records in memory, and decides on the next. */
export class TestAttempt {
  readonly log = createLogger({ client: SENDER });
  readonly work: TestWork;
  readonly past: Past;
  readonly execution: Execution;
  readonly #added: EffectRecord[] = [];

  constructor(work: TestWork, past: Past) {
    this.work = work;
    this.past = past;
    const records = memoryRecords({
      earlier: () => past.records,
      write: async (name, value) => this.#added.push(recordOf(name, value)),
      carryOut: (effect) => this.#carryOut(effect),
    });
    const spec = {
      message: work.handled,
      agent: undefined,
      onWait: ON_WAIT.submitted,
      timing: undefined,
      mayBeLast: true,
      sends: undefined,
      records: () => records,
    };
    const { scope } = (this.execution = new Execution(spec, { attempt: past.attempt }));
    onAbort(work.signal, () => scope.cancel(canceledError("The test has canceled the task.")));
  }

  /** Throws an error that would fail the work even if its handler has caught it. */
  assertSound(): void {
    if (this.execution.broken) throw this.execution.broken;
  }

  /** Returns the execution that follows. Throws the handler's error if the work is given up. */
  next(thrown: unknown): TestAttempt {
    this.assertSound();
    const { work, past } = this;
    const { patience } = work;
    const records = [...past.records, ...this.#added];
    if (thrown === undefined)
      return new TestAttempt(work, { ...past, records, attempt: past.attempt + 1, history: [] });
    const failure = work.failure({ error: toMeshError(thrown), accident: !isMeshError(thrown) });
    const progressedAt = this.#added.length > 0 ? past.now : undefined;
    const failed = { ...past, ...failure, patience, progressedAt };
    const next = nextAttempt(failed, { now: past.now, pace: NO_BACKLOG });
    if (next === undefined) throw thrown;
    const history = [{ code: failure.error.code, ...keptOf(next) }];
    const now = past.now + next.delayMs;
    return new TestAttempt(work, { attempt: next.attempt, records, history, now });
  }

  async #carryOut(effect: NewEffect): Promise<unknown> {
    await effect.prepare?.();
    const result = await effect.run(`${this.work.handled.id}:${effect.id}`);
    const record = recordOf(effect.id, result, effect.finished?.());
    this.#added.push(record);
    return record.value();
  }
}
