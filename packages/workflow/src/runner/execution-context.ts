import {
  afterMicrotasks,
  callerPosition,
  fingerprint,
  paced,
  toMeshError,
  toMs,
  type Duration,
  type EffectOrigin,
  type EffectReplay,
  type MeshError,
  type NewEffect,
  type EffectOptions,
} from "@plexus/core";
import type { z } from "zod";
import type { NodeContext, NodeLog, QuestionOptions } from "../model/context.ts";
import type { Offer, Task, Wait } from "../model/run.ts";
import { Answers, type Taken, type Waiting } from "./answers.ts";
import type { GraphLog } from "./graph-log.ts";
import { Races } from "./races.ts";
import { replayOf } from "./task-replay.ts";
import type { Takeover } from "../threads/takeover.ts";
import { Suspension, Suspensions } from "./suspension.ts";
import { takeAnswer, takes, type Take } from "./wait-answer.ts";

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
  readonly #id: string;
  readonly #task: Task;
  readonly #around: ExecutionServices;
  #given: Answers | undefined;
  #suspension: Suspensions | undefined;
  readonly #effects = new Set<Promise<unknown>>();
  readonly races = new Races(() => this.#given?.replay.calls.waker);
  #controller: AbortController | undefined;
  #aborted: MeshError | undefined;
  /** If set, new effects throw this error, while running effects continue. */
  #retired: MeshError | undefined;
  #left = false;
  #refusals = 0;
  /** The number of effects that have started and are not recorded yet. */
  #begun = 0;
  /** The number of effects that are about to start, or have started and are not recorded yet. */
  #due = 0;
  #hasRecorded = false;

  constructor(node: string, id: string, task: Task, around: ExecutionServices) {
    this.node = node;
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
    this.#controller?.abort(reason);
  }

  interrupt<Answer = unknown>(
    question: unknown,
    schema?: z.ZodType<Answer>,
    options: QuestionOptions = {},
  ): Answer | undefined {
    const { name, timeout } = options;
    const waiting = this.#answers.findQuestion(question, options);
    const waitFor = (problem?: string): Wait => ({
      kind: "interrupt",
      op: 0,
      ...(name !== undefined && { name: waiting.offer?.asked?.name ?? this.#replay.newId(name) }),
      value: question,
      ...(problem !== undefined && { problem }),
      ...takes(schema),
      ...this.#until(waiting.offer, timeout),
    });
    return this.#await(waiting, waitFor, takeAnswer(schema));
  }

  sleep(duration: Duration): void {
    const until = this.#around.now() + toMs(duration);
    // oxlint-disable-next-line typescript/unbound-method -- it only names a stack frame
    const marks = () => [toMs(duration), callerPosition(this.sleep)];
    this.#await(
      this.#answers.find("sleep", { marks }),
      () => ({ kind: "time", op: 0, until }),
      () => ({ answer: null }),
    );
  }

  waitFor<Value = unknown>(
    name: string,
    options: { readonly when?: (value: Value) => boolean; readonly timeout?: Duration } = {},
  ): Value | undefined {
    const { when = () => true, timeout } = options;
    const fits = (come: unknown): boolean =>
      !("value" in (come as object)) || when((come as { value: Value }).value);
    const waiting = this.#answers.find(`event ${name}`, { fits });
    const taken = this.#await<{ value?: Value }>(
      waiting,
      () => ({ kind: "event", op: 0, name, ...this.#until(waiting.offer, timeout) }),
      (offer) => {
        if (!fits(offer)) return { refused: undefined };
        return { answer: "value" in offer ? { value: offer.value as Value } : {} };
      },
    );
    return taken.value;
  }

  until(
    condition: () => boolean | Promise<boolean>,
    options: { readonly every?: Duration; readonly timeout: Duration },
  ): Promise<boolean>;
  until(
    condition: () => boolean | Promise<boolean>,
    options?: { readonly every?: Duration; readonly timeout?: undefined },
  ): Promise<void>;
  async until(
    condition: () => boolean | Promise<boolean>,
    options: { readonly every?: Duration; readonly timeout?: Duration | undefined } = {},
  ): Promise<boolean | void> {
    const held = await this.#holds(condition, options);
    if (options.timeout !== undefined) return held;
  }

  async #holds(
    condition: () => boolean | Promise<boolean>,
    options: { readonly every?: Duration; readonly timeout?: Duration | undefined },
  ): Promise<boolean> {
    const { every = "1s", timeout } = options;
    this.#replay.calls.polls = true;
    const waiting = this.#answers.find("until", { marks: () => [fingerprint(String(condition))] });
    const { offer } = waiting;
    if (waiting.known !== undefined) return !waiting.known.late;
    const known = offer !== undefined && "deadline" in offer ? offer.deadline : undefined;
    const deadline =
      timeout === undefined ? Infinity : (known ?? this.#around.now() + toMs(timeout));
    if (!this.suspended) {
      const holds = await condition();
      if (holds || this.#around.now() >= deadline) {
        this.#answers.take(waiting, { answer: null, late: !holds });
        return holds;
      }
    }
    const until = Math.min(this.#around.now() + toMs(every), deadline);
    return this.#suspend(waiting, () => ({
      kind: "time",
      op: 0,
      until,
      ...(deadline < Infinity && { deadline }),
    }));
  }

  async effect<Value>(
    name: string,
    run: (key: string) => Value | Promise<Value>,
    options?: EffectOptions,
  ): Promise<Value> {
    if (this.#aborted !== undefined) throw this.#aborted;
    if (this.#left)
      return paced(new Suspension(`the attempt of node ${this.node} has ended`), ++this.#refusals);
    const earlier = this.#suspension;
    if (earlier) this.#replay.calls.parallel = true;
    // V8's async stack trace ends at a promise with two handlers, so the attempt tracks a promise of its own.
    const ended = Promise.withResolvers<void>();
    void this.#track(ended.promise);
    // Tracking ends the traces of nested calls here, so that their recorded places do not depend on the branch of this effect.
    const carryOut = (one: NewEffect) => this.#track(this.#carryOut(one, earlier));
    try {
      return await this.#replay.effect(name, run, carryOut, options);
    } catch (error) {
      if (!(error instanceof Suspension)) throw error;
      return paced(error, ++this.#refusals); // not awaited, so that the attempt can end during the pause
    } finally {
      ended.resolve();
    }
  }

  async #carryOut(effect: NewEffect, earlier: Suspensions | undefined): Promise<unknown> {
    if (earlier && !(await earlier.allows(effect.call))) {
      effect.postpone();
      throw new Suspension(`node ${this.node} waits`);
    }
    if (this.#hasRecorded && this.#due === 0) this.#around.betweenEffects();
    this.#due++;
    try {
      this.#assertActive();
      // Wait for storage first. Otherwise the effect could act on an approval that a crash then loses.
      await Promise.all([effect.prepare(), this.#around.stored()]);
      this.#assertActive();
      const key = `${this.execution}:${effect.id}`;
      this.#begun++;
      try {
        const value = await this.#run(effect.id, key, () => effect.run(key));
        return await this.#record(key, { name: effect.id, value, origin: effect.finished() });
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

  /** Whether the attempt is in the middle of an effect. */
  get inEffect(): boolean {
    return this.#begun > 0;
  }

  /** Prevents the attempt from starting new effects. Resolves once its running effects have ended. */
  retire(reason: MeshError): Promise<void> {
    this.#retired = reason;
    return this.effectsEnded();
  }

  /** Resolves when the effects that this attempt has begun have been recorded, or have failed. */
  async effectsEnded(): Promise<void> {
    while (this.#effects.size > 0) {
      await Promise.allSettled(this.#effects);
      await new Promise<void>(afterMicrotasks); // a branch may start its next effect
    }
  }

  /** The error that prevents a replay of this attempt. The attempt fails with it even if the node has caught it. */
  get broken(): MeshError | undefined {
    return this.#given?.replay.broken;
  }

  /** Whether a wait has thrown to suspend the node. */
  get suspended(): boolean {
    return this.#suspension !== undefined;
  }

  /** Whether the node is suspended even though its function has returned. Throws {@link broken}. */
  waits(): boolean {
    if (this.suspended) this.leave();
    else this.#given?.replay.returned();
    if (this.broken) throw this.broken;
    return this.suspended;
  }

  /** Notes that the node's function has thrown `error`. */
  threw(error: unknown, isRetried: () => boolean): void {
    if (this.#given) {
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
      if (!this.#answers.areOfEarlierRelease) this.races.assertNone(this.node);
      const wait = this.#answers.complete(first.waiting, first.wait, this.node);
      return { wait, ...this.#answers.taken };
    } catch (error) {
      this.#replay.broken = toMeshError(error);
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
    return this.#answers.replay;
  }

  // Created lazily, because most nodes have neither effects nor waits.
  get #answers(): Answers {
    if (this.#given) return this.#given;
    const replay = replayOf(this.#task, this.#around, this, () => this.#assertActive());
    return (this.#given = new Answers(this.#task, replay));
  }

  /** Returns the deadline of a wait. A wait that resumes after rejecting an answer or event keeps its original deadline. */
  #until(offer: Offer | undefined, timeout: Duration | undefined): { readonly until?: number } {
    if (offer !== undefined && "until" in offer) return { until: offer.until };
    return timeout === undefined ? {} : { until: this.#around.now() + toMs(timeout) };
  }

  /** Returns a wait's answer from an earlier attempt, or the value that just arrived if `take` accepts it. Otherwise suspends the node. */
  #await<Answer>(
    waiting: Waiting,
    waitFor: (problem?: string) => Wait,
    take: Take<Answer>,
  ): Answer {
    const { known, offer } = waiting;
    if (known) return (known.late ? undefined : this.#around.copy(known.answer)) as Answer;
    if (offer === undefined) return this.#suspend(waiting, waitFor);
    const taken = take(offer);
    if ("refused" in taken) return this.#suspend(waiting, () => waitFor(taken.refused));
    if (offer.asked === undefined) {
      const late = taken.answer === undefined && "timedOut" in offer;
      this.#answers.take(waiting, { answer: this.#around.copy(taken.answer), late });
      return this.#around.copy(taken.answer) as Answer;
    }
    this.#answers.take(waiting);
    const { name } = offer.asked;
    // Store the answer to a named question as an effect now, so that it is recorded before this attempt ends.
    if (this.#task.effects[name] !== offer)
      void this.#track(this.#around.note({ name, value: offer }));
    return taken.answer;
  }

  #track<T>(effect: Promise<T>): Promise<T> {
    this.#effects.add(effect);
    const forget = (): boolean => this.#effects.delete(effect);
    effect.then(forget, forget);
    return effect;
  }

  #suspend(waiting: Waiting, waitFor: () => Wait): never {
    this.#suspension ??= new Suspensions(this.node, { waiting, wait: waitFor() });
    this.races.waits(waiting.what);
    throw this.#suspension.add(waiting.call);
  }
}
