import type { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { HANDLED, HandledRanges } from "../../messaging/topics/handled-ranges.ts";
import { isExpiryMarker } from "../../messaging/topics/read-stored.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { ConsumerInfo } from "../../transport/jetstream/broker-api.ts";
import { ContinuousPull } from "../../transport/pulling/continuous-pull.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import type { ConsumerAddress } from "../../transport/pulling/pull-requests.ts";
import { EPOCH } from "../../transport/stores/topic-store.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";

/** The services that one partition of a named subscription (a `Lane`) needs from its subscriber. */
export interface LaneOwner {
  event(delivery: Delivery, lane: Lane): OpenEvent;
  /** Starts handling an event whose turn has come. The owner calls {@link Lane.done} afterwards. */
  admit(event: OpenEvent): void;
  /** Acknowledges an event without its handler. */
  skip(event: OpenEvent): void;
  /** Called when the consumer does not answer. The lane then waits for {@link Lane.resume}. */
  failed(why: string): void;
}

export const ACK = Buffer.from("+ACK");
export const NAK = Buffer.from("-NAK");
const WORKING = Buffer.from("+WPI");
const OPTIONS = { window: 256 }; // messages requested per partition; the broker still sends one at a time
const EPOCH_MS = 1_000; // how long the epoch is trusted while the deliveries show no sign of a rewind

/** Identifies a stored event. The time is needed because a broker that has lost the end of its stream reuses sequences. */
type Place = Pick<Delivery, "sequence" | "storedAt">;
const NOTHING: Place = { sequence: 0, storedAt: 0 };

/** One partition of a named subscription in one process. The broker delivers a partition's events one at a time. */
export class Lane {
  readonly partition: number;
  readonly restoredUpTo: number;
  /** The event being handled, followed by any that the broker delivered before it ended. */
  readonly events: OpenEvent[] = [];
  readonly #owner: LaneOwner;
  readonly #services: TopicServices;
  readonly #address: ConsumerAddress;
  #pull: ContinuousPull | undefined;
  #draining: Promise<unknown> | undefined;
  #lastDone = NOTHING;
  /** The last event known to be handled. Events up to it are skipped if a restarted broker has lost their acks and redelivers them. */
  #knownDone = NOTHING;
  /** An acknowledgement that could not be sent. */
  #unsent: string | undefined;
  #epoch: string;
  #epochUntilMs = -Infinity;
  #lastSequence = 0;
  #lastDelivery = 0;
  #lastDeliveryMs = -Infinity;
  /** The events that a listener has handled while it replaced this subscription. */
  #handled: HandledRanges | undefined;
  /** True if a listener may have been rolled back since the consumer's metadata were read. */
  #mayBeAdvanced = true;
  #stopped = false;

  constructor(
    owner: LaneOwner,
    services: TopicServices,
    address: ConsumerAddress & {
      readonly epoch?: string | undefined;
      readonly restoredUpTo?: number;
    },
    partition: number,
  ) {
    this.#owner = owner;
    this.#services = services;
    this.#address = address;
    this.#epoch = address.epoch ?? "";
    this.partition = partition;
    this.restoredUpTo = address.restoredUpTo ?? 0;
  }

  /** Starts pulling. */
  open(): void {
    if (this.#stopped) return;
    const inbox = `${this.#services.nextInbox("evt")}.p${this.partition}`;
    this.#pull = new ContinuousPull(this.#services.runtime.link, inbox, this.#address, OPTIONS, {
      take: (delivery) => this.#take(delivery),
      failed: (why) => this.#owner.failed(why),
    });
  }

  /** Stops pulling. A delivery in transit still arrives. */
  close(): void {
    if (this.#pull) this.#draining = this.#pull.drain().catch(() => undefined);
    this.#pull = undefined;
  }

  /** Stops pulling for good. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.close();
    await this.#draining;
  }

  /** Resolves with the error if the broker refuses the lane's reply subscription. */
  async refusal(): Promise<MeshError | undefined> {
    return this.#pull?.refusal();
  }

  /** The consumer's epoch, which each rewind changes. If the consumer is gone, resolves with its last known epoch. */
  async epoch(): Promise<string> {
    if (nowMs() < this.#epochUntilMs) return this.#epoch;
    const { stream, consumer } = this.#address;
    const ask = () =>
      this.#services.js.api<ConsumerInfo>(`CONSUMER.INFO.${stream}.${consumer}`, {});
    const asking = this.#services.retryUntilDecided(ask, { unneeded: () => this.#stopped });
    const info = await asking.catch(() => undefined);
    if (info === undefined) return this.#epoch;
    const { [EPOCH]: epoch = "", [HANDLED]: handled } = info.config.metadata ?? {};
    if (epoch !== this.#epoch) {
      this.#lastDone = this.#knownDone = NOTHING;
      this.#handled = undefined;
    }
    if (handled) this.#handled ??= HandledRanges.decode(handled);
    this.#epochUntilMs = nowMs() + EPOCH_MS;
    return (this.#epoch = epoch);
  }

  #take(delivery: Delivery): void {
    const { sequence, consumerSequence, storedAt } = delivery;
    if (sequence <= this.#lastSequence || consumerSequence <= this.#lastDelivery)
      this.#epochUntilMs = -Infinity;
    // A rollback restarts the count of deliveries, after a pause in which events have waited.
    const now = nowMs();
    const hasWaited = Math.min(now - this.#lastDeliveryMs, Date.now() - storedAt) >= EPOCH_MS;
    if (hasWaited || consumerSequence <= this.#lastDelivery) this.#mayBeAdvanced = true;
    this.#lastDeliveryMs = now;
    this.#lastSequence = sequence;
    this.#lastDelivery = consumerSequence;
    // A finished event comes again after a lost acknowledgement, and after a rewind. Only the epoch tells the two apart.
    if (this.#isDone(delivery)) void this.epoch().then(() => this.#accept(delivery));
    else this.#accept(delivery);
  }

  #isDone(delivery: Delivery): boolean {
    const { sequence, storedAt, deliveries } = delivery;
    if (sequence <= this.#knownDone.sequence && storedAt <= this.#knownDone.storedAt) return true;
    this.#knownDone = NOTHING; // stop skipping old events, since an operator may redeliver them on purpose
    return deliveries > 1 && isSame(delivery, this.#lastDone);
  }

  #accept(delivery: Delivery): void {
    const same = this.events.findLast((event) => isSame(event.delivery, delivery));
    // A first delivery of a postponed event comes from a rewind, which starts the event anew.
    const running = same?.state === "postponed" && delivery.deliveries === 1 ? undefined : same;
    if (running || this.#isDone(delivery)) {
      // A redelivery after a disconnection or a missed heartbeat: this process is handling the event, or has finished it.
      if (running) running.delivery = delivery;
      else this.#send(delivery.ack, ACK);
      this.#pull?.release(delivery);
      return;
    }
    const event = this.#owner.event(delivery, this);
    // An earlier event can still be running if the broker has withdrawn it. Even then, handle one event at a time.
    if (this.events.push(event) === 1) void this.#admit(event);
  }

  async #admit(event: OpenEvent): Promise<void> {
    if (this.#mayBeAdvanced && this.partition !== RETRIES) {
      this.#mayBeAdvanced = false;
      await this.epoch();
      if (event.state !== "queued") return; // a drain has returned it
    }
    const { delivery } = event;
    if (isExpiryMarker(delivery) || this.#handled?.has(delivery.sequence)) this.#owner.skip(event);
    else this.#owner.admit(event);
  }

  /** Reports an event's outcome to the broker, and starts the next event. Without a connection, an ACK is sent after the reconnection. */
  done(event: OpenEvent, answer: Uint8Array | undefined): void {
    const { ack, sequence, storedAt } = event.delivery;
    const at = this.events.indexOf(event);
    this.events.splice(at, 1);
    const sent = answer && this.#send(ack, answer);
    if (answer === ACK) {
      this.#lastDone = { sequence, storedAt };
      this.#unsent = sent ? undefined : ack;
    }
    this.#pull?.release(event.delivery);
    if (at === 0 && this.events[0]) void this.#admit(this.events[0]);
  }

  /** Tells the broker that this partition's events are still in progress. */
  beat(): void {
    for (const { delivery } of this.events) this.#send(delivery.ack, WORKING);
  }

  /** Pulls again after a failure. @param lostAcks true if the broker may have lost the acknowledgements of finished events */
  resume(lostAcks: boolean): void {
    if (lostAcks) this.#knownDone = this.#lastDone;
    this.#pull?.resume();
  }

  /** After a reconnection, sends any unsent acknowledgement and restarts the pull. */
  restored(): void {
    if (this.#unsent !== undefined && this.#send(this.#unsent, ACK)) this.#unsent = undefined;
    this.#knownDone = this.#lastDone;
    this.#pull?.restart();
  }

  /** True if no event is being handled. */
  get idle(): boolean {
    return this.events.length === 0;
  }

  #send(ack: string, answer: Uint8Array): boolean {
    return this.#services.runtime.link.publish(ack, answer);
  }
}

function isSame(a: Place, b: Place): boolean {
  return a.sequence === b.sequence && a.storedAt === b.storedAt;
}
