import type { MeshError } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { watchConsumer } from "../connection/consumer-probes.ts";
import type { Delivery } from "./delivery.ts";
import { PullRequests, pullSubject, type ConsumerAddress } from "./pull-requests.ts";

/** How a {@link ContinuousPull} reads. */
export interface ContinuousPullOptions {
  /** The most messages that are requested or unreleased at a time. */
  readonly window: number;
  /**
   * Set if no other process reads the consumer and nothing is acknowledged. The broker then sends a heartbeat every 2 s with its last
   * delivery. For a shared consumer, which may have thousands of idle readers, that would be too much traffic.
   */
  readonly exclusive?: boolean;
}

const MAX_HELD_BYTES = 16 * 1024 * 1024;
const REQUEST_BYTES = 8 * 1024 * 1024;
const CHECK_MS = 1_000;
const HEARTBEAT_MS = 2_000;
const EXCLUSIVE = { expiresMs: 30_000, alarmMs: 3 * HEARTBEAT_MS };
const SHARED = { expiresMs: 10_000, alarmMs: 12_000 }; // an answer later than alarmMs counts as lost

/** Keeps pull requests open at one consumer, so that each message is delivered as soon as it is available. */
export class ContinuousPull {
  readonly #requests: PullRequests;
  readonly #link: Link;
  readonly #window: number;
  readonly #terms: string;
  readonly #mostQuiet: number;
  readonly #on: { take(delivery: Delivery): void; failed(why: string): void };
  readonly #timer: NodeJS.Timeout;
  readonly #unwatch: (() => void) | undefined;
  #held = 0;
  #heldBytes = 0;
  /** The timer ticks since the broker last sent anything. Counting ticks keeps a pause of this process from looking like broker silence. */
  #quiet = 0;
  /** The consumer sequence of the last delivery. */
  #last = 0;
  #failed = false;
  #stopped = false;

  /**
   * @param inbox a reply subject that only this pull uses
   * @param on its `failed` is called once when the consumer does not answer; the pull then waits for {@link resume}
   */
  constructor(
    link: Link,
    inbox: string,
    address: ConsumerAddress,
    { window, exclusive = false }: ContinuousPullOptions,
    on: { take(delivery: Delivery): void; failed(why: string): void },
  ) {
    const { expiresMs, alarmMs } = exclusive ? EXCLUSIVE : SHARED;
    const bytes = Math.max(REQUEST_BYTES, 2 * link.maxPayload); // a message larger than the request's byte limit would never be delivered
    const beats = exclusive ? `,"max_bytes":${bytes},"idle_heartbeat":${HEARTBEAT_MS * 1e6}` : "";
    this.#link = link;
    this.#window = window;
    this.#terms = `"expires":${expiresMs * 1e6}${beats}`;
    this.#mostQuiet = alarmMs / CHECK_MS;
    this.#on = on;
    this.#requests = new PullRequests(link, inbox, address, {
      take: (delivery) => {
        this.#quiet = 0;
        this.#held++;
        this.#heldBytes += delivery.data.length;
        this.#last = delivery.consumerSequence;
        on.take(delivery);
      },
      ended: () => {
        this.#quiet = 0;
        this.#ask();
      },
      failed: (why) => this.#fail(why),
      idle: (delivered) => {
        this.#quiet = 0;
        if (delivered > this.#last) this.#fail("a delivery is missing");
      },
    });
    this.#timer = setInterval(() => this.#check(), CHECK_MS).unref();
    if (address.broker !== undefined && link.clustered) {
      const subject = pullSubject(link, address);
      const gone = () => this.#fail("its broker has stopped");
      this.#unwatch = watchConsumer(link, address.broker, { subject, gone });
    }
    this.#ask();
  }

  /** Resolves with the error if the broker refuses the reply subscription. */
  async refusal(): Promise<MeshError | undefined> {
    await this.#link.refusals.settled();
    return this.#requests.refusal;
  }

  /** Marks a delivered message as handled, so that another may be requested. The message may have come from an earlier pull. */
  release({ data }: Pick<Delivery, "data">): void {
    this.#held = Math.max(0, this.#held - 1);
    this.#heldBytes = Math.max(0, this.#heldBytes - data.length);
    this.#ask();
  }

  /** Resumes pulling after a failure, once the consumer is available again. */
  resume(): void {
    if (this.#failed) this.restart();
  }

  /** Starts over after a reconnection, because the open requests will not be answered. */
  restart(): void {
    this.#requests.asked = 0;
    this.#quiet = 0;
    this.#failed = false;
    this.#ask();
  }

  /** Stops pulling, and resolves when all messages in transit have been delivered. */
  drain(): Promise<void> {
    this.#stop();
    return this.#requests.drain();
  }

  /** Stops pulling at once, and drops messages in transit. */
  end(): void {
    this.#stop();
    this.#requests.end();
  }

  #stop(): void {
    this.#stopped = true;
    clearInterval(this.#timer);
    this.#unwatch?.();
  }

  #ask(): void {
    if (this.#stopped || this.#failed || this.#heldBytes > MAX_HELD_BYTES) return;
    const room = this.#window - this.#requests.asked - this.#held;
    if (room >= this.#window / 2) this.#requests.ask(room, this.#terms);
  }

  /** Fails the pull after too long a silence, which means that the broker has lost the open requests. */
  #check(): void {
    if (this.#requests.asked === 0) this.#quiet = 0;
    else if (++this.#quiet > this.#mostQuiet) this.#fail("it is silent");
  }

  #fail(why: string): void {
    this.#requests.asked = 0;
    if (this.#failed || this.#stopped) return;
    this.#failed = true;
    this.#on.failed(why);
  }
}
