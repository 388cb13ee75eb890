// What a run has accepted and what its handlers have done, and the promises that must hold for it.
import { isDeepStrictEqual } from "node:util";

export interface Order {
  readonly customer: string;
  readonly item: string;
}

export class Ledger {
  /** The broken promises. */
  readonly problems: string[] = [];
  /** The items whose receipts were published, in the order of the topic. */
  readonly receipts: string[] = [];
  /** The ids of the tasks that handlers have seen. */
  readonly tasks = new Set<string>();
  readonly #accepted: Order[] = [];
  readonly #handled = new Set<string>();
  readonly #idempotencyKeys = new Map<string, string>();
  readonly #records = new Map<string, unknown>();

  accepted(order: Order): void {
    this.#accepted.push(order);
  }

  /** A handler begins. Each earlier order of its customer must have been handled by then. */
  began({ customer, item }: Order, task: string): void {
    this.tasks.add(task);
    const items = this.#itemsOf(customer);
    for (const earlier of items.slice(0, items.indexOf(item)))
      if (!this.#handled.has(earlier)) this.problems.push(`${item} has overtaken ${earlier}`);
  }

  /** The function of an item's effect runs. Returns a result that no other run of it has. */
  ran(item: string, idempotencyKey: string): string {
    if (this.#records.has(item)) this.problems.push(`the recorded effect of ${item} ran again`);
    if ((this.#idempotencyKeys.get(item) ?? idempotencyKey) !== idempotencyKey)
      this.problems.push(`the effect of ${item} ran with two idempotency keys`);
    this.#idempotencyKeys.set(item, idempotencyKey);
    return crypto.randomUUID();
  }

  /** Plexus has given a handler the result of an item's effect. */
  recorded(item: string, result: unknown): void {
    if ((this.#records.get(item) ?? result) !== result)
      this.problems.push(`the effect of ${item} has two results`);
    this.#records.set(item, result);
  }

  handled(item: string): void {
    this.#handled.add(item);
  }

  /** The accepted items that have no receipt yet. */
  get open(): string[] {
    return this.#accepted.map(({ item }) => item).filter((item) => !this.receipts.includes(item));
  }

  /** Each customer must have one receipt for each order, in the same order. */
  checkReceipts(): void {
    for (const customer of new Set(this.#accepted.map((order) => order.customer))) {
      const items = this.#itemsOf(customer);
      const receipts = this.receipts.filter((item) => items.includes(item));
      if (!isDeepStrictEqual(receipts, items))
        this.problems.push(`the orders ${items.join()} have the receipts ${receipts.join()}`);
    }
  }

  #itemsOf(customer: string): string[] {
    return this.#accepted.filter((order) => order.customer === customer).map(({ item }) => item);
  }
}
