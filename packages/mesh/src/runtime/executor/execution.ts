import {
  AwaitedResults,
  Scope,
  ambiguousName,
  isMeshError,
  isThenable,
  doubtfulEffect,
  recordedEffects,
  settledWithin,
  toMeshError,
  type EffectKey,
  type EffectOptions,
  type Effects,
  type Handled,
  type Heritage,
  type MeshError,
  type NewEffect,
  type OnWait,
  type PersonWait,
  type RunningAttempt,
  type RunningTask,
  type StoredExecution,
  type Work,
  type WorkOutcome,
} from "@plexus/core";
import { runInScope } from "../handler-context.ts";
import { KeptSends, type Sender } from "../sends/kept-sends.ts";
import { Activity } from "./activity.ts";
import { EffectGate } from "./effect-gate.ts";
import type { Records } from "../work-records.ts";
import { TimeLimits, type Timing } from "./time-limits.ts";

/** The settings that a kind of work gives to one execution of its handler. */
export interface ExecutionSpec<Task extends RunningTask | undefined = RunningTask | undefined> {
  readonly message: Handled;
  /** Undefined for a subscriber's handler. */
  readonly agent: string | undefined;
  readonly onWait: OnWait;
  /** Undefined if the handler may run for any time. */
  readonly timing: Timing | undefined;
  /** True if no retry may follow, so that the branches of a failed handler go on. */
  readonly mayBeLast: boolean;
  /** How an operator lets a refused send pass. Undefined in a test or a replay, whose sends have no records. */
  readonly sends: Pick<Sender, "waiver" | "isAutomatic"> | undefined;
  records(scope: Scope): Records;
  /** This and `tenant` replace those of the message. */
  readonly id?: string;
  readonly tenant?: string | undefined;
  /** The gate of a task's ownership, which closes when another host takes the task. */
  readonly gate?: EffectGate;
  task?(execution: Execution): Task;
}

/** The attempt that an execution belongs to. A test and a replay have only its number. */
export interface Supervisor {
  readonly attempt: number;
  readonly running?: RunningAttempt | undefined;
  readonly repeat?: string | undefined;
  /** The message's lineage, with the work's place in a loop. */
  readonly lineage?: Heritage | undefined;
  /** True if a canceled handler is awaited until it ends, or until `abandon`. */
  readonly awaitsCanceled?: boolean;
  /** Called with the outcome to come, if the handler has not ended at once. */
  supervise?(execution: Execution, ending: Promise<WorkOutcome>): Promise<WorkOutcome>;
}

type Ending = WorkOutcome | Promise<WorkOutcome>;

const COPY_MS = 5_000; // a full store must not keep a failed attempt from ending

/** One call of the handler of stored work, with its scope, its effects and its sends. */
export class Execution<
  Task extends RunningTask | undefined = RunningTask | undefined,
