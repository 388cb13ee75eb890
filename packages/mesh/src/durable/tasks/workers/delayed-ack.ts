import type { ResolvedDurability } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { logBackgroundFailure } from "../../../runtime/retry-until-decided.ts";
import { ACK, type Delivery } from "../../../transport/pulling/delivery.ts";
import { BrokerDisk } from "../../../transport/streams/broker-disk.ts";
import { LONE } from "../message.ts";
import { ensureReceipt } from "../receipts.ts";
import type { TaskServices } from "../services.ts";

const HOLD_MS = 20;
/**
 * Acks wait for a purge if they follow each other within so many writes. The limits keep a queue's
 * count of finished tasks low, and with the time since the last heartbeat stay below `ackWait`.
 */
const FOR_PURGE = { withinWrites: 10, most: 32, ms: 1_000, ofAckWait: 1 / 3 };

/**
 * Acknowledges finished tasks, but delays the ack of the newest one briefly. Each time a queue runs empty, the broker deletes its file and
 * creates another, which costs more than the messages do. Holding one message back keeps a busy queue from running empty.
 */
export class LateAck {
  readonly #services: TaskServices;
  /** The acks of lone tasks that wait for their receipts. */
  readonly #sending = new Set<Promise<unknown>>();
  readonly #awaitingPurge = new Map<Delivery, NodeJS.Timeout>();
  #eventEndedMs = -Infinity;
  #held: Delivery | undefined;
  #fresh = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** The number of delayed acks, 0 or 1. */
  get held(): number {
    return this.#held === undefined ? 0 : 1;
  }

  /** Acknowledges the older of `done` and the held delivery, and holds the newer one. */
  acknowledge(done: Delivery): void {
    const held = this.#held;
    const newest = held === undefined || done.sequence > held.sequence ? done : held;
    const other = newest === done ? held : done;
    if (other) this.send(other);
    this.#held = newest;
    this.#fresh = true;
    this.#timer ??= setTimeout(() => this.#due(), HOLD_MS);
  }

  /**
   * Like {@link acknowledge}, for an event that has succeeded. A single broker flushes for each ack, which
   * on a slow disk holds up new tasks. So a busy host first lets the listener purge the task.
   */
  afterPurge(done: Delivery, { ackWaitMs }: ResolvedDurability): void {
    const slowMs = BrokerDisk.ofSingle(this.#services.runtime.link)?.pace.slowMs ?? 0;
    const earlierMs = this.#eventEndedMs;
    this.#eventEndedMs = nowMs();
    const isBusy = this.#eventEndedMs - earlierMs < FOR_PURGE.withinWrites * slowMs;
    // In a queue with a size limit, finished tasks would take the room of new ones.
    if (!isBusy || this.#services.store.isSized) return this.acknowledge(done);
    const waiting = this.#awaitingPurge;
    if (waiting.size >= FOR_PURGE.most) this.#endWait(waiting.keys().next().value!);
    const ms = Math.min(FOR_PURGE.ms, FOR_PURGE.ofAckWait * ackWaitMs);
    waiting.set(
      done,
      setTimeout(() => this.#endWait(done), ms),
    );
  }

  #endWait(done: Delivery): void {
    clearTimeout(this.#awaitingPurge.get(done));
    this.#awaitingPurge.delete(done);
    this.send(done);
  }

  /** Acknowledges the held delivery now. */
  flush(): void {
    const held = this.#held;
    this.#held = undefined;
    if (held) this.send(held);
  }

  /** Acknowledges a delivery without holding it. If that fails, the broker delivers the task again. */
  send(done: Delivery): void {
    const services = this.#services;
    const { link, log } = services.runtime;
    if (!done.header(LONE)) return void link.publish(done.ack, ACK);
    const sending = services
      .retryUntilDecided(() => ensureReceipt(services, done))
      .then(() => link.publish(done.ack, ACK))
      .catch((err: unknown) => logBackgroundFailure(log, { err }, "a finished task stays queued"))
      .finally(() => this.#sending.delete(sending));
    this.#sending.add(sending);
  }

  /** Resolves when all acks are sent. */
  async close(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.flush();
    for (const done of this.#awaitingPurge.keys()) this.#endWait(done);
    await Promise.all(this.#sending);
  }

  #due(): void {
    this.#timer = undefined;
    if (this.#held === undefined) return;
    if (this.#fresh) this.#timer = setTimeout(() => this.#due(), HOLD_MS);
    else this.flush();
    this.#fresh = false;
  }
}
