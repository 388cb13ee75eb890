import { ChurnMap, MeshError, toMeshError, settledWithin } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { LEADER_REMEDY, unknownOutcome } from "./error.ts";
import { LeaderChanges } from "./leader-changes.ts";
import { subscribeWithRetry } from "../connection/retrying-subscription.ts";
import type { Headers, Link, LinkSubscription, OnMessage } from "../connection/link.ts";

/** The callbacks of a request that waits for its answer. */
export interface Waiting {
  /** The request's size, counted against the limit on bytes in flight. */
  readonly bytes: number;
  /** Receives one of several answers. Returns false for the last one, which then goes to {@link answer}. */
  part?(data: Uint8Array, headers: Headers | undefined): boolean;
  answer(data: Uint8Array, headers: Headers | undefined): void;
  fail(error: MeshError): void;
}

/** A request to the broker. */
export interface BrokerRequest {
  readonly subject: string;
  readonly data: Uint8Array;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** The reply subject, if other processes should also see the answer. It must match the constructor's `witnessed` pattern. */
  readonly witness?: string | undefined;
  /** How long the broker may take. Default: as for all requests. */
  readonly timeoutMs?: number | undefined;
}

interface UnderWay {
  readonly subject: string;
  readonly timeoutMs: number;
  readonly deadlineMs: number;
  readonly waiting: Waiting;
}

const SWEEP_MS = 100;
const LONG_MS = 3_000;
const MAX_IN_FLIGHT = 4_096;
const MAX_BYTES_IN_FLIGHT = 32 * 1024 * 1024;

/**
 * Requests to the broker and their answers. Every answer comes to one wildcard subscription, so that a request costs a map entry
 * (nats.js makes a timer, a race and an Error for each).
 */
export class Requests {
  readonly #link: Link;
  readonly #leaders: LeaderChanges;
  readonly #prefix: string;
  readonly #timeoutMs: number;
  readonly #underWay = new ChurnMap<string, UnderWay>();
  readonly #subscriptions: readonly LinkSubscription[];
  readonly #ignoreRefusals: () => void;
  /** The error with which the broker refused the reply subscription, if any. */
  #refusal: MeshError | undefined;
  #next = 0;
  /**
   * Ids of answered requests, which are reused because the broker caches the routing of known subjects. They are not reused in a cluster,
   * where a hung leader that does not know of its successor may send a second answer.
   */
  readonly #spare: string[] = [];
  #bytes = 0;
  #timer: NodeJS.Timeout | undefined;
  #room: (() => void)[] = [];

