import { ON_WAIT, type OnWait } from "../base/ambient/on-wait.ts";
import { renewalMs } from "../base/ambient/silence.ts";
import { traceIdOf } from "../base/ambient/tracing.ts";
import type { RunningSpan } from "../base/ambient/work-parts.ts";
import type { MeshError } from "../base/errors.ts";
import { ulidToHex, ulidToTraceparent } from "../base/ulid.ts";
import { asInTask, directEffects } from "../effects/direct-effects.ts";
import type { EffectKey, EffectOptions } from "../effects/effect-key.ts";
import type { Effects } from "../effects/effects.ts";
import type { NewEffect } from "../effects/record.ts";
import type { Envelope } from "../wire/envelope.ts";
import { plainHops, readLineage, type Heritage } from "../wire/lineage.ts";
import type { StoredExecution } from "./stored-execution.ts";

/** Version, trace id, parent span id and flags, in hexadecimal and with dashes (https://www.w3.org/TR/trace-context/). */
const TRACEPARENT_LENGTH = 55;

/** Trace flags: each process decides from the trace id whether to record the trace. */
export const UNDECIDED = "01";

/** Handlers in a chain of fewer hops than this are not timed, because such a chain is never a runaway. */
export const FREE_HOPS = 32;

/** The fields of the handled message or event that a scope needs. */
export type Handled = Pick<Envelope, "id" | "sender" | "trace" | "lineage" | "depth"> &
  Partial<Pick<Envelope, "recipient" | "parents">> & { readonly principal?: string | undefined };

/** Extends a request's deadline on the host's side. */
export interface Renewal {
  /** The latest possible deadline, in monotonic ms, or Infinity. */
  readonly limitMs: number;
  /** Notifies the caller and returns the new deadline. All times are monotonic ms. */
  move(deadlineMs: number, limitMs: number, now: number): number;
}

/** The terms on which a message is handled. */
export interface ScopeTerms {
  /** In monotonic ms, or Infinity. */
  readonly deadlineMs: number;
  readonly onWait: OnWait;
  /** Absent for a subscriber's handler. */
  readonly agent?: string | undefined;
  /** Present if the caller allows the deadline to move. */
  readonly renewal?: Renewal | undefined;
  /** This, `tenant` and `lineage` replace those of the message. */
  readonly id?: string | undefined;
  readonly tenant?: string | undefined;
  readonly lineage?: Heritage | undefined;
  readonly execution?: StoredExecution;
}

/** The scope of one handler: calls made inside inherit its deadline, cancellation and trace. */
export class Scope {
  readonly id: string;
  readonly agent: string | undefined;
  readonly onWait: OnWait;
  /** The hop count, path and budgets that the handled message inherited from its sender, or 0 if it starts a new chain. */
  readonly lineage: Heritage;
  /** Present if the message is stored work. */
  readonly execution: StoredExecution | undefined;
  readonly #message: Handled;
  readonly #terms: ScopeTerms;
  #deadlineMs: number;
  #limitMs: number;
  /** When `renew()` last moved the deadline. */
  #renewedMs = -Infinity;
  #waitedForModel = false;
  #sleptMs = 0;
  #beganMs = 0;
  #ended = false;
  #loopId: string | undefined;
  #traceparent: string | undefined;
  #span: RunningSpan | undefined;
  #canceled: MeshError | undefined;
  #controller: AbortController | undefined;
  #listeners: Set<(reason: MeshError) => void> | undefined;
  /** The effects of a handler that has no records. */
  #effects: Effects | undefined;

  constructor(message: Handled, terms: ScopeTerms) {
    this.id = terms.id ?? message.id;
    this.agent = terms.agent;
    this.onWait = terms.onWait;
    this.lineage = terms.lineage ?? message.lineage ?? 0;
    this.execution = terms.execution;
    this.#message = message;
    this.#terms = terms;
    const endMs = budgetEndMs(this.lineage);
    this.#deadlineMs = Math.min(terms.deadlineMs, endMs);
    this.#limitMs = Math.min(terms.renewal?.limitMs ?? terms.deadlineMs, endMs);
  }

  /** True if the request is stored, as a task is, so that its handler may run again. */
  get durable(): boolean {
    return this.onWait !== ON_WAIT.request;
  }

  get sender(): string {
    return this.#message.sender;
  }

  get principal(): string | undefined {
    return this.#message.principal;
  }

  /** The entity key that the handled command is addressed to. */
  get recipient(): string | undefined {
    return this.#message.recipient;
  }

  /** The number of handlers up the call chain that are waiting for this handler's answer. */
  get depth(): number {
    return this.#message.depth;
  }

  /** The tenant on whose behalf the handled message was sent. */
  get tenant(): string | undefined {
    const { lineage } = this;
    const inherited = typeof lineage === "number" ? undefined : readLineage(lineage).tenant;
    return this.#terms.tenant ?? inherited;
  }

  /** The label by which an event that this handler publishes leads back to a task. */
  get cause(): string | undefined {
    const [caller = ""] = this.#message.parents ?? [];
    const ofCaller = this.agent && /^\w{26}$/.test(caller) ? `${caller} ${this.agent}` : undefined;
    return this.execution?.task?.cause ?? ofCaller;
  }

