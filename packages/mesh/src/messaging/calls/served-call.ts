import {
  KINDS,
  MeshError,
  TAKES_PARTS,
  isMeshError,
  overloaded,
  toMeshError,
  isThenable,
  Scope,
  ON_WAIT,
  type Envelope,
  type Room,
} from "@plexus/core";
import type { WaitingCall } from "./caller-queue.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import { runInScope, type Context } from "../../runtime/handler-context.ts";
import { controlFields } from "../../runtime/control/control-message.ts";
import { parseInput } from "../../base/dropped-fields.ts";
import type { Tally } from "../../base/metrics/tally.ts";
import type { RequestMetrics } from "../../base/metrics/metrics.ts";
import { roomForRequest } from "../../runtime/parts/room.ts";
import { pullRequest } from "../../runtime/parts/incoming-transfers.ts";
import { renewalOf } from "../../runtime/chains/renewal.ts";
import type { CallOwner } from "./call-owner.ts";
import { chunkSink } from "./chunk-sink.ts";
import { publishAfterCall } from "./handler-success.ts";
import { seqOfFailure } from "./refusal.ts";
import { STREAM_HEARTBEAT_MS, StreamWriter } from "./stream-writer.ts";
import { CapabilityContext, DurableContext, type Hosted } from "./capability-context.ts";

/** A handler with its types erased: schemas check what goes in and comes out. */
export type AnyHandler = (input: unknown, context: Context) => unknown;

/** A hosted capability with its handler and metrics. */
export interface Served extends Hosted {
  readonly name: string;
  readonly handler: AnyHandler;
  readonly metrics: RequestMetrics;
  readonly tally: Tally;
  /** The time limit for calls that carry no deadline. */
  readonly timeoutMs: number;
}

const bypassed = new WeakSet<Served>();

/** Warns, once for each capability, that a call is not subject to the capability's `flow`. */
function warnOfBypass({ runtime, contract }: CallOwner, served: Served): void {
  const {
    name,
    capability: { durable },
  } = served;
  if (typeof durable !== "object" || durable.flow === undefined || bypassed.has(served)) return;
  bypassed.add(served);
  const text = `${contract.name}.${name} was called directly, so its flow does not apply: flow limits only tasks. Use mesh.submit().`;
  runtime.log.warn({ agent: contract.name, capability: name }, text);
}

/** One request being served. */
export class ServedCall implements WaitingCall {
  readonly id: string;
  readonly reply: string | undefined;
  readonly name: string;
  /** The deadline that the caller asked for, in monotonic ms. */
  readonly #askedMs: number;
  readonly arrivedMs: number;
  readonly #host: CallOwner;
  readonly #served: Served;
  /** The request's envelope. For a large request, this is only the announcement until the input has been pulled. */
  #envelope: Envelope;
  #scope: Scope | undefined;
  #writer: StreamWriter | undefined;
  #state: "waiting" | "running" | "done" = "waiting";
  #refusal: MeshError | undefined;
  #room: Room | undefined;
  #waited = false;
  #late = false;
  #runsAfterCancel = false;
  #waitingBeat: NodeJS.Timeout | undefined;

  constructor(
    host: CallOwner,
    served: Served,
    envelope: Envelope,
    reply: string | undefined,
    now: number,
  ) {
    this.arrivedMs = now;
    this.#host = host;
    this.#served = served;
    this.#envelope = envelope;
    this.id = envelope.id;
    this.reply = reply;
    this.name = served.name;
    const { deadline } = envelope;
    this.#askedMs =
      this.arrivedMs +
      (deadline === undefined ? served.timeoutMs : (deadline - envelope.sentAt) / 1_000);
  }

