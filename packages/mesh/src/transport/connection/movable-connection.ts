import { setImmediate as turn } from "node:timers/promises";
import type { Msg, NatsConnection, PublishOptions, Subscription } from "@nats-io/transport-node";
import { MeshError, oneAtATime, settledWithin, sleep } from "@plexus/core";
import { Overlap } from "./overlap.ts";

interface Listening {
  readonly queue?: string;
  readonly callback: (error: Error | null, message: Msg) => void;
}

/** A subscription that moves with its {@link MovableConnection}. */
export type LineSubscription = Pick<Subscription, "drain" | "unsubscribe" | "isClosed">;

/** The requests that a process has not answered yet. */
export interface UnansweredRequests {
  /** One of the process's own subjects, on which an empty message is ignored. */
  readonly probe: string;
  /** The reply subjects of the unanswered requests. */
  replies(): Iterable<string | undefined>;
}

interface Entry extends Listening {
  readonly subject: string;
  /** The NATS subscription on the current connection. `next` is its counterpart on the new connection during a switch. */
  current?: Subscription | undefined;
  next?: Subscription | undefined;
  overlap?: Overlap | undefined;
}

interface Move {
  readonly to: NatsConnection;
  readonly ended: PromiseWithResolvers<void>;
  readonly replies: Set<string | undefined>;
  /** The outgoing messages that wait for the new connection. Undefined until publishing on the old connection has stopped. */
  held?: [subject: string, data: Uint8Array, options: PublishOptions | undefined][];
}

interface MoveListener {
  /** Called as soon as the new connection is in use. `whole` is false if a connection broke, so that messages may be lost. */
  moved(old: NatsConnection, whole: boolean): void;
  error(error: Error): void;
}

const NOTHING = new Uint8Array(0);
const OVERLAP_MS = 50; // time for messages that the broker has already routed to arrive
const SPREAD_MS = 250; // time for a new subscription to reach every broker of a cluster
const ROUTE_MS = 100; // time for a forwarded message to reach the other brokers, even busy ones
const LATE_TWIN_MS = 500;
const PATIENCE_MS = 5_000;
const LAST_CHANCE_MS = 250; // extra wait, in case this process stalled and has not read the answer yet

/** Publishes and subscribes on a connection that can be replaced by another without losing or duplicating a message. */
export class MovableConnection {
  /** Called with each later connection, before anything is published on it. */
  prepare: ((connection: NatsConnection) => void) | undefined;
  #connection: NatsConnection;
  readonly #entries = new Set<Entry>();
  #move: Move | undefined;
  #comparing = false;
  readonly #inTurn = oneAtATime();

  constructor(connection: NatsConnection) {
    this.#connection = connection;
  }

  get connection(): NatsConnection {
    return this.#connection;
  }

  /** True during a switch of connections, when deduplication may mistake two identical messages for one. */
  get comparing(): boolean {
    return this.#comparing;
  }

  /** Resolves when the running switch to a new connection has ended. Undefined if no switch is running. */
  get moving(): Promise<void> | undefined {
    return this.#move?.ended.promise;
  }

  /** `data` must not change, because the client references it until it writes. */
  publish(subject: string, data: Uint8Array, options?: PublishOptions): void {
    const held = this.#move?.held;
    if (held === undefined) this.#connection.publish(subject, data, options);
    else held.push([subject, data, options]);
  }

  flush(): Promise<void> {
    return this.#move?.held ? this.moving!.then(() => this.flush()) : this.#connection.flush();
  }

  subscribe(subject: string, listening: Listening): LineSubscription {
    const entry: Entry = { subject, ...listening };
    const move = this.#move;
    if (move?.held) entry.next = this.#listen(entry, move.to);
    else {
      entry.current = this.#listen(entry, this.#connection);
      if (move) void this.#doubleLate(entry, move).catch(() => undefined); // if this fails, the connection switch fails too
    }
    this.#entries.add(entry);
    return {
      isClosed: () => !this.#entries.has(entry),
      unsubscribe: () => this.#end(entry),
      drain: async () => {
        if (this.#move) await this.moving;
        if (this.#entries.delete(entry)) await entry.current?.drain();
      },
    };
  }

  /**
   * Moves to another connection, one move at a time. If the broker refuses a subscription there, the old connection stays and the
   * promise rejects. The caller must then close the new connection.
   */
  moveTo(to: NatsConnection, unanswered: UnansweredRequests, on: MoveListener): Promise<void> {
    return this.#inTurn(() => this.#moveTo(to, unanswered, on));
  }

  async #moveTo(
    to: NatsConnection,
    unanswered: UnansweredRequests,
    on: MoveListener,
  ): Promise<void> {
    const old = this.#connection;
    if (old.isClosed() || old.isDraining()) {
      throw new MeshError("NOT_CONNECTED", "This connection to the mesh is closed.");
    }
    const move: Move = {
      to,
      ended: Promise.withResolvers(),
      replies: new Set(unanswered.replies()),
    };
    this.#move = move;
    this.#comparing = true;
    try {
      await this.#listenOnBoth(move);
      for (const reply of unanswered.replies()) move.replies.add(reply);
      move.held = [];
      const whole = await this.#leaveOld(move).then(
        () => true,
        () => false,
      );
      this.#takeOver(move, unanswered.probe, (error) => on.error(error));
      on.moved(old, whole);
      await new Promise((resolve) => setTimeout(resolve, LATE_TWIN_MS).unref());
      await confirmed(to.flush()).catch(() => undefined); // a stalled process may still have unread duplicates
    } finally {
      for (const entry of this.#entries) {
        entry.next?.unsubscribe();
        entry.next = entry.overlap = undefined;
      }
      this.#move = undefined;
      this.#comparing = false;
      move.ended.resolve();
    }
  }

