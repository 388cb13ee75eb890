import type { News, Place } from "../../../packages/mesh/src/durable/listeners/task-protocol.ts";

export interface Task {
  readonly id: string;
  readonly key: number;
  readonly events: readonly number[];
  /** The dead letter that the task corrects. */
  readonly parent?: Task;
  /** The task's events after this sequence are read again. */
  rewoundTo: number;
}

export interface Message {
  readonly task: Task;
  readonly sequence: number;
  readonly place: Place;
  readonly hasTurn: boolean;
  /** A message is `acked` and still stored only after a crash. It is never delivered again. */
  state: "new" | "delivered" | "acked";
}

export interface Letter {
  readonly task: Task;
  readonly sequence: number;
}

export type Result = "succeeded" | "failed" | "canceled";

/** The tasks, results and dead letters at a broker, and the hosts that work on them. */
export class Queue {
  readonly messages = new Set<Message>();
  readonly results = new Map<string, Result>();
  readonly letters = new Map<string, Letter>();
  /** The copies that a retry keeps of dead letters until it has queued their tasks. */
  readonly copies = new Map<string, Letter>();
  /** The notifications that are on their way. */
  readonly news: { readonly id: string; readonly news: News }[] = [];
  readonly #onResult: (task: Task, result: Result) => void;
  /** The tasks that have left the queue. The product needs a receipt only for unconfirmed ones. */
  readonly #receipts = new Set<string>();
  #removed: Message[] = [];
  #sequence = 0;

  constructor(onResult: (task: Task, result: Result) => void) {
    this.#onResult = onResult;
  }

  /** The newest message of each task that has no result. */
  get open(): Message[] {
    return [...this.messages].filter((one) => this.#isOpen(one));
  }

  last(id: string): Message | undefined {
    let last;
    for (const one of this.messages)
      if (one.task.id === id && one.sequence > (last?.sequence ?? 0)) last = one;
    return last;
  }

  /** False for a task that was never stored. */
  knows(id: string): boolean {
    return this.last(id) !== undefined || this.#receipts.has(id);
  }

  add(task: Task, place: Place, hasTurn: boolean): void {
    this.messages.add({ task, place, hasTurn, sequence: ++this.#sequence, state: "new" });
  }

  move(message: Message, place: Place, hasTurn: boolean): void {
    this.add(message.task, place, hasTurn);
    this.#remove(message);
  }

  purge(id: string, upTo = Infinity): void {
    for (const one of this.messages)
      if (one.task.id === id && one.sequence <= upTo) this.#remove(one);
  }

  /** Takes a message one step further. A handler that is running ends with `outcome`. */
  work(message: Message, outcome: Exclude<News, "set-aside">): void {
    const { task, place, state, hasTurn } = message;
    if (state === "acked" || place === "aside") return;
    if (!this.#isOpen(message)) this.#remove(message);
    else if (place === "later") this.move(message, "due", true);
    else if (!hasTurn) {
      this.move(message, "aside", false);
      this.news.push({ id: task.id, news: "set-aside" });
    } else if (state === "new") message.state = "delivered";
    else if (outcome === "succeeded" || outcome === "failed") this.end(task, outcome);
    else {
      this.move(message, "later", true);
      this.news.push({ id: task.id, news: outcome });
    }
  }

  end(task: Task, result: Result): void {
    const { id } = task;
    if (result === "failed") this.letters.set(id, { task, sequence: ++this.#sequence });
    if (result === "canceled") this.purge(id);
    this.results.set(id, result);
    this.news.push({ id, news: result === "succeeded" ? result : "failed" });
    this.#onResult(task, result);
  }

  /** The broker forgets its deliveries and its last removals, with or without their acks. */
  crash(removals: number, keepsAcks: boolean): void {
    for (const one of this.messages) if (one.state === "delivered") one.state = "new";
    for (const one of this.#removed.slice(-removals)) {
      const { id } = one.task;
      // A broker that has stored a retry's first writes has also stored the earlier removal.
      if (this.copies.has(id) || !(this.results.has(id) || this.last(id))) continue;
      one.state = keepsAcks ? "acked" : "new";
      this.messages.add(one);
    }
    this.#removed = [];
  }

  /**
   * The writes with which an operator retries a dead letter, in the product's order.
   * @param queued is called when `retry` is queued
   */
  retrying(letter: Letter, retry: Task, queued?: () => void): (() => unknown)[] {
    const { id } = letter.task;
    return [
      () => this.copies.set(id, letter),
      () => this.letters.delete(id),
      () => this.results.delete(retry.id),
      () => {
        retry.rewoundTo = letter.task.rewoundTo;
        queued?.();
        this.add(retry, "due", false);
      },
      () => this.copies.delete(id),
    ];
  }

  #isOpen(message: Message): boolean {
    const { id } = message.task;
    return !this.results.has(id) && this.last(id) === message;
  }

  #remove(message: Message): void {
    this.#receipts.add(message.task.id);
    this.messages.delete(message);
    this.#removed.push(message);
  }
}
