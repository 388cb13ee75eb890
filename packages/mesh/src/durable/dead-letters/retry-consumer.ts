import { ignoring, resolveDurability } from "@plexus/core";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { ConsumerAddress } from "../../transport/pulling/pull-requests.ts";
import { laneName, type TaskLane } from "../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../tasks/services.ts";

/** The host that executes the retries of one lane. */
export interface RetryTaker {
  readonly ackWaitMs: number;
  /** How many retries the broker delivers at a time. */
  readonly atOnce: number;
  /** False if the role is known to lack the right, so that the broker logs no refusal. */
  isAllowed(): boolean;
  /** Starts pulling from the consumer. */
  pull(address: ConsumerAddress): void;
}

/**
 * The consumer of retried dead letters, for all work that is not a task. It is created when the
 * first retry is queued, so that a mesh without failures has no such consumers.
 */
export class RetryConsumer {
  readonly #services: TaskServices;
  readonly #lane: TaskLane;
  readonly #taker: RetryTaker;
  #watching: LinkSubscription | undefined;
  #isOpen = false;
  #isClosed = false;

  constructor(services: TaskServices, lane: TaskLane, taker: RetryTaker) {
    this.#services = services;
    this.#lane = lane;
    this.#taker = taker;
  }

  get closed(): boolean {
    return this.#isClosed || this.#services.closed;
  }

  /** Opens the consumer as soon as a retry is queued. Call it again after a reconnection. */
  watch(): void {
    const look = () => this.#look().catch(ignoring("UNAUTHORIZED"));
    void this.inBackground("retries are not seen", look);
  }

  /** Creates an open consumer again, in case the broker has lost it. */
  async repair(): Promise<void> {
    if (this.#isOpen && !this.closed) await this.#create();
  }

  /** Retries a request that the role may make until it is decided, and logs a failure as `text`. */
  async inBackground<T>(text: string, request: () => Promise<T>): Promise<T | undefined> {
    if (!this.#taker.isAllowed()) return undefined;
    const services = this.#services;
    try {
      return await services.retryUntilDecided(request, { unneeded: () => this.closed });
    } catch (err) {
      if (!this.closed) logBackgroundFailure(services.runtime.log, { err, ...this.#lane }, text);
      return undefined;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#watching?.unsubscribe();
  }

  async #look(): Promise<void> {
    const { js, store, runtime } = this.#services;
    const filter = store.filter(this.#lane);
    const queued = () => noneWithoutStream(js.last(store.tasks, filter));
    await queued(); // a process that may not read the queue stops here
    if (this.closed) return;
    const open = (): void => void this.#open();
    this.#watching ??= runtime.link.stream(filter, open, () => (this.#watching = undefined));
    if (await queued()) open();
  }

  async #open(): Promise<void> {
    if (this.#isOpen) return;
    this.#isOpen = true;
    const address = await this.inBackground("retries are not taken", () => this.#create());
    if (address && !this.closed) this.#taker.pull(address);
    else this.#isOpen = false;
  }

  async #create(): Promise<ConsumerAddress> {
    const { store } = this.#services;
    const { ackWaitMs, atOnce: tenantConcurrency } = this.#taker;
    const lane = this.#lane;
    await store.open();
    await store.settleLane(lane, { ...resolveDurability(true), ackWaitMs, tenantConcurrency });
    return { stream: store.tasks, consumer: laneName(lane), filter: store.filter(lane) };
  }
}
