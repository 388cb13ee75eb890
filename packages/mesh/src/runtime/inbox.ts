import { subscribeWithRetry } from "../transport/connection/retrying-subscription.ts";
import {
  ChurnMap,
  MAX_TIMER_MS,
  KINDS,
  MeshError,
  readFrame,
  type Envelope,
  type Kind,
} from "@plexus/core";
import { nowMs, nowUs } from "../base/clock.ts";
import type { Link, LinkSubscription } from "../transport/connection/link.ts";

/** A request that waits for its answer. */
export interface Pending {
  readonly id: string;
  /** The reply subject of the NATS message (a batch of envelopes) in which the request was sent. */
  frame: string | undefined;
  /** The reply subjects of earlier sends that may have arrived. A late "no responders" removes one. */
  readonly earlierFrames?: Set<string | undefined> | undefined;
  /** The instance that the request was sent to. Undefined while the request waits for a connection. */
  readonly target: string | undefined;
  /** True if the target instance can report whether it still has the request. */
  readonly traceable?: boolean;
  /** True if no running handler waits for the request, so that it can be ended as soon as the process starts to leave. */
  readonly unattended?: boolean;
  /** The request's deadline in monotonic ms. */
  readonly deadlineMs: number;
  /** The subject that the request was sent to. Undefined if the sender does not need to hear of a refusal by the broker. */
  readonly subject?: string | undefined;
  /** The subject to which this process sends flow-control credit for the answer. Undefined if the answer needs none. */
  readonly creditSubject?: string | undefined;
  /** Called if the broker denies this process the permission to send the request or to receive the answer. */
  refused?(error: MeshError): void;
  answer(envelope: Envelope): void;
  /** Called about once a second while a large answer or chunk is arriving. Return false to leave it with its sender for now. */
  arriving?(kind: Kind): boolean;
  /** Called if the broker found no subscriber, which means that the request did not run. */
  notDelivered(): void;
  /** Called if the instance, the request or the connection is lost, or the connection is closing. The request may have run. */
  lost(why: "instance" | "request" | "connection" | "closing"): void;
  /** The process that owned the target partition has certainly died. */
  ownerDied?(): void;
  timeout(): void;
}

const SWEEP_MS = 10; // minimum time between two sweeps, so a timeout may be this late
const ANSWERS = new Set<Kind>([KINDS.response, KINDS.error, KINDS.chunk, KINDS.control]);

/** Handles the announcement or a part of a large answer. */
type OnLarge = (envelope: Envelope, pending: Pending | undefined) => void;

/**
 * One wildcard subscription for every answer this process waits for, and one timer for all their deadlines: a request
 * costs a map entry instead of a subscription, a timer and a race.
 */
