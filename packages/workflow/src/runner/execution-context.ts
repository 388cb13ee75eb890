import {
  afterMicrotasks,
  cachingReadKey,
  Effects,
  paced,
  doubtfulEffect,
  toMeshError,
  type MeshError,
  type Duration,
  type EffectKey,
  type RecordOrigin,
  type NewEffect,
  type EffectOptions,
  type WorkEnd,
  type Work,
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
import { earlierWaits } from "../waits/recorded-waits.ts";
import { Races } from "../waits/races.ts";
import { NodeRecords } from "./node-records.ts";
import { doubtfulName, effectRecords } from "../waits/doubtful-records.ts";
import type { Takeover } from "../threads/takeover.ts";
import { Suspension, type Suspensions } from "../waits/suspension.ts";

/** The record of an effect. */
export interface Noted {
  readonly name: string;
  readonly value: unknown;
  readonly origin?: RecordOrigin;
}

/** The services that the driver provides to an execution. */
export interface ExecutionServices {
  readonly thread: string;
  readonly run: string;
  readonly step: number;
  readonly visits: number;
  readonly log: GraphLog;
  readonly workEnd: WorkEnd;
  /** True if a checkpointer stores the run. */
  readonly isStored?: boolean;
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

/** The attempts of a task share the hashes of its keys while the run is in memory. */
const keyReaders = new WeakMap<Task, ReturnType<typeof cachingReadKey>>();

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
  readonly races = new Races(() => this.#given?.effects.waker);
  #controller: AbortController | undefined;
  #aborted: MeshError | undefined;
  /** If set, new effects throw this error, while running effects continue. */
  #retired: MeshError | undefined;
  #left = false;
  /** Set once the node has failed. Returns whether another attempt follows. */
  #isRetried: (() => boolean) | undefined;
  #refusals = 0;
  /** The number of effects that have started and are not recorded yet. */
  #begun = 0;
  /** The number of effects that are about to start, or have started and are not recorded yet. */
  #due = 0;
  #hasRecorded = false;
  #kept: NodeRecords | undefined;
  #hasReturned = false;
  readonly #outerEffect: Work["effect"];
  /** The conditions of `until` that are running. Each poll has to send anew. */
  polls = 0;

  constructor(node: string, id: string, task: Task, around: ExecutionServices, work: Work) {
    this.#outerEffect = work.effect;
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

  get isStored(): boolean {
    return this.#around.isStored === true;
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
    this.#waits.sleep(duration, options?.key);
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
    this.polls++;
    const held = await this.#waits.holds(condition, options).finally(() => this.polls--);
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
    const ended = Promise.withResolvers<void>();
    void this.#track(ended.promise);
    const carryOut = (one: NewEffect) => this.#carryOut(one, earlier, isInFirstTurn);
    try {
      return await this.#answers.effects.effect(key, run, carryOut, options);
    } catch (error) {
      // The pause is not awaited, so that the attempt can end during it.
      if (error instanceof Suspension) return paced(error, ++this.#refusals);
      this.#answers.effectFailed();
      throw error;
    } finally {
      ended.resolve();
    }
  }

  async #carryOut(
    effect: NewEffect,
    earlier: Suspensions | undefined,
    wasInFirstTurn: boolean,
  ): Promise<unknown> {
    const { parent } = this.#answers.effects.enclosing()!;
    if (earlier && !(await earlier.allows(wasInFirstTurn))) {
      earlier.discardResults(parent);
      throw new Suspension(`node ${this.node} waits`);
    }
    // The retry runs what the remaining branches ask for.
    if (this.#isRetried?.() && !parent) throw new Suspension(`node ${this.node} has ended`);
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

  /** Keeps the results of the tasks that the node awaits, and its sends, while it runs. */
  get kept(): NodeRecords | undefined {
    if (this.#left || this.#hasReturned) return undefined;
    return (this.#kept ??= new NodeRecords({
      task: this.#task,
      around: this.#outerEffect,
      stop: (error) => this.#answers.effects.stop(error),
      hasLeft: () => this.#left,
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

  /** Breaks the attempt, before its node starts, if the task's records cannot be matched exactly. */
  assertCertain(): void {
    const { origins, asked, offer, spare } = this.#task;
    if (!(origins ?? asked ?? offer ?? spare) || !this.#answers.isCounted) return;
    const name = doubtfulName(this.#task);
    if (name !== undefined) throw this.#answers.effects.stop(doubtfulEffect(name));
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
    if (this.broken) throw this.broken;
    return this.suspended;
  }

  /** Notes that the node's function has thrown `error`. */
  threw(error: unknown, isRetried: () => boolean): void {
    if (!this.suspended) this.#isRetried = isRetried;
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

  // Created lazily, because most nodes have neither effects nor waits.
  get #answers(): Answers {
    if (this.#given !== undefined) return this.#given;
    const copy = (value: unknown) => this.#around.copy(value);
    const records = effectRecords(this.#task, copy);
    const waits = earlierWaits(this.#task);
    const effects = new Effects({
      earlier: () => records,
      isCounted: waits.isCounted,
      occupied: waits.occupied,
      readKey: keyReaders.getOrInsertComputed(this.#task, cachingReadKey),
      copy,
      write: (name, value) => this.#around.note({ name, value }),
    });
    return (this.#given = new Answers(this.#task, effects, waits));
  }

  get #waits(): NodeWaits {
    return (this.#nodeWaits ??= new NodeWaits(this, this.#answers, {
      now: () => this.#around.now(),
      copy: (value) => this.#around.copy(value),
      keepAnswer: (record) => void this.#track(this.#around.note(record)),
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