  /** The current deadline in monotonic ms. It is extended while the handler waits for a model. */
  get deadlineMs(): number {
    return Math.max(this.#askedMs, this.#scope?.deadlineMs ?? 0);
  }

  /** True while the handler is waiting for something that is still making progress. */
  get receiving(): boolean {
    return this.#scope?.receiving === true;
  }

  /** Subject of the caller's inbox for a liveness probe, if the caller is a mesh client. */
  get callerInbox(): string | undefined {
    const { reply } = this;
    const end = reply?.lastIndexOf(".") ?? -1; // `<prefix>.<client>.<n>`, whatever prefix the caller has
    const isInbox = end > 0 && reply!.endsWith(`.${this.#envelope.sender}`, end);
    return isInbox ? `${reply!.slice(0, end)}.probe` : undefined;
  }

  get sender(): string {
    return this.#envelope.sender;
  }

  get tally(): Tally {
    return this.#served.tally;
  }

  get takesParts(): boolean {
    return this.#envelope.load >= TAKES_PARTS;
  }

  /** True until the input of a large request has arrived. */
  get awaitsParts(): boolean {
    return this.#envelope.kind === KINDS.large;
  }

  /** True until the call gets a slot. */
  get waiting(): boolean {
    return this.#state === "waiting";
  }

  /** Keeps a queued call visible to its caller's control messages, and sends heartbeats if it is a stream. */
  wait(): void {
    this.#waited = true;
    this.#track();
    if (!this.#served.capability.stream || this.#envelope.seq === 0) return;
    this.#waitingBeat = setInterval(() => this.#heartbeat(), STREAM_HEARTBEAT_MS);
  }

  start(): void {
    if (this.#waited) clearInterval(this.#waitingBeat);
    if (this.#state === "done") {
      this.#host.gate.release(); // the call was already answered while it was queued
      return;
    }
    this.#state = "running";
    if (this.#served.capability.durable) warnOfBypass(this.#host, this.#served);
    try {
      this.#refusal ??= this.#host.runtime.halts.stopCascade(this.#envelope);
      if (this.#refusal) throw this.#refusal;
      if (this.awaitsParts) this.#pull().catch((error: unknown) => this.#fail(error));
      else this.#run();
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Pulls a large input only once the call has a slot, so that queued large calls use no memory here. */
  async #pull(): Promise<void> {
    this.wait();
    const wanted = (): boolean => this.#refusal === undefined;
    const { runtime, contract } = this.#host;
    this.#room = roomForRequest(contract.name, this.#envelope);
    const whole = await pullRequest(
      runtime,
      this.#envelope,
      this.reply,
      this.#room,
      wanted,
    ).finally(() => clearInterval(this.#waitingBeat));
    if (this.#refusal) throw this.#refusal;
    if (!whole) throw overloaded(`${this.name}: its input has stopped arriving; it has not run.`);
    this.#envelope = whole;
    this.#run();
  }

  /** Records, once, that the handler has taken too long. */
  late(): void {
    if (this.#late || this.#state !== "running" || this.awaitsParts) return;
    this.#late = true;
    const error = new MeshError("TIMEOUT", `${this.name} did not answer in time.`);
    this.#host.faults.note(this.name, error, this.arrivedMs);
  }

  cancel(reason: MeshError): void {
    if (reason.code === "DEADLINE_EXCEEDED") this.late();
    if (!this.#runsAfterCancel && this.#state === "running") {
      this.#runsAfterCancel = true;
      this.#host.canceledHandlers.add();
    }
    this.#refusal ??= reason;
    this.#scope?.cancel(reason);
    this.#writer?.stop(reason);
    this.#host.runtime.offers.end(this.id);
    if (this.awaitsParts) this.#host.runtime.transfers.advance();
  }

  /** Answers with `reason` now, even if the handler is still running. */
  abandon(reason: MeshError): void {
    if (this.waiting) {
      clearInterval(this.#waitingBeat);
      this.#answerError(reason);
      return;
    }
    this.cancel(reason);
    this.#fail(reason);
  }

  displaced(): void {
    const text =
      "The queue is full, and its caller has the most calls in it: this one has not run.";
    this.abandon(overloaded(text));
  }

  grant(credit: number): void {
    this.#writer?.grant(credit);
  }

  #run(): void {
    const { capability, handler } = this.#served;
    const { runtime } = this.#host;
    if (this.deadlineMs <= (this.#waited ? nowMs() : this.arrivedMs)) {
      throw new MeshError("DEADLINE_EXCEEDED", `${this.name}: the deadline passed in the queue.`);
    }
    const { value: given, contentType } = this.#envelope;
    const { name: owner } = this.#host.contract;
    const parsing = { owner, name: this.name, schema: capability.input, given };
    const input = parseInput(runtime.log, parsing, contentType);
    const scope = (this.#scope = new Scope(this.#envelope, {
      deadlineMs: this.deadlineMs,
      onWait: ON_WAIT.request,
      agent: owner,
      renewal: renewalOf(runtime, this, this.#envelope, this.arrivedMs, this.#askedMs),
    }));
    const context = capability.durable
      ? new DurableContext(scope, runtime, this.#served, Infinity)
      : new CapabilityContext(scope, runtime.log, this.#served);
    if (capability.stream) return this.#stream(context, handler, input);
    const result = runInScope(scope, this.#traced(scope, handler), input, context);
    if (!isThenable(result)) return this.#returned(context, result);
    this.#track();
    result.then(
      (value) => this.#returned(context, value),
      (error: unknown) => this.#fail(error),
    );
  }

  #returned(context: CapabilityContext, value: unknown): void {
    const events = context instanceof DurableContext ? context.takeEmitted() : undefined;
    if (events === undefined || this.#state === "done") return this.#succeed(value);
    this.#track();
    publishAfterCall(this.#host.runtime, context.scope, this.#served, value, events).then(
      () => this.#succeed(value),
      (error: unknown) => this.#fail(error),
    );
  }

  #stream(context: CapabilityContext, handler: AnyHandler, input: unknown): void {
    const { scope } = context;
    const unary = this.#envelope.seq === 0;
    const sink = chunkSink(this.#host, this, this.#served.capability, unary, () =>
      this.#heartbeat(),
    );
    const writer = new StreamWriter(sink, unary ? Infinity : this.#envelope.seq);
    this.#writer = writer;
    // If a busy host read the request late, send a heartbeat now, because the reader has already been waiting.
    if (!unary && nowUs() - this.#envelope.sentAt > STREAM_HEARTBEAT_MS * 1_000) this.#heartbeat();
    this.#track();
    const generator = runInScope(scope, handler, input, context) as AsyncIterator<unknown, unknown>;
    // The generator's body runs when it is pulled, so the pulling has to happen inside the scope as well.
    const pump = this.#traced(scope, (_input: unknown) => writer.pump(generator));
    runInScope(scope, pump, input).then(
      (value) => this.#succeed(value, writer.count),
      (error: unknown) => this.#fail(error),
    );
  }

  #traced<A extends unknown[], R>(scope: Scope, run: (...args: A) => R): (...args: A) => R {
    const { spans } = this.#host.runtime;
    if (spans === undefined) return run;
    return spans.around(
      run,
      scope,
      "call",
      this.#host.contract,
      this.name,
      this.#served.metrics.duration,
    );
  }

  #heartbeat(): void {
    if (this.reply === undefined) return;
    const { runtime } = this.#host;
    runtime.outbox.add(this.reply, controlFields(runtime, "heartbeat", this.id));
  }

  #track(): void {
    this.#host.running.set(this.id, this);
  }

  #succeed(value: unknown, seq = 0): void {
    if (this.#scope?.broken) return this.#fail(this.#scope.broken);
    if (!this.#end()) return;
    const { metrics } = this.#served;
    const chunks = this.#envelope.seq === 0 ? 0 : seq;
    const failure = this.#host.respond(this, KINDS.response, value, chunks);
    if (failure) metrics.failed(failure.code).value++;
    else metrics.ok.value++;
    this.#audit(failure);
    if (!this.#late) {
      const { faults } = this.#host;
      if (failure) faults.note(this.name, failure, this.arrivedMs);
      else faults.answered(this.name, this.#served.capability, value, this.arrivedMs);
    }
    this.#count(failure !== undefined);
    const pulled = this.#host.runtime.offers.of(this.id);
    if (pulled === undefined) return this.#host.gate.release();
    // Keep the slot until the caller has pulled the large answer, cancels or dies, or the deadline passes.
    this.#track();
    void pulled.finally(() => {
      this.#untrack();
      this.#host.gate.release();
    });
  }

  #fail(thrown: unknown): void {
    const canceled = this.#scope?.canceled;
    const error = canceled && !isMeshError(thrown) ? canceled : toMeshError(thrown);
    if (this.#answerError(this.#scope?.broken ?? error)) this.#host.gate.release();
  }

  #answerError(error: MeshError): boolean {
    if (!this.#end()) return false;
    const host = this.#host;
    const { metrics } = this.#served;
    metrics.failed(error.code).value++;
    this.#audit(error);
    if (!this.#late) host.faults.note(this.name, error, this.arrivedMs);
    this.#count(true);
    if (error.code === "AGENT_FAILED" || error.code === "MODEL_FAILED") {
      host.runtime.log.warn(
        {
          err: error.code === "AGENT_FAILED" ? (error.cause ?? error) : error,
          capability: this.name,
          id: this.id,
          trace: this.#scope?.traceId,
        },
        "handler failed",
      );
    }
    const seq = this.#scope && seqOfFailure(error, this.#scope.canceled !== undefined);
    host.respond(this, KINDS.error, error.toJSON(), seq);
    return true;
  }

  #count(failed: boolean): void {
    const { metrics, tally } = this.#served;
    const ms = nowMs() - this.arrivedMs;
    metrics.duration.observe(ms / 1_000);
    tally.add(ms, failed, this.#envelope.payloadBytes);
  }

  #audit(error: MeshError | undefined): void {
    const host = this.#host;
    host.runtime.audit?.served(host.contract.name, this.name, this.#envelope, error?.code ?? "ok");
  }

  #end(): boolean {
    if (this.#state === "done") return false;
    if (this.#runsAfterCancel) this.#host.canceledHandlers.remove();
    this.#state = "done";
    this.#room?.[Symbol.dispose]();
    this.#scope?.end();
    this.#untrack();
    return true;
  }

  #untrack(): void {
    const { running } = this.#host;
    if (running.get(this.id) === this) running.delete(this.id); // other clients may reuse an id
  }
}
