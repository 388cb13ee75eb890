import {
  AwaitedResults,
  ON_WAIT,
  asInTask,
  directEffects,
  readLineage,
  renewalMs,
  traceIdOf,
  ulidToHex,
  ulidToTraceparent,
  type Agent,
  type Capability,
  type Envelope,
  type Heritage,
  type MeshError,
  type NewEffect,
  type EffectKey,
  type EffectOptions,
  type EffectRecord,
  type Effects,
  type ResultRecords,
  type RunningAttempt,
  plainHops,
  type Handler,
  type OnWait,
  type RunningSpan,
} from "@plexus/core";
import { nowMs, nowUs } from "../../base/clock.ts";
import type { Context, TaskContext } from "../../base/context.ts";
import type { Logger } from "../../base/log.ts";
import { UNDECIDED } from "../../base/traceparent.ts";
import type { Once, Send } from "../sends/follow-up.ts";
import type { KeptSends, Sender } from "../sends/kept-sends.ts";
import type { ScopeEffects } from "../sends/work-effects.ts";
import type { TaskLedger } from "../sends/task-ledger.ts";
import type { StatedAttempts } from "../sends/stated-attempts.ts";

/** Version, trace id, parent span id and flags, in hexadecimal and with dashes (https://www.w3.org/TR/trace-context/). */
const TRACEPARENT_LENGTH = 55;

/** The fields of the handled message or event that a scope needs. */
export type Handled = Pick<Envelope, "id" | "sender" | "trace" | "lineage" | "depth"> &
  Partial<Pick<Envelope, "recipient" | "parents">> &
  Pick<Context, "principal">;

/** Handlers in a chain of fewer hops than this are not timed, because such a chain is never a runaway. */
export const FREE_HOPS = 32;

/** Extends a request's deadline on the host's side. */
export interface Renewal {
  /** The latest possible deadline, in monotonic ms, or Infinity. */
  readonly limitMs: number;
  /** Notifies the caller and returns the new deadline. All times are monotonic ms. */
  move(deadlineMs: number, limitMs: number, now: number): number;
}

/** The scope of one handler: calls made inside inherit its deadline, cancellation and trace. */
export class Scope implements Handler, Omit<TaskContext, "emit" | "sleep"> {
  readonly id: string;
  /** The handler's deadline in monotonic ms, or Infinity. */
  deadlineMs: number;
  /** How far {@link renew} may move the deadline. */
  limitMs: number;
  /** When `renew()` was last called. */
  #renewedMs = -Infinity;
  #renewal: Renewal | undefined;
  readonly #envelope: Handled;
  readonly #log: Logger;
  #traceparent: string | undefined;
  /** The handler's span, if its trace is recorded. */
  span: RunningSpan | undefined;
  /** True once the handler has ended. Work that it left running is then independent of it. */
  ended = false;
  onWait: OnWait = ON_WAIT.request;
  /** The agent that the handler belongs to. Undefined for a subscriber's handler. */
  agent: string | undefined;
  /** Set in a capability's handler: the capability, and the `Mesh` that hosts it. */
  declare hosted?: Readonly<{ contract: Agent; capability: Capability; mesh: object }>;
  declare waitedForModel?: true; // also set by a wait for another handler that waits for a model
  declare sleptMs?: number; // time spent in Plexus's `sleep`, or in that of a node
  declare loopId?: string; // shared by the loops that this handler's tasks may begin
  declare absence?: MeshError; // set by a command that had found no host when time ran out
  /** Set in a repeated execution: the id under which its calls are counted. */
  declare repeat?: string;
  /** Set once the handler has read its attempt, as for a fallback in the last one. */
  declare attemptReadAs?: string;
  /** Set in the task of a listener, whose events, tasks and commands take effect once. */
  declare once?: Once | undefined;
  /** A listener logs what it sends through this, and a replay answers from that log. */
  logged?<T>(send: Send, start: () => Promise<T>): Promise<T>;
  /** Set in the handler of a task, a stored event or a stored command. */
  declare runningAttempt?: RunningAttempt | undefined;
  /** Set in a task with a `timeout`. Pauses it until the result is disposed. */
  declare pauseTimeout?: () => Disposable;
  /** Set if the handler records its effects although it executes no task. */
  declare recorded?: ScopeEffects;
  /** Set once the handler has looked for a task's result. */
  declare awaitedResults?: AwaitedResults;
  /** True once `runHandler` has the handler's outcome. */
  declare hasOutcome?: true;
  /** Set in a task. Notes a send without an id, so that the handler stays on its host. */
  noteUnsafeSend?(): void;
  /** Set in a task. Returns a promise after a stall, which rejects if another host has the task. */
  checkStall?(): Promise<void> | undefined;
  /** Set once the handler has sent something without an id. */
  declare sends?: KeptSends;
  /** Set in a task. Counts a call or a command as under way, until the returned function is called. */
  beginSend?(): () => void;
  /** Set in a task. True for a time in the life of an expired task that had the same key. */
  isOfEarlierTask?(at: number): boolean;
  /** Set in a task. */
  declare ledger?: TaskLedger;
  /** Set in the task of a group: the traceparents of its events whose traces are recorded. */
  declare links?: readonly string[];
  #canceled: MeshError | undefined;
  #controller: AbortController | undefined;
  #listeners: Set<(reason: MeshError) => void> | undefined;
  /** The effects of this execution, unless `recorded` has them. */
  protected keyed: Effects | undefined;
  #beganMs = 0;

