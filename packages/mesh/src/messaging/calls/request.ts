import {
  KINDS,
  MAX_TIMER_MS,
  renewTimeouts,
  encodePayload,
  isMeshError,
  lasting,
  outgoingTrace,
  toMs,
  ulidToTraceparent,
  typeWithUnknownFields,
  withFacts,
  type EnvelopeFields,
  type Heritage,
  type MeshError,
  type OpenSpan,
  type Work,
  type Scope,
} from "@plexus/core";
import { nowMs, nowUs } from "../../base/clock.ts";
import type { Peer } from "../../runtime/directory.ts";
import { depthBelow } from "../../runtime/chains/chain-rules.ts";
import type { Budget, Dispatched } from "../../runtime/message-chains.ts";
import { assertTransferable } from "../../runtime/outbox.ts";
import { OutgoingTransfer } from "../../runtime/parts/outgoing-transfer.ts";
import { leewayField, renewedMs } from "../../runtime/chains/renewal.ts";
import { newId } from "../../runtime/runtime.ts";
import { isBounded, type CallOptions, type Route } from "./route.ts";

export function isHarmless({ capability }: Route, options: CallOptions): boolean {
  return options.isHarmless ?? (capability.idempotent === true || capability.readOnly === true);
}

/** The state that all attempts of one call share: its input, limits, span and metrics. */
export class CallRequest {
  readonly key: string | undefined;
  readonly budget: Budget | undefined;
  /** The handler that makes the call. */
  readonly scope: Scope | undefined;
  /** The scope whose deadline and cancellation apply; undefined for a detached call. */
  readonly bound: Scope | undefined;
  /** The deadline of the whole call, in monotonic ms. */
  deadlineMs: number;
  /** The latest deadline that {@link renew} may set. */
  readonly limitMs: number;
  /** How long one attempt may take. */
  readonly attemptMs: number;
  lineage: Heritage | undefined;
  /** The last attempt's input as it waits for the instance to fetch it in chunks. Set only if the input is too large for one message. */
  offer: OutgoingTransfer | undefined;
  /** True if the input or answer is sent in parts. The call's duration then says nothing about the instance. */
  large = false;
  /** The attempts that were sent, without those that certainly did not run. */
  deliveries = 0;
  readonly #work: Work;
  readonly #route: Route;
  readonly #isHarmless: boolean;
  readonly #startedMs: number;
  readonly #payload: Uint8Array;
  readonly #contentType: string | undefined;
  readonly #parent: string | undefined;
  readonly #signal: AbortSignal | undefined;
  #firstId: string | undefined;
  #span: OpenSpan | undefined;