  async #listenOnBoth(move: Move): Promise<void> {
    let refusal: Error | undefined;
    void (async () => {
      for await (const status of move.to.status()) {
        if (status.type === "error") refusal ??= status.error;
      }
    })();
    for (const entry of this.#entries) {
      if (this.#expectTwins(entry, move)) entry.next = this.#listen(entry, move.to);
    }
    await confirmed(move.to.flush());
    await sleep(this.#sameBroker(move) ? OVERLAP_MS : SPREAD_MS);
    await confirmed(this.#connection.flush());
    if (refusal) throw refusal;
  }

  /** Resolves when the broker has received everything published on the old connection, and has sent its last message there. */
  async #leaveOld(move: Move): Promise<void> {
    // A queue group's message goes to only one connection, so join the groups as late as possible.
    for (const entry of this.#entries) entry.next ??= this.#listen(entry, move.to);
    await confirmed(move.to.flush());
    if (!this.#sameBroker(move)) await sleep(ROUTE_MS); // so that no broker sees a queue group without members
    const leaving = [...this.#entries].flatMap(({ current }) => current?.drain() ?? []);
    await confirmed(Promise.all([...leaving, this.#connection.flush()]));
    if (!this.#sameBroker(move)) await sleep(ROUTE_MS); // so that new messages do not overtake those that the old broker forwarded
    await confirmed(move.to.flush());
    await turn(); // let the client report any refusals
  }

  #takeOver(
    { to, replies, held = [], ended }: Move,
    probe: string,
    failed: (error: Error) => void,
  ) {
    this.prepare?.(to);
    this.#connection = to;
    this.#move = undefined;
    const send = (subject: string, data: Uint8Array, options?: PublishOptions): void => {
      try {
        to.publish(subject, data, options);
      } catch (error) {
        failed(error as Error);
      }
    };
    // With `allow_responses`, only a connection that received a request may answer it, so forward open requests to the new one.
    for (const reply of replies)
      if (reply && !reply.startsWith("$")) send(probe, NOTHING, { reply });
    for (const message of held) send(...message);
    for (const entry of this.#entries) {
      if (entry.current?.isClosed() === false) entry.current.unsubscribe();
      entry.current = entry.next;
      entry.next = undefined;
    }
    for (const { overlap } of this.#entries) overlap?.oldEnded();
    ended.resolve();
  }

  #sameBroker({ to }: Move): boolean {
    return to.info?.server_id === this.#connection.info?.server_id;
  }

  /** Copies a subscription made during a connection switch to the new connection. The old one must have it first, to keep the order. */
  async #doubleLate(entry: Entry, move: Move): Promise<void> {
    if (!this.#expectTwins(entry, move)) return;
    await this.#connection.flush();
    if (this.#move === move && entry.current) entry.next ??= this.#listen(entry, move.to);
  }

  /** Sets up deduplication for a subscription. Returns false for a queue group member, which gets no duplicates. */
  #expectTwins(entry: Entry, move: Move): boolean {
    if (entry.queue !== undefined) return false;
    entry.overlap = new Overlap((message) => {
      if (entry.current) entry.callback(null, message);
    }, !this.#sameBroker(move));
    return true;
  }

  #listen(entry: Entry, connection: NatsConnection): Subscription {
    return connection.subscribe(entry.subject, {
      ...(entry.queue === undefined ? {} : { queue: entry.queue }),
      callback: (error, message) => {
        if (error) this.#refused(entry, connection, error, message);
        else if (this.#comparing) this.#compare(entry, connection, message);
        else entry.callback(null, message);
      },
    });
  }

  #compare({ overlap, callback }: Entry, connection: NatsConnection, message: Msg): void {
    const old = this.#move !== undefined && connection !== this.#move.to;
    if (old) this.#move!.replies.add(message.reply);
    if (overlap === undefined) callback(null, message);
    else if (old) overlap.fromOld(message);
    else overlap.fromNew(message);
  }

  #refused(entry: Entry, connection: NatsConnection, error: Error, message: Msg): void {
    if (connection !== this.#connection && !this.#move?.held) return; // a refusal on the new connection aborts the switch instead
    this.#end(entry);
    entry.callback(error, message);
  }

  #end(entry: Entry): void {
    this.#entries.delete(entry);
    entry.current?.unsubscribe();
    entry.next?.unsubscribe();
    entry.current = entry.next = undefined;
  }
}

async function confirmed(work: Promise<unknown>): Promise<void> {
  const settled =
    (await settledWithin(work, PATIENCE_MS)) || (await settledWithin(work, LAST_CHANCE_MS));
  if (settled) await work;
  else throw new MeshError("NOT_CONNECTED", "The broker does not answer.");
}
