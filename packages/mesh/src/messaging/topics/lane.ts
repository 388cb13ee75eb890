import { toMeshError, type MeshError } from "@plexus/core";
import type { Delivery } from "../../transport/jetstream/delivery.ts";
import type { ContinuousPull } from "../../transport/jetstream/continuous-pull.ts";
import type { StoredEvent } from "./stored-event.ts";

/** The services that one partition of a named subscription (a `Lane`) needs from its subscriber. */
export interface LaneOwner {
  /** Decodes a delivery into an event. Throws `BAD_MESSAGE`. */
  event(delivery: Delivery, partition: number): StoredEvent;
  /** Starts handling an event whose turn has come. The owner calls {@link Lane.done} afterwards. */
  admit(event: StoredEvent): void;
  /** Handles a delivery that cannot be decoded. */
  unreadable(delivery: Delivery, lane: Lane, error: MeshError): Promise<void>;
  /** Sends an acknowledgement for a delivery. Returns false if there is no connection. */
  answer(ack: string, answer: Uint8Array): boolean;
}

export const ACK = Buffer.from("+ACK");
export const NAK = Buffer.from("-NAK");
const WORKING = Buffer.from("+WPI");

/** Identifies a stored event. The time is needed because a broker that has lost the end of its stream reuses sequences. */
type Place = Pick<Delivery, "sequence" | "storedAt">;
const NOTHING: Place = { sequence: 0, storedAt: 0 };

/** One partition of a named subscription in one process. The broker delivers a partition's events one at a time. */
export class Lane {
  readonly partition: number;
  readonly #owner: LaneOwner;
  pull: ContinuousPull | undefined;
  /** The event being handled, followed by any that the broker delivered before it ended. */
  readonly #events: StoredEvent[] = [];
  #lastDone = NOTHING;
  /** The last event known to be handled. Events up to it are skipped if a restarted broker has lost their acks and redelivers them. */
  #knownDone = NOTHING;
  /** An acknowledgement that could not be sent. */
  #unsent: string | undefined;
  #stopped = false;

  constructor(owner: LaneOwner, partition: number) {
    this.#owner = owner;
    this.partition = partition;
  }

  /** Handles a delivery from the broker. */
  take(delivery: Delivery): void {
    const { ack, sequence, storedAt, deliveries } = delivery;
    if (this.#stopped) {
      this.#owner.answer(ack, NAK);
      this.pull?.release(delivery);
      return;
    }
    const isIt = (place: Place): boolean =>
      place.sequence === sequence && place.storedAt === storedAt;
    const running = this.#events.find((event) => isIt(event.delivery));
    const known = sequence <= this.#knownDone.sequence && storedAt <= this.#knownDone.storedAt;
    if (!known) this.#knownDone = NOTHING; // stop skipping old events, since an operator may redeliver them on purpose
    if (running || known || (deliveries > 1 && isIt(this.#lastDone))) {
      // A redelivery after a disconnection or a missed heartbeat: this process is handling the event, or has finished it.
      if (running) running.adopt(delivery);
      else this.#owner.answer(ack, ACK);
      this.pull?.release(delivery);
      return;
    }
    let event: StoredEvent;
    try {
      event = this.#owner.event(delivery, this.partition);
    } catch (error) {
      void this.#owner.unreadable(delivery, this, toMeshError(error));
      return;
    }
    this.#events.push(event);
    // An earlier event can still be running if the broker has withdrawn it. Even then, handle one event at a time.
    if (this.#events.length === 1) this.#owner.admit(event);
  }

  /** Reports an event's outcome to the broker, and starts the next event. */
  done(event: StoredEvent, answer: Uint8Array): void {
    const at = this.#events.indexOf(event);
    if (at < 0) return; // the event was already handed back
    this.#events.splice(at, 1);
    this.answer(event.delivery, answer);
    this.pull?.release(event.delivery);
    const next = this.#events[0];
    if (next) this.#owner.admit(next);
  }

  /** Reports a delivery's outcome to the broker. Without a connection, an ACK is kept and sent after the reconnection. */
  answer({ ack, sequence, storedAt }: Place & Pick<Delivery, "ack">, answer: Uint8Array): void {
    const sent = this.#owner.answer(ack, answer);
    if (answer !== ACK) return;
    this.#lastDone = { sequence, storedAt };
    this.#unsent = sent ? undefined : ack;
  }

  /** Tells the broker that this partition's events are still in progress. */
  beat(): void {
    for (const { delivery } of this.#events) this.#owner.answer(delivery.ack, WORKING);
  }

  /** Marks the finished events as done locally, because the broker may have lost their acknowledgements. */
  remember(): void {
    this.#knownDone = this.#lastDone;
  }

  /** After a reconnection, sends any unsent acknowledgement and restarts the pull. */
  restored(): void {
    if (this.#unsent !== undefined && this.#owner.answer(this.#unsent, ACK))
      this.#unsent = undefined;
    this.remember();
    this.pull?.restart();
  }

  /** True if no event is being handled. */
  get idle(): boolean {
    return this.#events.length === 0;
  }

  /** Stops accepting deliveries. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.pull?.drain();
  }

  /** Returns this partition's events to the broker and cancels their handlers, without waiting for them. */
  handBack(reason: MeshError): void {
    for (const event of this.#events.splice(0)) {
      this.#owner.answer(event.delivery.ack, NAK);
      event.cancel(reason);
    }
  }
}