  /** @param timeoutMs the total time limit, which the calling handler's deadline may shorten */
  constructor(
    work: Work,
    route: Route,
    input: unknown,
    options: CallOptions,
    startedMs: number,
    timeoutMs: number,
  ) {
    this.#work = work;
    this.#route = route;
    this.#startedMs = startedMs;
    this.#payload = lasting(encodePayload(input)); // encode once, so that a retry ignores later mutations of the input
    this.#contentType = options.contentType ?? typeWithUnknownFields(route.capability.input, input);
    this.key = options.key;
    this.budget = options.budget;
    const scope = work.request;
    this.scope = scope;
    this.#signal = options.signal;
    work.task?.ledger?.sent("call", `${route.agent}.${route.name}`);
    this.#isHarmless = isHarmless(route, options);
    if (!this.#isHarmless) work.execution?.noteUnsafeSend();
    const { spans } = route.runtime;
    this.#parent = spans ? spans.running(work) : outgoingTrace(work);
    const bound = options.detached === true ? undefined : scope;
    this.bound = bound;
    this.deadlineMs = Math.min(startedMs + timeoutMs, bound ? bound.deadlineMs : Infinity);
    const { longestMs = Infinity } = options;
    const ownMs = isBounded(route, options) ? timeoutMs : Math.max(timeoutMs, longestMs);
    this.limitMs = Math.min(startedMs + ownMs, bound ? bound.limitMs : Infinity);
    this.attemptMs =
      options.attemptTimeout !== undefined && route.capability.idempotent === true
        ? toMs(options.attemptTimeout)
        : Infinity;
  }

  /** True if the calling handler's deadline is earlier than the call's own timeout. */
  get hurried(): boolean {
    return this.bound !== undefined && this.bound.deadlineMs <= this.deadlineMs;
  }

  /** True if another instance may be asked when the answer is overdue. */
  get impatient(): boolean {
    return this.attemptMs === Infinity && this.#route.capability.idempotent === true;
  }

  /** The deadline that is sent to a stream's host. It is the latest possible, as chunks extend the caller's deadline without notice. */
  get streamEndsMs(): number {
    return Math.min(this.limitMs, this.#startedMs + MAX_TIMER_MS);
  }

  /** Extends the default deadlines of this call and of everything that waits for it, because its handler is making progress. */
  renew(now: number): void {
    this.deadlineMs = renewedMs(this.deadlineMs, this.limitMs, now);
    renewTimeouts(this.#work);
  }

  /** Lets the call depart once its budgets allow it, and a host that has stalled still has its task. */
  dispatch(call: Dispatched): void {
    const { runtime, agent, name } = this.#route;
    const detached = this.bound !== this.scope;
    const go = () => runtime.chains.dispatch(call, this.#work, agent, name, this.budget, detached);
    const checking = !this.#isHarmless && this.scope?.execution?.task?.checkStall();
    if (checking) checking.then(go, (loss: MeshError) => call.refused(loss));
    else go();
  }

  /** The id of a new attempt. The first one opens the span of the call. */
  nextId(): string {
    const id = newId();
    if (this.#firstId === undefined) {
      const route = this.#route;
      this.#firstId = id;
      this.#span = route.runtime.spans?.request(this.#parent, "call", id, route.agent, route);
    }
    return id;
  }

  /** The subject on which an instance receives this call. */
  subjectAt(peer: Peer): string {
    const route = this.#route;
    let subject = route.subjects.get(peer);
    if (subject === undefined) {
      subject = route.runtime.subjects.rpcInstance(route.agent, route.name, peer.id);
      route.subjects.set(peer, subject);
    }
    return subject;
  }

  /**
   * Sends one attempt, and throws if the outbox refuses it.
   * @param credit the credit for a stream's first chunks, or 0 to request a single answer
   * @param answerBy the deadline to send to the instance, in monotonic ms like `now`
   * @returns the reply subject of the frame that carries the request
   */
  send(
    id: string,
    peer: Peer,
    subject: string,
    credit: number,
    now: number,
    answerBy: number,
  ): string | undefined {
    const { runtime, name } = this.#route;
    const sentAt = nowUs(now);
    const fields: EnvelopeFields = {
      kind: KINDS.request,
      id,
      sender: runtime.client,
      recipient: peer.id,
      name,
      sentAt,
      deadline: sentAt + Math.ceil((answerBy - now) * 1_000),
      parents: this.scope ? [this.scope.id] : undefined,
      trace: this.#trace(id),
      contentType: this.#contentType,
      payload: this.#payload,
      seq: credit,
      load: leewayField(credit > 0 ? answerBy : Math.min(this.limitMs, now + this.attemptMs), now),
      lineage: this.lineage,
      depth: depthBelow(this.bound),
      origin: this.scope?.agent,
    };
    try {
      const frame = runtime.outbox.add(subject, fields, runtime.inbox.nextReply);
      this.deliveries++;
      return frame;
    } catch (refusal) {
      assertTransferable(refusal, fields, peer.info.takesParts === true);
    }
    this.large = true;
    this.deliveries++;
    this.offer = new OutgoingTransfer(runtime, subject, fields);
    return this.offer.announce(fields, runtime.inbox.nextReply);
  }

  /** Counts the call as answered, and ends its span. */
  succeeded(now: number): void {
    const { metrics } = this.#route;
    metrics.ok.value++;
    this.#span?.end();
    metrics.duration.observe((now - this.#startedMs) / 1_000);
  }

  /** True if an attempt may have run, and the capability is neither idempotent nor read-only. */
  get isUnsafeToRepeat(): boolean {
    return this.deliveries > 0 && !this.#isHarmless;
  }

  /** Counts the call as failed, and ends its span. */
  failed(error: MeshError): void {
    const { metrics, agent, name } = this.#route;
    const capability = `${agent}.${name}`;
    // An imported tool says so in its error if it is idempotent, or was not reached.
    const { repeatable } = Object(error.details) as Record<string, unknown>;
    if (this.isUnsafeToRepeat && repeatable !== capability) {
      // Plexus aborts its own signals, such as `context.signal`, with a `MeshError`.
      const wasAborted = this.#signal?.aborted === true && !isMeshError(this.#signal.reason);
      const unsafeCall = { capability, wasAborted };
      withFacts(error, { unsafeCall });
      // The timeout of an attempt ends the call too, and the attempt then fails with its own error.
      const expired = this.bound?.canceled;
      if (expired?.code === "TIMEOUT") withFacts(expired, { unsafeCall });
    }
    metrics.failed(error.code).value++;
    this.#span?.fail(error);
    metrics.duration.observe((nowMs() - this.#startedMs) / 1_000);
  }

  #trace(id: string): string | undefined {
    const known = this.#span?.traceparent ?? this.#parent;
    if (known !== undefined) return known;
    if (this.#firstId === id || this.#firstId === undefined) return undefined;
    return ulidToTraceparent(this.#firstId);
  }
}
