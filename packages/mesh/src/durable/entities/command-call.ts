import {
  partitionTarget,
  WAS_READ,
  commandPayload,
  type SentCommand,
} from "../../data/partitions/command.ts";
import {
  KINDS,
  canceledError,
  renewTimeouts,
  outgoingTrace,
  silence,
  toMs,
  MeshError,
  fromWireError,
  isMeshError,
  onAbort,
  rejectAtCaller,
  ulidToTraceparent,
  validate,
  type Envelope,
  type EnvelopeFields,
  type Heritage,
  type OpenSpan,
  type Work,
  type Scope,
} from "@plexus/core";
import { storedWork } from "../../runtime/deadline.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import { depthBelow } from "../../runtime/chains/chain-rules.ts";
import { sendControl } from "../../runtime/control/control-message.ts";
import { explain } from "../../base/schema-issues.ts";
import type { Pending } from "../../runtime/inbox.ts";
import { assertTransferable } from "../../runtime/outbox.ts";
import { OutgoingTransfer } from "../../runtime/parts/outgoing-transfer.ts";
import { isMoved } from "../../data/partitions/partition-log.ts";
import { isRenewal, leewayField, renewedMs } from "../../runtime/chains/renewal.ts";
import { newId } from "../../runtime/runtime.ts";
import { CommandDelivery } from "./command-delivery.ts";
import type { CommandOptions, EntityRoute } from "./command-route.ts";
import { findObstacle, hostLost, noHost, warnOfNoHost } from "./missing-host.ts";

/** The shortest wait before resending a command, which may have reached a hung former owner. The wait is half the time so far. */
const SILENT_MS = 100;
const MAX_SILENT_MS = 500;
const SLOW_MS = 500;
const LAST_MS = 3_000;
const MAX_LOST = 3; // give up once more owners than this have died during one command

/**
 * One direct command. It is sent to the current owner of its partition until it is answered. Its id makes repeats harmless, so it is resent
 * whenever it may not have arrived.
 */
export class EntityCall implements Pending {
  readonly id = newId();
  frame: string | undefined;
  deadlineMs: number;
  readonly #route: EntityRoute;
  readonly #key: string;
  readonly #payload: Uint8Array;
  readonly #maxLost: number;
  readonly #subject: string;
  readonly #partition: string;
  readonly #startedMs = nowMs();
  #finalDeadlineMs: number;
  /** The latest time to which a handler that is waiting for a model may extend the deadline. */
  readonly #limitMs: number;
  readonly #work: Work;
  readonly #scope: Scope | undefined;
  readonly #isStored: () => boolean;
  #hasOutlasted = false;
  readonly #span: OpenSpan | undefined;
  readonly #trace: string;
  #lineage: Heritage | undefined;
  readonly #settled = Promise.withResolvers<unknown>();
  #cleanup: (() => void)[] = [];
  readonly #delivery: CommandDelivery;
  readonly #options: CommandOptions;
  /** The transfer in parts of a command that does not fit into one message. */
  #offer: OutgoingTransfer | undefined;

