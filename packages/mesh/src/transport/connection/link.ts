import { Buffer } from "node:buffer"; // imported because the global is a getter
import { PermissionViolationError, type Msg, type NatsConnection } from "@nats-io/transport-node";
import { MeshError, settledWithin } from "@plexus/core";
import type { Guard } from "./guard.ts";
import { Incoming, outgoingHeaders } from "./messages.ts";
import { Pacer } from "./pacer.ts";
import { nowMs } from "../../base/clock.ts";
import { atTurnEnd } from "../../base/turn-end.ts";
import { Dialer, type LinkOptions } from "./dialer.ts";
import {
  MovableConnection,
  type UnansweredRequests,
  type LineSubscription,
} from "./movable-connection.ts";
import { ASK_USER, Renewal, type RenewalEvents } from "./renewal.ts";
import { LameDuck, type LameDuckEvents } from "./lame-duck.ts";
import { PauseDetector } from "./pause-detector.ts";
import { Outage } from "./outage.ts";
import { Refusals, type Interest } from "../permissions/refusals.ts";
import type {
  LinkEvents,
  LinkSubscription,
  OnMessage,
  RawMessage,
  SubscribeOptions,
} from "./link-types.ts";

export type * from "./link-types.ts";
export type { LinkOptions };

const PATIENCE_MS = 5_000; // longest wait for a broker that should answer at once
const NO_PATIENCE_MS = 500; // longest wait after the broker has failed to answer once
const RETIRE_MS = 6_000; // an old connection stays open this long, so that the NATS client's own requests on it can finish
const REPORT_PERIOD_MS = 60_000;

/** One connection to the broker: the narrow part of the NATS client that the mesh uses on its hot path. */
export class Link {
  /** The configured JetStream domain that stores the mesh. Undefined means the server's own domain. */
  readonly domain: string | undefined;
  /** The actual domain that stores the mesh, even if it is the server's own. "" for an unnamed domain, undefined until known. */
  keeper: string | undefined;
  /** The subject prefix of the JetStream API. */
  readonly api: string;
  /** Tracks the operations that the broker refuses on this connection. */
  readonly refusals: Refusals = new Refusals(this);
  /** Seals and opens messages. Undefined if the process has no identity. */
  guard: Guard | undefined;
  /** The mesh's name, used to tell its streams from others. */
  mesh = "";
  /** The largest batch that may be requested from a consumer. */
  mostAsked = Infinity;
  /** The default size limit of new streams, in bytes. If undefined, the account's limit applies. */
  streamBytes: number | undefined;
  /** Set while a tap is active. It sees each write to a stream, and the function that it returns is called once the write is stored. */
  onStoring: ((subject: string, data: Uint8Array) => (() => void) | undefined) | undefined;
  /** Detects pauses of this process, and checks whether the connection has survived them. */
  readonly pauseDetector: PauseDetector;
  readonly #events: LinkEvents;
  readonly #pacer = new Pacer();
  #patienceMs = PATIENCE_MS;
  readonly #outage: Outage;
  readonly #dialer: Dialer;
  readonly #movable: MovableConnection;
  readonly #retired = new Set<NatsConnection>();
  #renewal: Renewal | undefined;
  #lameDuck: LameDuck | undefined;
  #connected = true;
  #closing = false;
  #reportedMs = -Infinity;
  #ping: { readonly sentMs: number; readonly answeredMs: Promise<number> } | undefined;

  private constructor(
    connection: NatsConnection,
    dialer: Dialer,
    events: LinkEvents,
    domain?: string,
  ) {
    this.#movable = new MovableConnection(connection);
    this.#dialer = dialer;
    this.domain = domain;
    this.refusals.domain = this.domain;
    this.api = domain === undefined ? "$JS.API" : `$JS.${domain}.API`;
    this.#events = events;
    this.#outage = new Outage(dialer, events);
    this.pauseDetector = new PauseDetector(this, dialer, () => events.stoodStill?.());
    void this.#follow(connection);
  }

