import {
  noteProgress,
  afterMicrotasks,
  callerPosition,
  type MeshError,
  paced,
  toMeshError,
  type Duration,
  type EffectOrigin,
  type EffectReplay,
  type EffectKey,
  type GuessedEffect,
  type NewEffect,
  type EffectOptions,
  type WorkEnd,
} from "@plexus/core";
import type { z } from "zod";
import type { NodeContext, NodeLog, QuestionOptions, WaitOptions } from "../model/context.ts";
import type { Task, Wait } from "../model/run.ts";
import { Answers, type Taken } from "../waits/answers.ts";
import type { GraphLog } from "./graph-log.ts";
import {
  NodeWaits,
  type Condition,
  type EventOptions,
  type PollOptions,
} from "../waits/node-waits.ts";
import { Races } from "../waits/races.ts";
import { NodeRecords } from "./node-records.ts";
import { effectsOf } from "./task-replay.ts";
import type { Takeover } from "../threads/takeover.ts";
import { Suspension, type Suspensions } from "../waits/suspension.ts";

/** The record of an effect. */
export interface Noted {
  readonly name: string;
  readonly value: unknown;
  readonly origin?: EffectOrigin;
}

/** The services that the driver provides to an execution. */
export interface ExecutionServices {
  readonly thread: string;
  readonly run: string;
  readonly step: number;
  readonly visits: number;
  readonly log: GraphLog;
  readonly workEnd: WorkEnd;
  now(): number;
  /** Resolves once all events so far are stored. Undefined if the run is not recorded. */
  stored(): Promise<void> | undefined;
  /** Records the result of an effect. Resolves to the recorded value once it is stored. */
  note(record: Noted): Promise<unknown>;
  /** Passes the result of an effect that this process could not record to the thread's new owner. */
  offer(key: string, value: unknown): void;
  /** Called after one effect and before the next. Aborts the attempt if the run is being handed over to another process. */
  betweenEffects(): void;
  /** Set if another process had started this attempt. */
  readonly takeover?: Takeover | undefined;
  /** Copies a value, in its recorded form, so that the node may keep and mutate it. */
  copy(value: unknown): unknown;
  tell(mode: "custom" | "tokens", value: unknown): void;
}