  /**
   * See the constructor of `JetStream`.
   * @param late receives answers to requests that were given up or already answered
   */
  constructor(
    link: Link,
    prefix: string,
    witnessed: string | undefined,
    timeoutMs: number,
    late: (data: Uint8Array) => void,
  ) {
    this.#link = link;
    this.#leaders = LeaderChanges.of(link);
    this.#prefix = prefix;
    this.#timeoutMs = timeoutMs;
    this.#ignoreRefusals = link.refusals.listen((subject, error) => this.#refused(subject, error));
    const options = {
      onRefused: (error: MeshError): void => {
        this.#refusal = error;
        for (const id of this.#underWay.keys()) this.#take(id)?.fail(error);
      },
      onRestored: (): void => {
        this.#refusal = undefined;
      },
    };
    const receive: OnMessage = (data, subject, _reply, headers) => {
      const id = subject.slice(prefix.length + 1);
      if (this.#underWay.get(id)?.waiting.part?.(data, headers)) return;
      const waiting = this.#take(id);
      if (waiting === undefined) return late(data);
      if (!link.clustered) this.#spare.push(id);
      try {
        waiting.answer(data, headers);
      } catch (error) {
        waiting.fail(toMeshError(error)); // the answer is unreadable, and no other will come
      }
    };
    const own = [subscribeWithRetry(link, `${prefix}.*`, receive, options)];
    if (witnessed !== undefined) {
      const witness: OnMessage = (data, subject, _reply, headers) => {
        if (this.#underWay.get(subject)?.waiting.part?.(data, headers)) return;
        const waiting = this.#take(subject);
        if (waiting === undefined) late(data);
        else waiting.answer(data, headers);
      };
      own.push(subscribeWithRetry(link, witnessed, witness, options));
    }
    this.#subscriptions = own;
  }

  /** True if a request has to wait for {@link room}. */
  get isFull(): boolean {
    return this.#underWay.size >= MAX_IN_FLIGHT || this.#bytes >= MAX_BYTES_IN_FLIGHT;
  }

  /** Resolves when enough requests are answered to make room for another. */
  async room(): Promise<void> {
    while (this.isFull) await new Promise<void>((resolve) => this.#room.push(resolve));
  }

  /** Retries the refused reply subscription before sending, because the permission may have been granted since. */
  async #sendIfGranted(request: BrokerRequest, waiting: Waiting): Promise<void> {
    try {
      await settledWithin(this.#link.refusals.renew(), this.#timeoutMs);
      if (this.#refusal) throw this.#refusal;
      this.send(request, waiting);
    } catch (error) {
      waiting.fail(toMeshError(error));
    }
  }

  send(request: BrokerRequest, waiting: Waiting): void {
    const { subject, data, headers, witness, timeoutMs = this.#timeoutMs } = request;
    if (this.#refusal?.code === "UNAUTHORIZED")
      return void this.#sendIfGranted({ ...request, data: Uint8Array.from(data) }, waiting);
    if (this.#refusal) return waiting.fail(this.#refusal);
    if (this.#link.renewing) this.#spare.length = 0; // fresh ids during a connection switch, so that no answer looks like a duplicate
    const id = witness ?? this.#spare.pop() ?? String(this.#next++);
    this.#underWay.set(id, { subject, timeoutMs, deadlineMs: nowMs() + timeoutMs, waiting });
    this.#bytes += waiting.bytes;
    this.#timer ??= setInterval(() => this.#sweep(), SWEEP_MS).unref();
    if (this.#link.publish(subject, data, witness ?? `${this.#prefix}.${id}`, headers)) return;
    this.#take(id);
    waiting.fail(new MeshError("NOT_CONNECTED", `${subject}: not sent, there is no broker.`));
  }

  /** Fails all requests in flight, whose outcome is unknown after the connection has broken. */
  connectionLost(): void {
    this.#spare.length = 0; // the next broker may be part of a cluster
    this.#failAll("the connection to the broker broke");
  }

  close(): void {
    this.#failAll("this connection to the mesh is closed");
    this.#ignoreRefusals();
    for (const subscription of this.#subscriptions) subscription.unsubscribe();
  }

  /** Fails only the newest request on a refused subject, because earlier ones may still have been permitted. */
  #refused(subject: string, error: MeshError): boolean {
    let newest: string | undefined;
    for (const [id, underWay] of this.#underWay) if (underWay.subject === subject) newest = id;
    if (newest === undefined) return false;
    this.#take(newest)?.fail(error);
    return true;
  }

  #take(id: string): Waiting | undefined {
    const waiting = this.#underWay.get(id)?.waiting;
    if (waiting === undefined) return undefined;
    this.#underWay.delete(id);
    this.#bytes -= waiting.bytes;
    if (this.#room.length > 0) this.#room.shift()!();
    return waiting;
  }

  #sweep(): void {
    const now = nowMs();
    for (const [id, request] of this.#underWay) {
      const { subject, deadlineMs, timeoutMs } = request;
      if (this.#leaders.hasLost(request, deadlineMs - timeoutMs)) {
        this.#take(id)?.fail(unanswered(subject, "the stream's leader has changed"));
        continue;
      }
      if (deadlineMs > now) continue;
      const why = `the broker has not confirmed within ${Math.round(timeoutMs)} ms`;
      this.#take(id)?.fail(unanswered(subject, why));
      if (this.#link.clustered && timeoutMs >= LONG_MS) this.#link.reportError(silent(timeoutMs));
    }
    if (this.#underWay.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #failAll(why: string): void {
    for (const [id, { subject }] of this.#underWay) this.#take(id)?.fail(unanswered(subject, why));
  }
}

function unanswered(subject: string, why: string): MeshError {
  const read = /^\$JS\.(?:\S+?\.)??API\.(?:DIRECT\.GET|STREAM\.MSG\.GET|\w+\.INFO)\.([^.]+)/.exec(
    subject,
  );
  if (read === null) return unknownOutcome(why);
  return new MeshError("TIMEOUT", `Stream ${read[1]} could not be read: ${why}.`, {
    retryable: true,
    details: { broker: true },
  });
}

function silent(ms: number): MeshError {
  const text = `JetStream has not answered for ${Math.round(ms)} ms, or has no leader. ${LEADER_REMEDY}`;
  return new MeshError("NOT_CONNECTED", text);
}