  constructor(envelope: Handled, deadlineMs: number, log: Logger) {
    this.id = envelope.id;
    this.deadlineMs = Math.min(deadlineMs, budgetEndMs(envelope));
    this.limitMs = this.deadlineMs;
    this.#envelope = envelope;
    this.#log = log;
  }

  /** Makes the deadline extendable, if the caller allows that. */
  renewable(renewal: Renewal | undefined): void {
    if (renewal === undefined) return;
    this.#renewal = renewal;
    this.limitMs = Math.min(renewal.limitMs, budgetEndMs(this.#envelope));
  }

  /** True if the handler has recently extended its deadline with {@link renew}, because it waits for something that is making progress. */
  get receiving(): boolean {
    return nowMs() - this.#renewedMs < 5 * renewalMs();
  }

  /** Extends the deadline, because the handler waits for something that makes progress. */
  renew(): void {
    this.waitedForModel = true;
    if (this.ended || this.#canceled) return;
    const now = (this.#renewedMs = nowMs());
    if (this.#renewal) this.deadlineMs = this.#renewal.move(this.deadlineMs, this.limitMs, now);
  }

  /** Frees the code that a finished handler has left running. Its request's budget of time stays. */
  end(): void {
    if (this.#canceled) return; // the handler may still run
    this.ended = true;
    this.deadlineMs = this.limitMs = budgetEndMs(this.#envelope);
  }

  slept(ms: number): void {
    this.sleptMs = (this.sleptMs ?? 0) + ms;
  }

  get durable(): boolean {
    return this.onWait !== ON_WAIT.request;
  }

  get sender(): string {
    return this.#envelope.sender;
  }

  get principal(): string | undefined {
    return this.#envelope.principal;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#canceled) this.#controller.abort(this.#canceled);
    }
    return this.#controller.signal;
  }

  get timeLeftMs(): number | undefined {
    return this.deadlineMs === Infinity ? undefined : Math.max(0, this.deadlineMs - nowMs());
  }

  /** The traceparent that the handled message came with. */
  get inherited(): string | undefined {
    return this.#envelope.trace;
  }

  get traceId(): string {
    const trace = this.#within;
    return trace === undefined ? ulidToHex(this.#envelope.id) : traceIdOf(trace);
  }

  /** A traceparent in the handler's trace, or undefined if the handled message is the trace's root. */
  get #within(): string | undefined {
    const trace = this.span?.traceparent ?? this.inherited;
    return trace !== undefined && trace.length >= TRACEPARENT_LENGTH ? trace : undefined;
  }

  get log(): Logger {
    return this.#log.child({ id: this.id, trace: this.traceId });
  }

  get attempt(): number {
    this.attemptReadAs = "context.attempt";
    return this.attemptNumber;
  }

  /** Notes a model call, or a task or question without a key, which another execution would repeat. */
  noteUnrecorded(): void {
    // Only a task is handed to another host before its drain has timed out.
  }

  /** The attempt, for Plexus's own use. */
  get attemptNumber(): number {
    return 1;
  }

  progress(_fraction: number, _note?: string): void {
    // A direct call has no followers to report progress to.
  }

  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    if (this.recorded) return this.recorded.effect(key, run, options);
    this.keyed ??= directEffects();
    const carryOut = (one: NewEffect) => one.run(`${this.workId}:${one.id}`).then(asInTask);
    return this.keyed.effect(key, run, carryOut, options);
  }

  /** Keeps the results that the handler awaits, while it runs and if its work has records. */
  awaited(): AwaitedResults | undefined {
    const records = this.hasOutcome ? undefined : this.resultRecords;
    return records && (this.awaitedResults ??= new AwaitedResults(records));
  }

  /** True while the handler's work may run again, and so has to know what it has sent. */
  get recordsSends(): boolean {
    const isTask = this.ledger !== undefined;
    if (!isTask && this.recorded === undefined) return false;
    return !this.hasOutcome || this.#canceled !== undefined || this.sends?.isEnding === true;
  }

  asSender(): Sender {
    return this.recorded!.asSender();
  }

  /** The records of earlier executions, if they were read before the handler. */
  get loadedRecords(): readonly EffectRecord[] | undefined {
    return this.recorded?.loaded;
  }

  get resultRecords(): ResultRecords | undefined {
    return this.recorded;
  }

  /** The idempotency key of the running effect, in the handler of a durable capability. */
  get effectKey(): string | undefined {
    return undefined;
  }

  /** The keys of the running effect and of the effects around it. */
  get effectKeys(): string[] {
    return (this.recorded ?? this.keyed)?.runningKeys ?? [];
  }

  /** Begins the idempotency keys of effects that are not recorded. */
  protected get workId(): string {
    return this.id;
  }

  /** The error with which the handler has broken the rule of keys. The execution fails with it even if the handler catches it. */
  get broken(): MeshError | undefined {
    return (this.recorded ?? this.keyed)?.broken;
  }

  /** Called when the handler has returned. Returns a promise if its outcome has to wait. */
  returned(): Promise<unknown> | undefined {
    return undefined;
  }

  /** Called when the handler has thrown. */
  threw(): void {
    this.recorded?.threw();
  }

  /** Returns the function that sends an event or append with this id, if the handler's task has to record it or keep its order. */
  followUps(_id: string | undefined): Once | undefined {
    return undefined;
  }

  /** Present in a task that would wait out outages, did it not state `attempts`. */
  declare statedAttempts?: StatedAttempts;

  /** True if this is a task's handler and it is still executing the task. */
  get executesTask(): boolean {
    return false;
  }

  /** Links a run or child to the handler's task, so that both are canceled together. Resolves once stored, and never rejects. */
  addCancelLink(_link: `${"run" | "child" | "question"}-${string}`): Promise<void> {
    return Promise.resolve();
  }

  /** Names the concurrency limits in which the handler's task, or a task that waits for it, holds a slot. For deadlock detection. */
  heldLimits(): string[] {
    return [];
  }

  /** Awaits the outcome of a task or run. A task's handler releases its slot during the wait. */
  waiting<T>(outcome: Promise<T>, _task?: string): Promise<T> {
    return outcome;
  }

  /** Like {@link waiting}, for a person's answer. */
  waitingForPerson<T>(answer: Promise<T>, _isQuestion: boolean): Promise<T> {
    return answer;
  }

  /** The traceparent for messages this handler sends: same trace, this message as the parent span. */
  get traceparent(): string {
    return (this.#traceparent ??= this.#passedOn());
  }

  /** A process that records no spans passes on a traceparent unchanged if its sampling is already decided. */
  #passedOn(): string {
    const { trace, id } = this.#envelope;
    if (trace?.length !== TRACEPARENT_LENGTH) return ulidToTraceparent(id, this.#within);
    return trace.endsWith(UNDECIDED) ? ulidToTraceparent(id, trace) : trace;
  }

  /** The hop count, path and budgets that the handled message inherited from its sender, or 0 if it starts a new chain. */
  get lineage(): Heritage {
    return this.#envelope.lineage ?? 0;
  }

  /** The label by which an event that this handler publishes leads back to a task. */
  get cause(): string | undefined {
    const [caller = ""] = this.#envelope.parents ?? [];
    return this.agent && /^\w{26}$/.test(caller) ? `${caller} ${this.agent}` : undefined;
  }

  /** The entity key that the handled command is addressed to. */
  get recipient(): string | undefined {
    return this.#envelope.recipient;
  }

  /** The id of the person whom the handled task is about, escaped. */
  get about(): string | undefined {
    return undefined;
  }

  /** The tenant on whose behalf the handled message was sent. */
  get tenant(): string | undefined {
    const { lineage } = this;
    return typeof lineage === "number" ? undefined : readLineage(lineage).tenant;
  }

  /** The number of handlers up the call chain that are waiting for this handler's answer. */
  get depth(): number {
    return this.#envelope.depth;
  }

  /** Called when the handler starts. Records the start time if the chain is long or has limits. */
  begin(atMs?: number): void {
    if ((plainHops(this.lineage) ?? Infinity) >= FREE_HOPS) this.#beganMs = atMs ?? nowMs();
  }

  /** How long the handler has been running, in ms. Always 0 in a short chain, where handlers are not timed. */
  get workedMs(): number {
    return this.#beganMs === 0 ? 0 : nowMs() - this.#beganMs;
  }

  get canceled(): MeshError | undefined {
    return this.#canceled;
  }

  cancel(reason: MeshError): void {
    if (this.#canceled) return;
    this.#canceled = reason;
    if (!this.hasOutcome) void this.awaitedResults?.interrupted();
    if (!this.hasOutcome) void this.sends?.interrupted();
    this.#controller?.abort(reason);
    for (const listener of this.#listeners ?? []) listener(reason);
    this.#listeners = undefined;
  }

  onCancel(listener: (reason: MeshError) => void): () => void {
    const listeners = (this.#listeners ??= new Set());
    listeners.add(listener);
    return () => listeners.delete(listener);
  }
}

/** When the request's time budget ends, in monotonic ms. */
function budgetEndMs({ lineage }: Handled): number {
  if (typeof lineage !== "object") return Infinity;
  const until = readLineage(lineage).limits?.until;
  return until === undefined ? Infinity : nowMs() + (until - nowUs()) / 1_000;
}
