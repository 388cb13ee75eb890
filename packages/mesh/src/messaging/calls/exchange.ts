import {
  KINDS,
  MeshError,
  fromWireError,
  mayTryElsewhere,
  onAbort,
  type Work,
  type AttemptOutcome,
  type Envelope,
  type Heritage,
  type Kind,
} from "@plexus/core";
import { nowMs, nowUs } from "../../base/clock.ts";
import { isUnknownField } from "../../base/dropped-fields.ts";
import { sendControl } from "../../runtime/control/control-message.ts";
import type { Peer } from "../../runtime/directory.ts";
import type { CallOutcome } from "../../runtime/health.ts";
import type { Pending } from "../../runtime/inbox.ts";
import { isRenewal } from "../../runtime/chains/renewal.ts";
import {
  LOST_REASONS,
  canceledCall,
  lostError,
  noBrokerError,
  noInstance,
  unanswered,
  watchBroker,
  whyUnsent,
} from "./errors.ts";
import { whenInstanceReturns } from "./instance-return.ts";
import { mayHaveActed } from "./refusal.ts";
import { CallRequest } from "./request.ts";
import { badAnswer, checkOutput, mayDoBetter, type CallOptions, type Route } from "./route.ts";

/**
 * The caller's side of one request. It chooses an instance, sends, waits, and retries on another instance if the request certainly did not
 * run or is idempotent. It ends exactly once, in `succeed` or `fail`.
 */
export abstract class Exchange implements Pending {
  id = "";
  readonly traceable = true;
  frame: string | undefined;
  subject: string | undefined;
  deadlineMs = Infinity;
  protected readonly route: Route;
  protected peer: Peer | undefined;
  protected settled = false;
  protected readonly startedMs = nowMs();
  protected readonly request: CallRequest;
  #tried: Set<Peer> | undefined;
  #lastError: MeshError | undefined;
  #sentMs = 0;
  /** The deadline of the current attempt, in monotonic ms. */
  #attemptEndsMs = Infinity;
  /** True while no instance is available but one may come back. */
  #awaiting = false;
  #cleanup: (() => void)[] | undefined;

  /** @param timeoutMs the total time limit, which the calling handler's deadline may shorten */
  constructor(work: Work, route: Route, input: unknown, options: CallOptions, timeoutMs: number) {
    this.route = route;
    this.request = new CallRequest(work, route, input, options, this.startedMs, timeoutMs);
    const { bound } = this.request;
    const { signal } = options;
    if (signal?.aborted === false) {
      this.onSettled(onAbort(signal, () => this.cancel(signal.reason)));
    }
    if (bound) this.onSettled(bound.onCancel((reason) => this.cancel(reason)));
    if (bound?.execution) this.onSettled(bound.execution.beginSend());
  }

  /** How many chunks the host may send before the caller grants more, or 0 to request a single answer instead of a stream. */
  protected abstract readonly credit: number;
  protected abstract succeed(value: unknown): void;
  protected abstract fail(error: MeshError): void;

  /** Handles a stream's chunk or heartbeat. */
  protected abstract part(envelope: Envelope): void;

  get target(): string | undefined {
    return this.peer?.id;
  }

  get unattended(): boolean {
    return this.request.scope === undefined || this.request.scope.ended;
  }

  /** Sends the request. Call once. */
  start(signal?: AbortSignal): void {
    if (signal?.aborted) this.cancel(signal.reason);
    else if (this.request.bound?.canceled) this.cancel(this.request.bound.canceled);
    else this.request.dispatch(this);
  }