  /** Called when the handler starts. Records the start time if the chain is long or has limits. */
  begin(): void {
    if ((plainHops(this.lineage) ?? Infinity) >= FREE_HOPS) this.#beganMs = performance.now();
  }

  /** How long the handler has been running, in ms. Always 0 in a short chain, where handlers are not timed. */
  get workedMs(): number {
    return this.#beganMs === 0 ? 0 : performance.now() - this.#beganMs;
  }

  /** True once the handler has ended. Work that it left running is then independent of it. */
  get ended(): boolean {
    return this.#ended;
  }

  end(): void {
    this.#ended = true;
  }

  /** The handler's deadline in monotonic ms, or Infinity. */
  get deadlineMs(): number {
    return this.#deadlineMs;
  }

  /** How far {@link renew} may move the deadline. */
  get limitMs(): number {
    return this.#limitMs;
  }

  get timeLeftMs(): number | undefined {
    const leftMs = this.#deadlineMs - performance.now();
    return leftMs === Infinity ? undefined : Math.max(0, leftMs);
  }

  /** Sets the deadline, in monotonic ms. The request's budget of time still bounds it. */
  moveDeadline(ms: number): void {
    this.#deadlineMs = this.#limitMs = Math.min(ms, budgetEndMs(this.lineage));
  }

  /** Extends the default deadline, because the handler waits for something that makes progress. */
  renew(): void {
    this.#waitedForModel = true;
    this.execution?.noteUnrecorded();
    if (this.#ended || this.#canceled) return;
    const now = (this.#renewedMs = performance.now());
    const { renewal } = this.#terms;
    if (renewal) this.#deadlineMs = renewal.move(this.#deadlineMs, this.#limitMs, now);
  }

  /** True if the handler has recently called {@link renew}. */
  get receiving(): boolean {
    return performance.now() - this.#renewedMs < 5 * renewalMs();
  }

  /** Also true after a wait for another handler that has waited for a model. */
  get waitedForModel(): boolean {
    return this.#waitedForModel;
  }

  /** Notes a deliberate pause, after which the next message may begin a new chain. */
  slept(ms: number): void {
    this.#sleptMs += ms;
  }

  get sleptMs(): number {
    return this.#sleptMs;
  }

  /** The id that the loops share which this handler's tasks may begin. */
  loopId(newId: () => string): string {
    return (this.#loopId ??= `request:${newId()}`);
  }

  get canceled(): MeshError | undefined {
    return this.#canceled;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#canceled) this.#controller.abort(this.#canceled);
    }
    return this.#controller.signal;
  }

  cancel(reason: MeshError): void {
    if (this.#canceled) return;
    this.#canceled = reason;
    this.execution?.canceled();
    this.#controller?.abort(reason);
    for (const listener of this.#listeners ?? []) listener(reason);
    this.#listeners = undefined;
  }

  onCancel(listener: (reason: MeshError) => void): () => void {
    const listeners = (this.#listeners ??= new Set());
    listeners.add(listener);
    return () => listeners.delete(listener);
  }

  /** @param prefix begins the idempotency key, if the effect is not recorded */
  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options: EffectOptions | undefined,
    prefix: () => string,
  ): Promise<T> {
    if (this.execution) return this.execution.effect(key, run, options);
    const carryOut = (one: NewEffect) => one.run(`${prefix()}:${one.id}`).then(asInTask);
    return (this.#effects ??= directEffects()).effect(key, run, carryOut, options);
  }

  /** The idempotency keys of the running effect and of the effects around it. */
  get effectKeys(): string[] {
    return (this.execution ?? this.#effects)?.runningKeys ?? [];
  }

  /** The error with which the handler has broken the rule of keys. The execution fails with it even if the handler catches it. */
  get broken(): MeshError | undefined {
    return (this.execution ?? this.#effects)?.broken;
  }

  /** The handler's span, if its trace is recorded. */
  get span(): RunningSpan | undefined {
    return this.#span;
  }

  enter(span: RunningSpan): void {
    this.#span = span;
  }

  /** The traceparent that the handled message came with. */
  get inherited(): string | undefined {
    return this.#message.trace;
  }

  get traceId(): string {
    const trace = this.#within;
    return trace === undefined ? ulidToHex(this.#message.id) : traceIdOf(trace);
  }

  /** The traceparent for messages this handler sends: same trace, this message as the parent span. */
  get traceparent(): string {
    return (this.#traceparent ??= this.#passedOn());
  }

  /** A traceparent in the handler's trace, or undefined if the handled message is the trace's root. */
  get #within(): string | undefined {
    const trace = this.#span?.traceparent ?? this.inherited;
    return trace !== undefined && trace.length >= TRACEPARENT_LENGTH ? trace : undefined;
  }

  /** A process that records no spans passes on a traceparent unchanged if its sampling is already decided. */
  #passedOn(): string {
    const { trace, id } = this.#message;
    if (trace?.length !== TRACEPARENT_LENGTH) return ulidToTraceparent(id, this.#within);
    return trace.endsWith(UNDECIDED) ? ulidToTraceparent(id, trace) : trace;
  }
}

/** When the request's time budget ends, in monotonic ms. */
function budgetEndMs(lineage: Heritage): number {
  const untilUs = typeof lineage === "object" ? readLineage(lineage).limits?.until : undefined;
  return untilUs === undefined ? Infinity : performance.now() + untilUs / 1_000 - Date.now();
}
