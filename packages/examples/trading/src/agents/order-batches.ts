import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { mapConcurrently } from "@plexus/core";
import type { OrderAnswer, PlacedOrder } from "../contracts/contracts.ts";
import type { Counter } from "./station.ts";

/** The limit keeps a task and its result far below the broker's message size. */
const MAX_ORDERS = 512;
/** How many of its predecessor's batches a restarted strategy reads concurrently. */
const READS = 64;

/** Stores a batch unless its number is taken. Resolves to the stored one's answers, by order id. */
type Submit = (number: number, orders: PlacedOrder[]) => Promise<Record<string, OrderAnswer>>;
type Waiting = PromiseWithResolvers<OrderAnswer> & { readonly placed: PlacedOrder };

/**
 * Submits a strategy's waiting orders in numbered batches, one batch at a time.
 *
 * A restarted strategy counts from 0 again, so it has the answers to all its predecessor's batches
 * before it stores a new one. Timing decided which orders those held. An answer may therefore
 * arrive before its order is placed again, and an order waits until some batch has answered it.
 */
export class OrderBatches {
  readonly #answered: Counter;
  readonly #submit: Submit;
  readonly #everyMs: number | undefined;
  readonly #waiting = new Map<string, Waiting>();
  readonly #earlyAnswers = new Map<string, OrderAnswer>();
  #next = 0;
  #isSubmitting = false;

  /**
   * @param answered counts the answered batches across restarts, and may lag behind after one
   * @param everyMs the period of the batches. Without it, each follows the answer to the last.
   */
  constructor(answered: Counter, submit: Submit, everyMs?: number) {
    this.#everyMs = everyMs;
    this.#answered = answered;
    this.#submit = submit;
  }

  /** A book's orders are submitted in the order of these calls. */
  async place(placed: PlacedOrder): Promise<OrderAnswer> {
    const { id } = placed.order;
    const early = this.#earlyAnswers.get(id);
    this.#earlyAnswers.delete(id);
    if (early !== undefined) return early;
    const answer = Promise.withResolvers<OrderAnswer>();
    this.#waiting.set(id, { ...answer, placed });
    if (!this.#isSubmitting) void this.#submitWaiting();
    return answer.promise;
  }

  async #submitWaiting(): Promise<void> {
    this.#isSubmitting = true;
    try {
      const unread = Array.from({ length: this.#answered.value - this.#next });
      await mapConcurrently(unread, READS, () => this.#submitNext([]));
      let isBehind = false;
      while (this.#waiting.size > 0) {
        await (isBehind ? setImmediate() : this.#nextPeriod());
        const due = [...this.#waiting.keys()];
        await this.#submitNext(this.#oldest());
        this.#answered.value = this.#next;
        // Orders remain if the batch was full, or if another process had stored it first.
        isBehind = due.some((id) => this.#waiting.has(id));
      }
      this.#isSubmitting = false;
    } catch (error) {
      // No batch may follow one whose answers are unknown. The next process reads them.
      for (const { reject } of this.#waiting.values()) reject(error);
    }
  }

  /**
   * Waits for the next multiple of the period, so that all strategies wake the processes behind them
   * together. Without a period, it lets the books that were just answered place their next orders.
   */
  #nextPeriod(): Promise<void> {
    const everyMs = this.#everyMs;
    return everyMs === undefined ? setImmediate() : sleep(everyMs - (Date.now() % everyMs));
  }

  #oldest(): PlacedOrder[] {
    return Array.from(this.#waiting.values(), ({ placed }) => placed).slice(0, MAX_ORDERS);
  }

  async #submitNext(orders: PlacedOrder[]): Promise<void> {
    for (const [id, answer] of Object.entries(await this.#submit(this.#next++, orders))) {
      this.#waiting.get(id)?.resolve(answer);
      if (!this.#waiting.delete(id)) this.#earlyAnswers.set(id, answer);
    }
  }
}