> implements StoredExecution {
  readonly attempt: number;
  readonly running: RunningAttempt | undefined;
  readonly repeat: string | undefined;
  readonly scope: Scope;
  readonly records: Records;
  readonly gate: EffectGate;
  readonly activity: Activity;
  readonly task: Task;
  readonly #spec: ExecutionSpec<Task>;
  readonly #supervisor: Supervisor;
  readonly #limits: TimeLimits | undefined;
  #effects: Effects | undefined;
  #sends: KeptSends | undefined;
  #awaited: AwaitedResults | undefined;
  #handling: PromiseLike<unknown> | undefined;
  #abandoned: PromiseWithResolvers<never> | undefined;
  #hasOutcome = false;
  #absence: MeshError | undefined;
  #attemptReadAs: string | undefined;

  constructor(spec: ExecutionSpec<Task>, supervisor: Supervisor) {
    const { message, id, agent, onWait, tenant, timing } = spec;
    const { lineage } = supervisor;
    this.#spec = spec;
    this.#supervisor = supervisor;
    this.attempt = supervisor.attempt;
    this.running = supervisor.running;
    this.repeat = supervisor.repeat;
    const deadlineMs = timing?.deadlineMs ?? Infinity;
    const terms = { deadlineMs, onWait, agent, id, tenant, lineage, execution: this };
    this.scope = new Scope(message, terms);
    this.records = spec.records(this.scope);
    this.gate = spec.gate ?? new EffectGate();
    this.#limits = timing && new TimeLimits(this.scope, timing);
    this.activity = new Activity(this.#limits);
    this.task = spec.task?.(this) as Task;
  }

  /** Calls the handler. Returns synchronously if the handler does, and never throws. */
  run<Input, Context>(
    handler: (input: Input, context: Context) => unknown,
    input: Input,
    context: Context,
  ): Ending {
    const { scope } = this;
    const refusal = this.running?.refusal;
    if (refusal) return { error: scope.canceled ?? refusal };
    const start = (): Ending => {
      try {
        if (scope.canceled) throw scope.canceled;
        const { loaded } = this.records;
        const ambiguous = loaded?.length ? ambiguousName(loaded) : undefined;
        if (ambiguous !== undefined) throw doubtfulEffect(ambiguous);
        const result = runInScope(scope, handler, input, context);
        if (!isThenable(result)) return this.#returned(result);
        return this.#await(result).then(
          (value) => this.#returned(value),
          (thrown: unknown) => this.#threw(thrown),
        );
      } catch (thrown) {
        return this.#threw(thrown);
      }
    };
    this.#limits?.start();
    const loading = this.records.preload?.();
    const ending = loading ? orCanceled(scope, loading).then(start, start) : start();
    if (!(ending instanceof Promise)) return ending;
    return this.#supervisor.supervise?.(this, ending) ?? ending;
  }

  /** The promise of an asynchronous handler, which may still be pending after the execution has ended. */
  get handling(): PromiseLike<unknown> | undefined {
    return this.#handling;
  }

  get hasOutcome(): boolean {
    return this.#hasOutcome;
  }

  /** Stops awaiting a canceled handler that does not end. */
  abandon(): void {
    this.#abandoned?.reject(this.scope.canceled);
  }

  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const [outer] = this.runningKeys;
    const record = (one: NewEffect) => this.records.carryOut(one, key, options);
    const carryOut = (one: NewEffect) =>
      this.gate.pass(() => this.activity.carryOut(one, outer, record), outer !== undefined);
    return this.#keyed.effect(key, run, carryOut, options);
  }

  get broken(): MeshError | undefined {
    return this.#effects?.broken;
  }

  get runningKeys(): string[] {
    return this.#effects?.runningKeys ?? [];
  }

  /** Makes the execution fail with an error, even if the handler catches it. Throw the result. */
  stop(error: MeshError): MeshError {
    return this.#keyed.stop(error);
  }

  get recordsSends(): boolean {
    if (this.#spec.sends === undefined) return false;
    return !this.#hasOutcome || this.scope.canceled !== undefined || this.#sends?.isEnding === true;
  }

  get sends(): KeptSends {
    if (this.#sends) return this.#sends;
    const { records } = this;
    this.#sends = new KeptSends({
      ...this.#spec.sends!,
      earlier: () => records.loaded ?? (records.isFirst ? [] : records.earlier()),
      keepFirst: (name, value) => records.keepFirst(name, value),
      warn: (text) => records.warn(text),
      stop: (error) => this.stop(error),
    });
    if (this.scope.canceled) void this.#sends.interrupted();
    return this.#sends;
  }

  awaited(): AwaitedResults | undefined {
    return this.#hasOutcome ? undefined : (this.#awaited ??= new AwaitedResults(this.records));
  }

  /** Keeps what the handler has awaited and sent, for the executions that follow. */
  keepResults(thrown?: unknown, withinMs = COPY_MS): Promise<unknown> | undefined {
    const keeping = [this.#awaited, this.#sends].flatMap((one) => one?.interrupted(thrown) ?? []);
    return keeping.length > 0 ? settledWithin(Promise.all(keeping), withinMs) : undefined;
  }

  canceled(): void {
    if (this.#hasOutcome) return;
    void this.#awaited?.interrupted();
    void this.#sends?.interrupted();
  }

  waiting<T>(outcome: Promise<T>, task?: string): Promise<T> {
    const waited = this.task?.waiting(outcome, task) ?? outcome;
    const pauses = task !== undefined && this.#spec.timing?.timeoutMs !== undefined;
    return pauses ? this.activity.awaitChild(waited, this.runningKeys) : waited;
  }

  waitingForPerson<T>({ step }: Work, wait: PersonWait, answer: Promise<T>): Promise<T> {
    // A graph that runs inside the handler may have no record of its steps.
    if (step) this.activity.deeds.hasUnsafeWork = true;
    const answered = this.activity.awaitPerson(wait, answer);
    return this.task?.waitingForPerson(answered, wait.question !== undefined) ?? answered;
  }

  pauseTimeout(): Disposable | undefined {
    return this.#limits?.pause();
  }

  beginSend(): () => void {
    return this.activity.beginSend();
  }

  noteUnsafeSend(): void {
    const deeds = this.activity.deedsOf(this.runningKeys[0]);
    if (deeds) deeds.hasUnsafeWork = true;
  }

  noteUnrecorded(): void {
    const deeds = this.activity.deedsOf(this.runningKeys[0]);
    if (deeds) deeds.hasUnrecordedWork = true;
  }

  noteAbsence(error: MeshError): void {
    this.#absence = error;
  }

  noteAttemptRead(as: string): void {
    this.#attemptReadAs = as;
  }

  get attemptReadAs(): string | undefined {
    return this.#attemptReadAs;
  }

  get #keyed(): Effects {
    return (this.#effects ??= recordedEffects(this.records));
  }

  #await(handling: PromiseLike<unknown>): Promise<unknown> {
    this.#handling = handling;
    if (!this.#supervisor.awaitsCanceled) return orCanceled(this.scope, handling);
    return Promise.race([handling, (this.#abandoned = Promise.withResolvers()).promise]);
  }

  #returned(value: unknown): Ending {
    if (this.broken) return this.#threw(this.broken);
    this.#hasOutcome = true;
    this.#awaited?.returned();
    const sending = this.task?.returned();
    if (sending === undefined) return this.#end({ value });
    return orCanceled(this.scope, sending).then(
      () => this.#end({ value }),
      (thrown: unknown) => this.#threw(thrown),
    );
  }

  #threw(thrown: unknown): Ending {
    this.#hasOutcome = true;
    if (!this.scope.canceled) {
      if (this.#effects) this.#effects.hasFailed = true;
      if (!this.#spec.mayBeLast) this.gate.yieldToRetry();
    }
    const end = () => this.#end(this.#failure(thrown));
    return this.keepResults(thrown)?.then(end, end) ?? end();
  }

  #failure(thrown: unknown): WorkOutcome {
    const { canceled } = this.scope;
    // A handler whose command has found no host is not at fault for its timeout.
    const isTimedOut = canceled?.code === "TIMEOUT" && canceled.retryable;
    if (this.#absence && isTimedOut) return { error: this.#absence };
    if (isMeshError(thrown)) return { error: thrown };
    return canceled ? { error: canceled } : { error: toMeshError(thrown), accident: true };
  }

  /** Frees the code that a finished handler has left running. A canceled handler may still run. */
  #end(outcome: WorkOutcome): WorkOutcome {
    this.#limits?.clear();
    if (!this.scope.canceled) {
      this.scope.end();
      this.scope.moveDeadline(Infinity);
    }
    return this.broken ? { error: this.broken } : outcome;
  }
}

/** Ends with the result of a handler, or with the reason once its scope is canceled. */
export async function orCanceled(scope: Scope, result: PromiseLike<unknown>): Promise<unknown> {
  const { promise: canceled, reject } = Promise.withResolvers<never>();
  if (scope.canceled) reject(scope.canceled);
  const stop = scope.onCancel(reject);
  try {
    return await Promise.race([result, canceled]);
  } finally {
    stop();
  }
}