export class Inbox {
  readonly prefix: string;
  readonly #pending = new ChurnMap<string, Pending>();
  readonly #probes = new Map<string, () => void>();
  readonly #subscription: LinkSubscription;
  readonly #onBadMessage: (error: unknown) => void;
  readonly #ignoreRefusals: () => void;
  readonly #onStray: (envelope: Envelope) => void;
  readonly #onLarge: OnLarge;
  readonly #link: Link;
  /** The subject of the NATS message, a batch of answers, that is being read. */
  #arrivedOn = "";
  #nextFrame = 0;
  /** When the timer fires next. */
  #dueMs = Infinity;
  #timer: NodeJS.Timeout | undefined;
  readonly #visit = (envelope: Envelope): void => {
    const isLarge = !ANSWERS.has(envelope.kind);
    if (isLarge && envelope.kind !== KINDS.large && envelope.kind !== KINDS.part) {
      this.#onBadMessage(new MeshError("BAD_MESSAGE", "Not an answer."));
      return;
    }
    if (nowMs() >= this.#dueMs) this.#timeOutBefore(envelope); // a sweep is overdue
    const pending = this.#pending.get(envelope.id);
    if (pending && this.#link.guard?.answers(this.#arrivedOn, pending.frame) === false) return;
    if (isLarge) this.#onLarge(envelope, pending);
    else if (pending) pending.answer(envelope);
    else if (envelope.kind === KINDS.control) this.#onStray(envelope);
  };

  /** Creates a new reply subject for the next outgoing batch of requests. */
  readonly nextReply = (subject: string): string => {
    const reply = `${this.prefix}.${this.#nextFrame++}`;
    return this.#link.guard?.reply(subject, reply) ?? reply;
  };

  /** @param onStray receives the heartbeats of streams that this process is not reading */
  constructor(
    link: Link,
    prefix: string,
    onBadMessage: (error: unknown) => void,
    onStray: (envelope: Envelope) => void,
    onLarge: OnLarge,
  ) {
    this.#onLarge = onLarge;
    this.#link = link;
    this.#onStray = onStray;
    this.prefix = prefix;
    this.#onBadMessage = onBadMessage;
    this.#subscription = subscribeWithRetry(
      link,
      `${this.prefix}.*`,
      (data, subject) => this.#receive(data, subject),
      {
        paced: true,
        onNoResponders: (subject) => this.#noResponders(subject),
        onRefused: (error) => {
          for (const pending of this.#snapshot()) pending.refused?.(error);
        },
        onRestored: () => undefined,
      },
    );
    this.#ignoreRefusals = link.refusals.listen((subject, error) => this.#refused(subject, error));
  }

  /** The error with which the broker refused the inbox subscription, if any. No answers arrive while it is set. */
  get refusal(): MeshError | undefined {
    return this.#subscription.refusal;
  }

  get size(): number {
    return this.#pending.size;
  }

  add(pending: Pending): void {
    this.#pending.set(pending.id, pending);
    if (pending.deadlineMs < this.#dueMs) this.#sweepAt(pending.deadlineMs);
  }

  has(id: string): boolean {
    return this.#pending.has(id);
  }

  delete(id: string): void {
    this.#pending.delete(id);
  }

  /** Returns a reply subject for a liveness probe. `gone` is called once if the broker answers with "no responders". */
  probe(gone: () => void): string {
    const subject = `${this.prefix}.p${this.#nextFrame++}`;
    this.#probes.set(subject, gone);
    return subject;
  }

  forgetProbe(subject: string): void {
    this.#probes.delete(subject);
  }

  /** Reports every pending request to this instance as lost. */
  instanceGone(instance: string): void {
    for (const pending of this.#snapshot())
      if (pending.target === instance) pending.lost("instance");
  }

  ownerDied(partition: string): void {
    for (const pending of this.#snapshot()) if (pending.target === partition) pending.ownerDied?.();
  }

  /** Reports a request as lost, because its instance neither has it nor has answered it. */
  requestGone(id: string): void {
    this.#pending.get(id)?.lost("request");
  }

  /** Fails the pending requests whose answers the broker has refused to deliver. */
  unanswerable(concerned: (pending: Pending) => boolean, error: MeshError): void {
    for (const pending of this.#snapshot()) if (concerned(pending)) pending.refused?.(error);
  }

  /** The requests that wait for an answer, by instance. */
  requests(): Map<string, string[]> {
    const requests = new Map<string, string[]>();
    for (const { id, target, traceable } of this.#pending.values()) {
      if (target !== undefined && traceable)
        requests.getOrInsertComputed(target, () => []).push(id);
    }
    return requests;
  }

  /** Reports every sent request as lost, because the connection broke. */
  connectionLost(): void {
    for (const pending of this.#snapshot()) {
      if (pending.target !== undefined) pending.lost("connection");
    }
  }

  /** Reports the requests that were sent in the NATS message with this reply subject as not delivered. */
  frameDropped(reply: string): void {
    for (const pending of this.#snapshot()) {
      pending.earlierFrames?.delete(reply);
      if (pending.frame === reply) pending.notDelivered();
    }
  }

  /** The instances that requests wait for. */
  targets(): Set<string> {
    const targets = new Set<string>();
    for (const { target } of this.#pending.values()) if (target !== undefined) targets.add(target);
    return targets;
  }

  /** Ends the process's own requests when it starts to leave. Requests that running handlers wait for stay open. */
  leave(): void {
    for (const pending of this.#snapshot()) if (pending.unattended) pending.lost("closing");
  }

  /** Unsubscribes, and ends all pending requests. */
  close(): void {
    for (const pending of this.#snapshot()) pending.lost("closing");
    clearTimeout(this.#timer);
    this.#subscription.unsubscribe();
    this.#ignoreRefusals();
  }

  #receive(data: Uint8Array, subject: string): void {
    if (data.length === 0) return; // an empty message is a peer's liveness probe, which needs no reply
    this.#arrivedOn = subject;
    try {
      readFrame(data, this.#visit);
    } catch (error) {
      this.#onBadMessage(error);
    }
  }

  /** Fails only the newest batch of requests sent to a refused subject, because earlier batches may still have been permitted. */
  #refused(subject: string, error: MeshError): boolean {
    const all = this.#snapshot();
    const newest = all.findLast((pending) => pending.subject === subject);
    const concerned = all.filter((pending) =>
      pending.subject === subject
        ? pending.frame === newest?.frame
        : pending.creditSubject === subject,
    );
    for (const pending of concerned) pending.refused?.(error);
    return concerned.length > 0;
  }

  #noResponders(subject: string): void {
    const gone = this.#probes.get(subject);
    if (gone) {
      this.#probes.delete(subject);
      gone();
    } else this.frameDropped(subject);
  }

  /** Sets the one timer for all deadlines. A new call's deadline is rarely the earliest, so the timer rarely moves. */
  #sweepAt(deadlineMs: number, atLeastMs = 1): void {
    clearTimeout(this.#timer);
    this.#dueMs = deadlineMs;
    const waitMs = Math.max(Math.ceil(deadlineMs - nowMs()), atLeastMs); // round up, because timers truncate fractions
    const due = (): void => {
      const now = nowMs();
      this.#link.afterArrivals(() => this.#sweep(now)); // read waiting answers first: they are not late just because this process was busy
    };
    this.#timer = setTimeout(due, Math.min(waitMs, MAX_TIMER_MS)).unref();
  }

  /** Times out a request whose answer was sent after the deadline. That answer may only reflect the handler's cancellation. */
  #timeOutBefore({ id, sentAt }: Envelope): void {
    const pending = this.#pending.get(id);
    const now = nowMs();
    const sentMs = now - Math.max(0, nowUs(now) - sentAt) / 1_000;
    if (pending !== undefined && pending.deadlineMs <= sentMs) pending.timeout();
  }

  #sweep(now: number): void {
    this.#dueMs = Infinity;
    for (const pending of this.#snapshot()) if (pending.deadlineMs <= now) pending.timeout();
    let next = Infinity;
    for (const { deadlineMs } of this.#pending.values()) next = Math.min(next, deadlineMs);
    if (next < this.#dueMs) this.#sweepAt(next, SWEEP_MS);
  }

  #snapshot(): Pending[] {
    return [...this.#pending.values()];
  }
}