  depart(lineage: Heritage | undefined): void {
    if (this.settled) return;
    this.request.lineage = lineage;
    if (this.route.capability.idempotent && this.request.scope?.durable)
      this.onSettled(watchBroker(this.route, this.#dueMs - nowMs()));
    if (this.#dueMs <= this.startedMs) this.timeout();
    else this.#attempt();
  }

  answer(envelope: Envelope): void {
    const { peer } = this;
    if (peer === undefined) return;
    if (envelope.kind !== KINDS.response && envelope.kind !== KINDS.error) {
      if (envelope.kind === KINDS.control) this.request.offer?.serve(envelope);
      this.part(envelope);
      if (envelope.kind === KINDS.chunk) this.request.renew(nowMs());
      else if (isRenewal(envelope)) this.#renew();
      return;
    }
    const now = nowMs();
    this.#leave(false);
    const tookMs = now - this.#sentMs;
    peer.observe(tookMs, envelope.load, now);
    const failed = envelope.kind === KINDS.error;
    this.route.choice.answered(peer, envelope.load, failed ? undefined : tookMs, now);
    this.route.runtime.metrics.responseLatency.observe(
      Math.max(0, nowUs(now) - envelope.sentAt) / 1e6,
    );
    try {
      if (failed) {
        const error = fromWireError(envelope.value);
        if (mayHaveActed(envelope, error)) return this.#refusedBy(peer, error);
        this.request.deliveries--;
        return isUnknownField(error) ? this.#passOn(peer, error) : this.#refusedBy(peer, error);
      }
      const slow = this.#complete(envelope, now);
      if (slow || peer.suspicions) this.#note(peer, slow ? "slow" : "ok");
    } catch (error) {
      this.#refusedBy(peer, error instanceof MeshError ? error : badAnswer(this.route, error));
    }
  }

  arriving(_kind: Kind): boolean {
    this.request.large = true;
    return true;
  }

  /** Extends the deadlines, because the handler reports that it is waiting for a model. */
  #renew(): void {
    this.request.renew(nowMs());
    this.#attemptEndsMs = Math.min(this.#dueMs, this.#sentMs + this.request.attemptMs);
    this.deadlineMs = Math.max(this.deadlineMs, this.#attemptEndsMs);
  }

  /** Handles an error answer, and retries on another instance if that may help. */
  #refusedBy(peer: Peer, error: MeshError): void {
    if (error.code === "DEADLINE_EXCEEDED" && nowMs() >= this.#dueMs) {
      // The host noticed the timeout before this process's own timer did.
      this.#note(peer, "TIMEOUT");
      this.#finish(this.#unanswered());
      return;
    }
    const full = error.code === "OVERLOADED";
    if (!full) this.#note(peer, error.code);
    if (!full && (this.begun || !this.#mayDoBetter(peer, error.code))) {
      this.#finish(error);
      return;
    }
    this.#triedAt(peer);
    // A handler that passes on another agent's OVERLOADED may have acted before.
    const outcome = full && !this.request.isUnsafeToRepeat ? "rejected" : "unknown";
    this.#elsewhere(outcome, error, full ? "overloaded" : "failed");
  }

  /** Tries the other instances in turn, because one of another release may know the input's fields. */
  #passOn(peer: Peer, error: MeshError): void {
    this.#triedAt(peer);
    if (!this.route.choice.remains(this.#tried!, this.request.key)) this.#finish(error);
    else this.#elsewhere("rejected", error, "unknown_field");
  }

  #mayDoBetter(peer: Peer, code: MeshError["code"]): boolean {
    return mayDoBetter(this.route, this.#tried, this.request.key, peer, code);
  }

  notDelivered(): void {
    const { peer } = this;
    const { connected } = this.route.runtime.link;
    if (peer) this.request.deliveries--;
    this.#leave(connected);
    if (connected && peer) {
      // The broker found no subscriber. If the instance is alive after all, its next answer or renewal restores it.
      this.route.runtime.liveness.suspect(peer.id);
      this.#elsewhere("not_delivered", undefined, "no_responders");
    } else this.#attempt();
  }

  lost(why: "instance" | "request" | "connection" | "closing"): void {
    if (why === "closing") {
      return this.cancel(new Error("this connection to the mesh is closing"));
    }
    const error = lostError(this.route, why, this.target);
    if (this.peer && why !== "connection") this.#note(this.peer, error.code);
    this.#leave(why === "instance"); // after any other loss, the same instance may be tried again
    this.#elsewhere("unknown", error, LOST_REASONS[why]);
  }

  refused(error: MeshError): void {
    if (this.peer) this.request.deliveries--;
    this.#leave();
    this.#finish(error);
  }

  timeout(): void {
    const now = nowMs();
    const { peer } = this;
    const dueMs = this.#dueMs;
    if (peer && now < dueMs) {
      const overdue = now < this.#attemptEndsMs; // slower than usual, but still within the attempt's deadline
      const stays = overdue && (this.request.large || !this.#mayDoBetter(peer, "TIMEOUT"));
      if (this.begun || stays) {
        this.deadlineMs = stays ? this.#attemptEndsMs : dueMs; // keep waiting for this instance
        this.route.runtime.inbox.add(this);
        return;
      }
      this.sendCancel(true);
      this.#leave();
      peer.observe(now - this.#sentMs, peer.outstanding, now);
      this.#note(peer, "TIMEOUT");
      this.#elsewhere("unknown", this.#unanswered(), "attempt_timeout");
      return;
    }
    if (peer) {
      this.sendCancel(true);
      if (!this.begun) this.#note(peer, "TIMEOUT");
    }
    this.#leave();
    const { connected } = this.route.runtime.link;
    const missing = this.#awaiting && connected;
    this.#finish(missing ? (this.#lastError ?? noInstance(this.route)) : this.#unanswered());
  }

  /** Counts a timeout against the silent instance's health. The request stays open, because the instance may only be busy. */
  protected distrust(): void {
    if (this.peer) this.#note(this.peer, "TIMEOUT");
  }

  /** Cancels the request on behalf of the caller. */
  cancel(reason?: unknown): void {
    if (this.settled) return;
    if (this.peer) this.sendCancel();
    this.#leave();
    this.#finish(canceledCall(this.route, reason));
  }

  /** Ends the request with an error that the caller's side has detected. */
  protected abandon(error: MeshError): void {
    if (this.settled) return;
    if (this.peer) this.sendCancel();
    this.#leave();
    this.#finish(error);
  }

  protected onSettled(cleanup: () => void): void {
    (this.#cleanup ??= []).push(cleanup);
  }

  /** True once the instance has begun to answer, so that the request cannot be moved any more. */
  protected get begun(): boolean {
    return false;
  }

  /** The monotonic time (ms) at which the instance's silence counts as a timeout. Each sign of progress moves it. */
  protected get silentUntilMs(): number {
    return Infinity;
  }

  /** The error for a request that reached its deadline or its idle timeout. */
  protected timeoutError(waitedMs: number): MeshError {
    return unanswered(this.route, waitedMs, this.request.hurried);
  }

  /** Checks the final answer; may be refined by streams. */
  protected complete(envelope: Envelope): unknown {
    return checkOutput(this.route, envelope.value);
  }

  /** @param late true if the instance took too long, false if the caller no longer wants the answer */
  protected sendCancel(late = false): void {
    if (this.peer) sendControl(this.route.runtime, this.peer.id, "cancel", this.id, late ? 1 : 0);
  }

  /** Returns true if the answer took far longer than usual. */
  #complete(envelope: Envelope, now: number): boolean {
    const value = this.complete(envelope);
    this.request.succeeded(now);
    this.#settle();
    this.succeed(value);
    const comparable = this.credit === 0 && !this.request.large;
    return comparable && this.route.leeway.answered(now - this.#sentMs);
  }

  #attempt(): void {
    const { route } = this;
    const { runtime } = route;
    const now = nowMs();
    this.id = this.request.nextId();
    this.#awaiting = false;
    this.deadlineMs = Math.min(this.#dueMs, now + this.request.attemptMs);
    this.#attemptEndsMs = this.deadlineMs;
    if (runtime.link.closed) {
      this.#finish(new MeshError("NOT_CONNECTED", "This connection to the mesh is closed."));
      return;
    }
    const refusal = runtime.link.refusal ?? runtime.inbox.refusal;
    if (refusal) return this.#finish(refusal);
    const { connected, pauseDetector } = runtime.link;
    if (pauseDetector.inDoubt() && connected) return this.#hold((go) => pauseDetector.whenSafe(go));
    if (!connected) return this.#hold((go) => runtime.whenConnected(go));
    const halted = runtime.halts.refusal(route.agent, route.name);
    if (halted) return this.#finish(halted);
    let peer: Peer | undefined;
    try {
      peer = route.choice.choose(this.#tried, this.request.key, now);
    } catch (error) {
      this.#finish(error as MeshError);
      return;
    }
    if (peer === undefined) {
      if (!this.#awaitReturn(now)) whyUnsent(route, this.#lastError, (why) => this.#finish(why));
      return;
    }
    this.peer = peer;
    // Only the first attempt is cut short for being slow, because some requests take long on every instance.
    if (this.#tried === undefined && this.credit === 0 && this.request.impatient) {
      const patienceMs = route.leeway.patienceMs(this.deadlineMs - now, now);
      if (patienceMs < Infinity) this.deadlineMs = now + patienceMs;
    }
    peer.outstanding++;
    this.#sentMs = now;
    runtime.inbox.add(this);
    this.subject = this.request.subjectAt(peer);
    // A stream must start within the attempt's deadline, but may continue beyond it.
    const answerBy = this.credit > 0 ? this.request.streamEndsMs : this.#attemptEndsMs;
    try {
      this.frame = this.request.send(this.id, peer, this.subject, this.credit, now, answerBy);
    } catch (error) {
      this.#leave();
      this.#lastError = error as MeshError;
      // A host without Plexus may not accept a large request, but another instance may.
      if (!peer.info.takesParts && route.choice.remains(this.#tried!, this.request.key))
        this.#attempt();
      else this.#finish(this.#lastError);
    }
  }

  /** Holds the request back until a connection or an instance is available. */
  #hold(until: (resume: () => void) => () => void): void {
    const { inbox } = this.route.runtime;
    this.deadlineMs = this.#dueMs;
    inbox.add(this);
    const forget = until(() => {
      inbox.delete(this.id);
      if (!this.settled) this.#attempt();
    });
    this.onSettled(forget);
  }

  get #dueMs(): number {
    return Math.min(this.request.deadlineMs, this.silentUntilMs);
  }

  /** Reports an attempt's outcome to `Health`, which decides whether the instance is avoided. */
  #note(peer: Peer, result: CallOutcome): void {
    this.route.runtime.health.note(peer, this.route.name, result, this.#sentMs);
  }

  /** Waits for an instance to come back, as they do one by one after a broker outage. Returns false if waiting is pointless. */
  #awaitReturn(now: number): boolean {
    const { agent, runtime } = this.route;
    const untilMs = runtime.liveness.returnsUntilMs(agent);
    if (now >= untilMs || this.#lastError?.code === "OVERLOADED") return false;
    this.#awaiting = true;
    this.#hold((go) => whenInstanceReturns(this.route, untilMs - now, go));
    return true;
  }

  #elsewhere(outcome: AttemptOutcome, error: MeshError | undefined, why: string): void {
    if (this.settled) return;
    if (error) this.#lastError = error;
    const movable =
      !this.begun && mayTryElsewhere(outcome, this.route.capability.idempotent === true);
    if (!movable) {
      this.#finish(error ?? this.#unanswered());
      return;
    }
    this.route.runtime.metrics.retries.with({ agent: this.route.agent, reason: why }).value++;
    this.#attempt();
  }

  /** Detaches the request from its current instance. With `tried`, that instance is not chosen again. */
  #leave(tried = true): void {
    this.route.runtime.inbox.delete(this.id);
    const { peer } = this;
    if (peer === undefined) return;
    peer.outstanding--;
    if (tried) this.#triedAt(peer);
    this.peer = undefined;
  }

  #triedAt(peer: Peer): void {
    (this.#tried ??= new Set()).add(peer);
  }

  #finish(error: MeshError): void {
    if (this.settled) return;
    this.request.failed(error);
    this.#settle();
    this.fail(error);
  }

  #settle(): void {
    this.settled = true;
    if (this.#cleanup) for (const cleanup of this.#cleanup) cleanup();
  }

  #unanswered(): MeshError {
    const waitedMs = Math.max(0, Math.round(Math.min(nowMs(), this.#dueMs) - this.startedMs));
    const { connected } = this.route.runtime.link;
    return connected ? this.timeoutError(waitedMs) : noBrokerError(this.route, waitedMs);
  }
}