  /**
   * Connects, trying again until `timeoutMs` has passed. Throws `NOT_CONNECTED`, `UNAUTHORIZED` for credentials that the broker
   * refuses, `INVALID_INPUT` for options that cannot be used.
   */
  static async open(options: LinkOptions, events: LinkEvents): Promise<Link> {
    const dialer = new Dialer(options, (error) => events.error(error));
    return new Link(await dialer.connect(), dialer, events, options.domain);
  }

  /** The current NATS connection. Do not cache it: it is replaced when credentials are renewed or its broker shuts down. */
  get connection(): NatsConnection {
    return this.#movable.connection;
  }

  /** Calls `prepare` with the current NATS connection, and with each that replaces it. */
  eachConnection(prepare: (connection: NatsConnection) => void): void {
    this.#movable.prepare = prepare;
    prepare(this.connection);
  }

  /** True while the link switches to a new NATS connection and drops duplicates, so that two identical messages may be mistaken for one. */
  get renewing(): boolean {
    return this.#movable.comparing;
  }

  /** From now on, moves to a new connection whenever there are newer credentials, or the broker announces its shutdown. */
  keepMoving(unanswered: UnansweredRequests, events: RenewalEvents & LameDuckEvents): void {
    const error = (cause: Error): void => this.#events.error(cause);
    const connection = () => (this.connected ? this.connection : undefined);
    const moveTo = (next: NatsConnection): Promise<void> =>
      this.#movable.moveTo(next, unanswered, {
        error,
        moved: (old, whole) => this.#moved(old, whole),
      });
    const holder = { connection, moveTo, error };
    this.#lameDuck = new LameDuck(this.#dialer, holder, events);
    if (!this.connection.info?.auth_required && !this.#dialer.hasFiles) return;
    this.refusals.listen((subject) => subject === ASK_USER);
    this.#renewal = new Renewal(this.#dialer, holder, events);
  }

  /** The error with which the broker refuses this process's reconnection. Undefined while connected, or if the broker is just down. */
  get refusal(): MeshError | undefined {
    return this.#outage.refusal;
  }

  get connected(): boolean {
    return this.#connected && !this.#closing;
  }

  /** True once {@link close} was called: this connection does not come back. */
  get closed(): boolean {
    return this.#closing;
  }

  /** True if the broker is part of a cluster, where the other brokers learn of a change a moment later. */
  get clustered(): boolean {
    return this.connection.info?.cluster !== undefined;
  }

  /** Reports an error that concerns the whole connection, at most once a minute. */
  reportError(error: MeshError): void {
    const now = nowMs();
    if (now < this.#reportedMs + REPORT_PERIOD_MS) return;
    this.#reportedMs = now;
    this.#events.error(error);
  }

  /** The subject for a write to a bucket. Leaf nodes forward `$KV.…` only with a domain prefix (ADR-19 of NATS). */
  toBucket(subject: string): string {
    return this.domain === undefined ? subject : `${this.api}.${subject}`;
  }

  /** False only if JetStream is certainly unavailable. A server without JetStream may forward requests to servers that have it. */
  get mayHaveJetStream(): boolean {
    return this.connection.info?.jetstream || this.clustered || this.domain !== undefined;
  }

  /** The largest message the broker takes, in bytes. */
  get maxPayload(): number {
    return (this.connection.info?.max_payload ?? 1_048_576) - (this.guard?.overhead ?? 0);
  }

  /**
   * Hands a copy of a message to the client. Returns false, and drops the message, if there is no connection.
   * @param isLasting true if the caller never changes the bytes, which then need no copy
   */
  publish(
    subject: string,
    data: Uint8Array,
    reply?: string,
    headers?: Readonly<Record<string, string>>,
    isLasting = false,
  ): boolean {
    if (!this.connected) return false;
    if (this.guard !== undefined) {
      const sealed = this.guard.outgoing(subject, data, reply, headers);
      if (sealed === undefined) return true; // the message may not be sent: behave as if the broker had refused it
      ({ data, headers } = sealed);
    }
    if (!isLasting || this.guard !== undefined) data = Buffer.from(data);
    if (headers === undefined) {
      this.#movable.publish(subject, data, reply === undefined ? undefined : { reply });
      return true;
    }
    this.#movable.publish(subject, data, {
      headers: outgoingHeaders(headers),
      ...(reply === undefined ? {} : { reply }),
    });
    return true;
  }

  subscribe(
    subject: string,
    onMessage: OnMessage,
    options: SubscribeOptions = {},
  ): LinkSubscription {
    const { onNoResponders, paced = false } = options;
    const mixed = options.queue === undefined ? undefined : () => this.renewing;
    onMessage = this.guard?.incoming(subject, onMessage, mixed) ?? onMessage;
    this.#assertOpen();
    const { refusals } = this;
    const interest = refusals.expect(subject, options.onRefused);
    const subscription = this.#movable.subscribe(subject, {
      ...(options.queue === undefined ? {} : { queue: options.queue }),
      callback: (error, message) => {
        if (error) return refusals.refuse(interest, error);
        if (!paced) return this.#deliver(message, onMessage, onNoResponders);
        this.#pacer.arrive({
          size: message.data.length,
          handle: () => this.#deliver(message, onMessage, onNoResponders),
        });
      },
    });
    return this.#subscribed(subscription, interest);
  }

  /** Like {@link subscribe}, for high-volume subscriptions whose handler decodes only the fields that it needs. */
  stream(
    subject: string,
    onMessage: (message: RawMessage) => void,
    onRefused?: (error: MeshError) => void,
  ): LinkSubscription {
    this.#assertOpen();
    const { refusals } = this;
    const interest = refusals.expect(subject, onRefused);
    const subscription = this.#movable.subscribe(subject, {
      callback: (error, message) => {
        if (error) return refusals.refuse(interest, error);
        try {
          onMessage(new Incoming(message));
        } catch (thrown) {
          this.#events.error(thrown as Error); // never throw into nats.js; see #deliver()
        }
      },
    });
    return this.#subscribed(subscription, interest);
  }

  /**
   * Resolves when the broker has seen everything published so far, however long that takes; `NOT_CONNECTED` when the
   * connection breaks first.
   */
  async flush(): Promise<void> {
    try {
      if (!this.#connected) throw new Error("there is no connection");
      await this.#movable.flush();
    } catch (cause) {
      const why = cause instanceof Error ? cause.message : String(cause);
      throw new MeshError("NOT_CONNECTED", `The broker did not confirm: ${why}.`, { cause });
    }
  }

  /** Resolves to the time at which the broker has answered a ping. Callers within `shareMs` share one. */
  ping(shareMs: number): Promise<number> {
    const sentMs = nowMs();
    if (!this.#ping || sentMs - this.#ping.sentMs > shareMs)
      this.#ping = { sentMs, answeredMs: this.flush().then(nowMs) };
    return this.#ping.answeredMs;
  }

  /** Flushes with a timeout. Resolves true if the broker has received everything. */
  async settle(): Promise<boolean> {
    return this.#connected && this.#patiently(this.#movable.flush());
  }

  /** Flushes and closes; gives up on a broker that does not answer. */
  async close(): Promise<void> {
    if (this.#closing) return;
    this.#closing = true;
    this.#renewal?.close();
    this.pauseDetector.close();
    if (this.#movable.moving) await this.#movable.moving;
    for (const old of this.#retired) await old.close();
    if (this.#connected) await this.#patiently(this.connection.drain());
    await this.connection.close();
    this.#connected = false;
  }

  /** Runs `work` after the messages that have already arrived are handled. After a stall, timers fire before the socket is read. */
  afterArrivals(work: () => void): void {
    atTurnEnd(() => this.#pacer.arrive({ size: 0, handle: work }));
  }

  #subscribed(subscription: LineSubscription, interest: Interest): LinkSubscription {
    const { refusals } = this;
    return {
      get refusal() {
        return interest.refusal;
      },
      drain: async () => {
        refusals.forget(interest);
        if (!this.#connected) subscription.unsubscribe();
        else if (!subscription.isClosed()) await this.#patiently(subscription.drain());
        await this.#pacer.settled();
      },
      unsubscribe: () => {
        refusals.forget(interest);
        subscription.unsubscribe();
      },
    };
  }

  #assertOpen(): void {
    if (!this.#closing) return;
    throw new MeshError("NOT_CONNECTED", "This connection to the mesh is closed.");
  }

  /** Delivers a message and catches all errors, because a throw into nats.js would end its read loop and silence the connection. */
  #deliver(
    message: Msg,
    onMessage: OnMessage,
    onNoResponders: ((subject: string) => void) | undefined,
  ): void {
    try {
      const { data, subject, reply, headers } = new Incoming(message);
      if (onNoResponders && data.length === 0 && headers?.code === 503) onNoResponders(subject);
      else onMessage(data, subject, reply, headers);
    } catch (error) {
      this.#events.error(error as Error);
    }
  }

  /** Waits for the broker with a timeout, which is shortened after the broker has once failed to answer in time. */
  async #patiently(work: Promise<unknown>): Promise<boolean> {
    const done = work.then(
      () => {
        this.#patienceMs = PATIENCE_MS;
        return true;
      },
      () => false,
    );
    if (await settledWithin(done, this.#patienceMs)) return done;
    this.#patienceMs = NO_PATIENCE_MS;
    return false;
  }

  #moved(old: NatsConnection, whole: boolean): void {
    this.#retired.add(old);
    void old.closed().then(() => this.#retired.delete(old));
    setTimeout(() => void old.close(), whole ? RETIRE_MS : 0).unref();
    void this.#follow(this.connection);
    this.#renewal?.reconnected();
    if (this.connection.info?.ldm) this.#lameDuck?.announced();
    if (whole && this.#connected) return void this.refusals.renew();
    this.#lost(old.getServer()); // make everything restart, as after any broken connection
    this.connection.reconnect().catch(() => undefined);
  }

  #lost(server: string): void {
    if (!this.#connected || this.#closing) return;
    this.#connected = false;
    this.#outage.begin();
    this.#events.lost(server);
  }

  async #follow(connection: NatsConnection): Promise<void> {
    const events = this.#events;
    for await (const status of connection.status()) {
      if (connection !== this.connection) {
        if (status.type === "disconnect") void connection.close();
      } else if (status.type === "disconnect" || status.type === "staleConnection") {
        this.#lost("server" in status ? status.server : "");
      } else if (status.type === "reconnect") {
        if (this.#connected) continue; // the client emits this once for each attempt that the broker refused
        this.#connected = true;
        this.#ping = undefined;
        this.#outage.end();
        this.#renewal?.reconnected();
        void this.refusals.renew();
        events.restored(status.server);
      } else if (status.type === "ldm") this.#lameDuck?.announced();
      else if (status.type === "error") {
        if (this.#closing && isTidying(status.error)) continue;
        // While still connected, this is an expiry of the credentials, which the reconnection renews.
        if (!this.#connected && this.#outage.explains(status.error)) continue;
        const unreported = this.refusals.handleError(status.error);
        if (unreported) events.error(unreported);
      }
    }
    if (connection === this.connection) this.#outage.end();
  }
}

/** True for a refused consumer deletion, which is harmless because the consumer expires by itself. */
function isTidying(error: Error): boolean {
  return (
    error instanceof PermissionViolationError && error.subject.includes(".API.CONSUMER.DELETE.")
  );
}