/** The context of one attempt. */
export class ExecutionContext implements NodeContext {
  readonly node: string;
  readonly workEnd: WorkEnd;
  readonly #id: string;
  readonly #task: Task;
  readonly #around: ExecutionServices;
  #given: Answers | undefined;
  #nodeWaits: NodeWaits | undefined;
  readonly #effects = new Set<Promise<unknown>>();
  readonly races = new Races(() => this.#given?.effects.waker ?? this.#started?.calls.waker);
  #controller: AbortController | undefined;
  #aborted: MeshError | undefined;
  /** If set, new effects throw this error, while running effects continue. */
  #retired: MeshError | undefined;
  #left = false;
  /** Set once the node has failed. Returns whether another attempt follows. */
  #isRetried: (() => boolean) | undefined;
  /** Set once an effect with a key is left to the retry. A `catch` block must then run no fallback for it, in either form. */
  #hasRefusedKey = false;
  #refusals = 0;
  /** The number of effects that have started and are not recorded yet. */
  #begun = 0;
  /** The number of effects that are about to start, or have started and are not recorded yet. */
  #due = 0;
  #hasRecorded = false;
  #kept: NodeRecords | undefined;
  #hasReturned = false;

  constructor(node: string, id: string, task: Task, around: ExecutionServices) {
    this.node = node;
    this.workEnd = around.workEnd;
    this.#id = id;
    this.#task = task;
    this.#around = around;
  }

  get thread(): string {
    return this.#around.thread;
  }

  get run(): string {
    return this.#around.run;
  }

  get step(): number {
    return this.#around.step;
  }

  get visits(): number {
    return this.#around.visits;
  }

  get attempt(): number {
    return this.#task.attempt;
  }

  get execution(): string {
    return `${this.#around.thread}/${this.#around.run}/${this.#id}`;
  }

  get log(): NodeLog {
    return this.#around.log.of(this);
  }

  // Created lazily, because most nodes never read the signal.
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#aborted !== undefined) this.#controller.abort(this.#aborted);
    }
    return this.#controller.signal;
  }

  abort(reason: MeshError): void {
    this.#aborted ??= reason;
    if (!this.#hasReturned) void this.keepResults();
    this.#controller?.abort(reason);
  }

  interrupt<Answer = unknown>(
    question: unknown,
    schema?: z.ZodType<Answer>,
    options: QuestionOptions = {},
  ): Answer | undefined {
    return this.#waits.interrupt(question, schema, options);
  }

  sleep(duration: Duration, options?: WaitOptions): void {
    // oxlint-disable-next-line typescript/unbound-method -- it only names a stack frame
    this.#waits.sleep(duration, options?.key, () => callerPosition(this.sleep));
  }

  waitFor<Value = unknown>(name: string, options: EventOptions<Value> = {}): Value | undefined {
    return this.#waits.waitFor(name, options);
  }

  until(
    condition: Condition,
    options: PollOptions & { readonly timeout: Duration },
  ): Promise<boolean>;
  until(
    condition: Condition,
    options?: PollOptions & { readonly timeout?: undefined },
  ): Promise<void>;
  async until(condition: Condition, options: PollOptions = {}): Promise<boolean | void> {
    const held = await this.#waits.holds(condition, options);
    if (options.timeout !== undefined) return held;
  }

  async effect<Value>(
    key: EffectKey | string,
    run: (key: string) => Value | Promise<Value>,
    options?: EffectOptions,
  ): Promise<Value> {
    if (this.#aborted !== undefined) throw this.#aborted;
    if (this.#left)
      return paced(new Suspension(`the attempt of node ${this.node} has ended`), ++this.#refusals);
    const earlier = this.#suspension;
    const isInFirstTurn = earlier?.isInFirstTurn === true;
    if (earlier && !Array.isArray(key)) this.#replay.calls.parallel = true;
    if (Array.isArray(key) && key.length === 1) this.#answers.claimName(key[0], true);
    // V8's async stack trace ends at a promise with two handlers, so the attempt tracks a promise of its own.
    const ended = Promise.withResolvers<void>();
    void this.#track(ended.promise);
    // Tracking ends the traces of nested calls here, so that their recorded places do not depend on the branch of this effect.
    const carryOut = (one: NewEffect) => this.#track(this.#carryOut(one, earlier, isInFirstTurn));
    try {
      return await this.#answers.effects.effect(key, run, carryOut, options);
    } catch (error) {
      if (!(error instanceof Suspension)) throw error;
      return paced(error, ++this.#refusals); // not awaited, so that the attempt can end during the pause
    } finally {
      ended.resolve();
    }
  }

  async #carryOut(
    effect: NewEffect,
    earlier: Suspensions | undefined,
    wasInFirstTurn: boolean,
  ): Promise<unknown> {
    const { call } = effect as Partial<GuessedEffect>;
    const { parent } = this.#answers.effects.enclosing()!;
    if (earlier && !(await earlier.allows(call, wasInFirstTurn))) {
      effect.postpone?.();
      if (!call || parent?.hasKey) earlier.discardResults(parent);
      throw new Suspension(`node ${this.node} waits`);
    }
    // The retry runs what the remaining branches ask for. The string form has its own rule, which does not see a refused key.
    const isLeftToRetry = !call || this.#hasRefusedKey;
    if (isLeftToRetry && this.#isRetried?.() && !parent) {
      this.#hasRefusedKey = true;
      effect.postpone?.();
      throw new Suspension(`node ${this.node} has ended`);
    }
    if (this.#hasRecorded && this.#due === 0) this.#around.betweenEffects();
    this.#due++;
    try {
      this.#assertActive();
      // Wait for storage first. Otherwise the effect could act on an approval that a crash then loses.
      await Promise.all([effect.prepare?.(), this.#around.stored()]);
      this.#assertActive();
      const key = `${this.execution}:${effect.id}`;
      this.#begun++;
      try {
        const value = await this.#run(effect.id, key, () => effect.run(key));
        noteProgress();
        return await this.#record(key, { name: effect.id, value, origin: effect.finished!() });
      } finally {
        this.#begun--;
      }
    } finally {
      this.#due--;
    }
  }

  #assertActive(): void {
    const stopped = this.#aborted ?? this.#retired;
    if (stopped !== undefined) throw stopped;
  }

  /** Runs an effect. The previous owner may have started the first unrecorded effects, and may still deliver their results. */
  #run(name: string, key: string, run: () => unknown): unknown {
    const { takeover } = this.#around;
    if (takeover === undefined) return run();
    return takeover.first(key, () => {
      if (!this.#hasRecorded) takeover.repeats("effect", name, this);
      return run();
    });
  }

  async #record(key: string, record: Noted): Promise<unknown> {
    try {
      const recorded = await this.#around.note(record);
      this.#hasRecorded = true;
      return recorded;
    } catch (error) {
      this.#around.offer(key, record.value);
      throw error;
    }
  }

  /** Keeps the results of the tasks that the node awaits, and its unsafe sends, while it runs. */
  get kept(): NodeRecords | undefined {
    if (this.#left || this.#hasReturned) return undefined;
    return (this.#kept ??= new NodeRecords({
      task: this.#task,
      isTakenOver: this.#around.takeover !== undefined,
      hasEnded: () => this.#left || this.#hasReturned,
      keepFirst: (name, value) => this.#around.note({ name, value }),
      warn: (text) => this.log.warn({}, text),
    }));
  }

  /** Records those, because the node may run again. Undefined if it has none. */
  keepResults(thrown?: unknown): Promise<void> | undefined {
    return this.#kept && this.#track(this.#kept.interrupted(thrown));
  }

  /** Whether the attempt is in the middle of an effect. */
  get inEffect(): boolean {
    return this.#begun > 0;
  }

  /** Prevents the attempt from starting new effects. Resolves once its running effects have ended. */
  retire(reason: MeshError): Promise<void> {
    this.#retired = reason;
    return this.effectsEnded();
  }

  /** Resolves when the results that this attempt has awaited are kept, and its effects are recorded or have failed. */
  async effectsEnded(thrown?: unknown): Promise<void> {
    void this.keepResults(thrown);
    while (this.#effects.size > 0) {
      await Promise.allSettled(this.#effects);
      await new Promise<void>(afterMicrotasks); // a branch may start its next effect
    }
  }

  /** The error that prevents a replay of this attempt. The attempt fails with it even if the node has caught it. */
  get broken(): MeshError | undefined {
    return this.#given?.effects.broken;
  }

  /** Whether a wait has thrown to suspend the node. */
  get suspended(): boolean {
    return this.#suspension !== undefined;
  }

  /** Whether the node is suspended even though its function has returned. Throws {@link broken}. */
  waits(): boolean {
    this.#hasReturned = true;
    this.#kept?.results.returned();
    if (this.suspended) this.leave();
    else this.#started?.returned();
    if (this.broken) throw this.broken;
    return this.suspended;
  }

  /** Notes that the node's function has thrown `error`. */
  threw(error: unknown, isRetried: () => boolean): void {
    if (!this.suspended) this.#isRetried = isRetried;
    if (this.#started) {
      this.#replay.stopLoops = () => new Suspension(`node ${this.node} has ended`);
      this.#replay.runsAgain = () => this.suspended || isRetried();
      const storing = this.#replay.threw(error);
      if (storing) void this.#track(storing);
    }
    this.#suspension?.reached(error);
  }

  /**
   * Ends an attempt that has no result. Its remaining code may start no effects, because the next attempt would repeat them.
   * @returns the wait that suspended the node, or undefined if the attempt failed
   */
  leave(): (Taken & { readonly wait: Wait }) | undefined {
    this.#left = true;
    const first = this.#suspension?.first;
    if (first === undefined || this.broken) return undefined;
    try {
      return this.#waits.complete(first);
    } catch (error) {
      this.#answers.effects.stop(toMeshError(error));
      return undefined;
    }
  }

  emit(value: unknown): void {
    this.#around.tell("custom", value);
  }

  token(text: string): void {
    this.#around.tell("tokens", text);
  }

  get #replay(): EffectReplay {
    return this.#answers.effects.stringForm;
  }

  /** The engine of the string form, if a call without a key has started it. */
  get #started(): EffectReplay | undefined {
    return this.#given?.effects.startedStringForm;
  }

  // Created lazily, because most nodes have neither effects nor waits.
  get #answers(): Answers {
    return (this.#given ??= new Answers(this.#task, (onReplay) =>
      effectsOf(this.#task, this.#around, this, () => this.#assertActive(), onReplay),
    ));
  }

  get #waits(): NodeWaits {
    return (this.#nodeWaits ??= new NodeWaits(this, this.#answers, {
      now: () => this.#around.now(),
      copy: (value) => this.#around.copy(value),
      keepAnswer: (name, value) => {
        if (this.#task.effects[name] !== value)
          void this.#track(this.#around.note({ name, value }));
      },
    }));
  }

  get #suspension(): Suspensions | undefined {
    return this.#nodeWaits?.suspension;
  }

  #track<T>(effect: Promise<T>): Promise<T> {
    this.#effects.add(effect);
    const forget = (): boolean => this.#effects.delete(effect);
    effect.then(forget, forget);
    return effect;
  }
}