  constructor(
    work: Work,
    route: EntityRoute,
    partition: number,
    key: string,
    command: SentCommand,
    options: CommandOptions,
  ) {
    const { timeout, signal, longestMs = Infinity } = options;
    const { runtime, entity, name } = route;
    this.#work = work;
    this.#scope = work.request;
    this.#isStored = storedWork(work);
    this.#route = route;
    this.#key = key;
    this.#delivery = new CommandDelivery(route);
    this.#options = options;
    this.#payload = commandPayload(command);
    this.#maxLost = command.input === undefined ? Infinity : MAX_LOST; // a query for an outcome cannot crash its owner
    this.#subject = runtime.subjects.rpcPartition(entity, name, partition);
    this.#partition = partitionTarget(entity, partition);
    const parent = runtime.spans?.running(work) ?? outgoingTrace(work);
    this.#span = runtime.spans?.request(parent, "command", this.id, entity, route);
    this.#trace = this.#span?.traceparent ?? parent ?? ulidToTraceparent(this.id);
    const timeoutMs = timeout === undefined ? route.timeoutMs : toMs(timeout);
    this.#limitMs = Math.min(
      this.#startedMs + (timeoutMs ?? Math.max(silence.ms, longestMs)),
      this.#scope?.limitMs ?? Infinity,
    );
    this.#finalDeadlineMs = Math.min(
      this.#startedMs + (timeoutMs ?? silence.ms),
      this.#scope?.deadlineMs ?? Infinity,
    );
    this.deadlineMs = this.#finalDeadlineMs;
    // The scope reports its own signal below. Adding a listener takes longer with each one it has.
    if (signal?.aborted === false && signal !== this.#scope?.signal) {
      this.#cleanup.push(onAbort(signal, () => this.#cancel(signal.reason)));
    }
    if (this.#scope) this.#cleanup.push(this.#scope.onCancel((reason) => this.#cancel(reason)));
    if (work.execution) this.#cleanup.push(work.execution.beginSend());
    for (const { commands } of this.#work.onWait.outlastsHosts ? this.#work.timeouts : []) {
      commands.add(this);
      this.#cleanup.push(() => commands.delete(this));
    }
  }

  /** Sends the command, and settles with its outcome. Call only once. */
  run(signal: AbortSignal | undefined): Promise<unknown> {
    const canceled = signal?.aborted ? signal.reason : this.#scope?.canceled;
    if (canceled !== undefined) this.#cancel(canceled);
    else {
      const { runtime, entity, name } = this.#route;
      runtime.chains.dispatch(this, this.#work, entity, name);
    }
    return this.#settled.promise;
  }

  depart(lineage: Heritage | undefined): void {
    if (this.#delivery.phase === "over") return;
    this.#lineage = lineage;
    this.#send();
  }

  get subject(): string {
    return this.#subject;
  }

  get earlierFrames(): Pending["earlierFrames"] {
    return this.#delivery.earlierFrames;
  }

  refused(error: MeshError): void {
    this.#fail(error);
  }

  /** The partition whose liveness is probed while the command waits for an answer. */
  get target(): string | undefined {
    return this.#delivery.phase === "sent" ? this.#partition : undefined;
  }

  get unattended(): boolean {
    return this.#scope === undefined || this.#scope.ended;
  }

  answer(envelope: Envelope): void {
    if (envelope.kind === KINDS.control && isRenewal(envelope)) {
      this.#finalDeadlineMs = renewedMs(this.#finalDeadlineMs, this.#limitMs, nowMs());
      renewTimeouts(this.#work);
    } else if (envelope.kind === KINDS.control && this.#offer && this.#options.onPull) {
      this.#finalDeadlineMs = Math.min(
        nowMs() + this.#options.onPull(),
        this.#scope?.deadlineMs ?? Infinity,
      );
    }
    if (envelope.kind === KINDS.control) return this.#offer?.serve(envelope);
    if (envelope.kind !== KINDS.response && envelope.kind !== KINDS.error) return;
    try {
      const { value } = envelope;
      if (envelope.kind === KINDS.error) {
        const error = fromWireError(value);
        if (error.code === "OVERLOADED" && this.#options.isLastTry?.()) this.#abandon();
        const isOfEarlierSend = this.#hasOutlasted && error.code === "DEADLINE_EXCEEDED";
        if (isMoved(error) || isOfEarlierSend) this.#turnedAway(error);
        else this.#fail(error);
        return;
      }
      if (envelope.seq === WAS_READ) this.#route.onRead?.();
      this.#succeed(value);
    } catch (cause) {
      this.#fail(new MeshError("INVALID_OUTPUT", `${this.#what}: ${String(cause)}`, { cause }));
    }
  }

  #turnedAway({ cause }: MeshError): void {
    if (!this.#delivery.isVacant || !isMeshError(cause, "LIMIT_EXCEEDED")) return this.#pause();
    const text = `${this.#what}: no host can take its partition. ${cause.message}`;
    this.#giveUp(new MeshError("LIMIT_EXCEEDED", text, { cause, details: { stops: "commands" } }));
  }

  /** Fails the command because no host can continue. Warns that an owner that received it may have stored it without an ack. */
  #giveUp(why: MeshError): void {
    if (!this.#delivery.arrived || why.code !== "LIMIT_EXCEEDED") return this.#fail(why);
    const text = `${why.message} The command may have been recorded.`;
    this.#fail(new MeshError(why.code, text, { cause: why.cause, details: why.details }));
  }

  notDelivered(): void {
    this.#pause();
  }

  lost(why: Parameters<Pending["lost"]>[0]): void {
    if (why === "connection") this.#delivery.wasCutOff ||= this.#delivery.mayBeArriving;
    if (why === "closing") this.#cancel(new Error("this connection to the mesh is closing"));
    else if (why === "instance" && this.#delivery.unbounced) this.ownerDied();
    else this.#pause();
  }

  /** Retries after an owner's death, but only a few times, because the command itself may be crashing the owners. */
  ownerDied(): void {
    this.#delivery.recordLoss(this.frame);
    if (this.#delivery.lost <= this.#maxLost) return this.#pause();
    const text = `${this.#what}: ${this.#delivery.lost} owners of its partition vanished before they answered.`;
    this.#fail(new MeshError("AGENT_LOST", text));
  }

  timeout(): void {
    this.#delivery.recordSilence(this.frame);
    const { runtime } = this.#route;
    if (nowMs() - this.#startedMs >= SLOW_MS) {
      if (this.#finalDeadlineMs - nowMs() < LAST_MS) runtime.quorum.check();
      if (!this.#delivery.arrived) warnOfNoHost(this.#route);
    }
    if (nowMs() >= this.#finalDeadlineMs && runtime.quorum.isLacking) this.#outlast();
    if (nowMs() < this.#finalDeadlineMs) return this.#send();
    // Only an upload waits without a reply. A silent owner may have queued any other command, which a cancel must still find.
    if (this.#offer && this.#options.isLastTry?.()) this.#abandon();
    else sendControl(runtime, this.#partition, "cancel", this.id);
    const waited = Math.round(this.#finalDeadlineMs - this.#startedMs);
    const isUnsent = !this.#delivery.arrived && !this.#delivery.mayBeArriving;
    const retryable =
      this.#isRepeatable || (isUnsent && !this.#route.makesOwnIds && this.#isStored());
    if (!runtime.link.connected) {
      const text = `${this.#what}: no broker for ${waited} ms.`;
      return this.#fail(new MeshError("NOT_CONNECTED", text, { retryable }));
    }
    const text = `${this.#what} did not answer within ${waited} ms.`;
    this.#fail(this.#reportAbsence(waited) ?? runtime.quorum.timeoutError(text, retryable));
  }

  /** Stored work restarts a default timeout, because its next execution might use another id. */
  #outlast(): void {
    if ((this.#options.timeout ?? this.#route.timeoutMs) !== undefined || !this.#isStored()) return;
    this.#hasOutlasted = true;
    this.#finalDeadlineMs = Math.min(nowMs() + silence.ms, this.#scope?.deadlineMs ?? Infinity);
  }

  failIfHostless(): MeshError | undefined {
    const error = this.#delivery.isHostless ? this.#reportAbsence() : undefined;
    if (error) this.#fail(error);
    return error;
  }

  /** Returns an error if work may wait for the host, and tells a handler that has run out of time. */
  #reportAbsence(waited = Math.round(nowMs() - this.#startedMs)): MeshError | undefined {
    const mayHaveRun = this.#delivery.arrived || this.#delivery.mayBeArriving;
    if (mayHaveRun && !(this.#isRepeatable && this.#delivery.isHostless)) return undefined;
    const error = mayHaveRun ? hostLost(this.#route) : noHost(this.#route, this.#key, waited);
    const scope = this.#scope;
    if (scope && (scope.canceled || nowMs() >= scope.deadlineMs))
      scope.execution?.noteAbsence(error);
    return error;
  }

  /** True if stored work has sent the command, and its next execution will use the same id. */
  get #isRepeatable(): boolean {
    const { makesOwnIds, isIdUnstored } = this.#route;
    if (this.#options.id === undefined || makesOwnIds || isIdUnstored) return false;
    const { step, handler } = this.#work;
    return step?.onWait.isUnattended || (handler?.durable === true && !handler.ended);
  }

  get #what(): string {
    return `${this.#route.entity}.${this.#route.name}`;
  }

  #send(): void {
    const { runtime, name } = this.#route;
    if (this.#delivery.phase === "over") return;
    const now = nowMs();
    if (now >= this.#finalDeadlineMs) return this.timeout();
    if (runtime.link.closed) {
      this.#fail(new MeshError("NOT_CONNECTED", "This connection to the mesh is closed."));
      return;
    }
    const refusal = runtime.link.refusal ?? runtime.inbox.refusal;
    if (refusal) return this.#fail(refusal);
    if (!runtime.link.connected) {
      this.#wait("unconnected", this.#finalDeadlineMs);
      this.#cleanup.push(runtime.whenConnected(() => this.#send()));
      return;
    }
    const silentMs = Math.min(Math.max(SILENT_MS, (now - this.#startedMs) / 2), MAX_SILENT_MS);
    this.#wait("sent", now + silentMs);
    this.#delivery.sentMs = now;
    const sentAt = nowUs();
    const scope = this.#scope;
    try {
      const deadline = sentAt + Math.ceil((this.#finalDeadlineMs - now) * 1_000);
      this.frame = this.#transmit({
        kind: KINDS.request,
        id: this.id,
        sender: runtime.client,
        recipient: this.#key,
        name,
        sentAt,
        deadline,
        parents: scope ? [scope.id] : undefined,
        trace: this.#trace,
        contentType: this.#options.contentType,
        payload: this.#payload,
        seq: this.#options.ticket,
        load: leewayField(this.#limitMs, now),
        lineage: this.#lineage,
        depth: depthBelow(this.#scope),
        origin: this.#scope?.agent,
      });
    } catch (error) {
      this.#fail(error as MeshError);
    }
  }

  /** Sends the command, or only announces a large one for the owner to fetch. */
  #transmit(fields: EnvelopeFields): string | undefined {
    const { runtime } = this.#route;
    if (this.#offer === undefined) {
      try {
        return runtime.outbox.add(this.#subject, fields, runtime.inbox.nextReply);
      } catch (refusal) {
        assertTransferable(refusal, fields, true);
      }
      this.#offer = new OutgoingTransfer(runtime, this.#subject, fields);
    }
    const { ticket, id } = this.#options;
    return this.#offer.announce(fields, runtime.inbox.nextReply, ticket ? id : undefined);
  }

  /** Waits until `untilMs` for the next step, and accepts an answer at any time meanwhile. */
  #wait(phase: "sent" | "pausing" | "unconnected", untilMs: number): void {
    this.#delivery.phase = phase;
    this.deadlineMs = Math.min(untilMs, this.#finalDeadlineMs);
    this.#route.runtime.inbox.add(this);
  }

  #pause(): void {
    if (this.#delivery.phase !== "sent") return;
    const untilMs = this.#delivery.recordNoOwner();
    if (this.#delivery.isVacant) void this.#findObstacle();
    this.#wait("pausing", untilMs);
  }

  /** Fails the command if the broker is blocking every host, because waiting would be pointless. */
  async #findObstacle(): Promise<void> {
    const why = await findObstacle(this.#route);
    if (why && this.#delivery.phase !== "over") this.#giveUp(why);
  }

  /** Tells the owner that the command will not be resent. */
  #abandon(): void {
    sendControl(this.#route.runtime, this.#partition, "cancel", this.id, this.#options.ticket);
  }

  #cancel(reason: unknown): void {
    if (this.#delivery.phase === "over") return;
    this.#abandon();
    if (this.#delivery.isHostless) this.#reportAbsence();
    const text = reason instanceof Error ? reason.message : "the caller gave up";
    this.#fail(canceledError(`${this.#what} was canceled: ${text}.`, { cause: reason }));
  }

  #succeed(value: unknown): void {
    const { metrics, output } = this.#route;
    const parsed = validate(output, value);
    if (!parsed.success) {
      const text = `${this.#what} answered outside its contract: ${explain(parsed.error)}`;
      this.#fail(new MeshError("INVALID_OUTPUT", text, { details: parsed.error.issues }));
      return;
    }
    metrics.ok.value++;
    this.#span?.end();
    this.#end();
    this.#settled.resolve(parsed.data);
  }

  #fail(error: MeshError): void {
    if (this.#delivery.phase === "over") return;
    this.#route.metrics.failed(error.code).value++;
    this.#span?.fail(error);
    this.#end();
    this.#settled.resolve(rejectAtCaller(error));
  }

  #end(): void {
    this.#delivery.phase = "over";
    this.#route.runtime.inbox.delete(this.id);
    this.#route.metrics.duration.observe((nowMs() - this.#startedMs) / 1_000);
    for (const cleanup of this.#cleanup) cleanup();
  }
}
