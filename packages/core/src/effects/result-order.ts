/** One result or error on its way to the handler. */
export interface Turn {
  readonly id: string;
  readonly order: number;
  /** Set once the result is stored. */
  deliver?: () => void;
}

/**
 * Gives the handler one result at a time, and lets it run as far as it can before the next. Of the results that it has asked for, the one
 * with the lowest order comes first, so a race has the same winner in every execution. No result waits for a call that has not been made.
 */
export class ResultOrder {
  /** The id of the effect whose result has resumed the running code. */
  waker: string | undefined;
  /** A binary min-heap. */
  readonly #turns: Turn[] = [];
  #isScheduled = false;

  /** Takes a place in the order. Later results wait until {@link arrive} has been called for it. */
  reserve(turn: Turn): Turn {
    const [turns, { order }] = [this.#turns, turn];
    let at = turns.length;
    for (let up; at > 0 && turns[(up = (at - 1) >> 1)]!.order > order; at = up)
      turns[at] = turns[up]!;
    return (turns[at] = turn);
  }

  /** Resolves when the handler may have the result. */
  arrive(turn: Turn): Promise<void> {
    return new Promise((resolve) => {
      turn.deliver = resolve;
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    afterMicrotasks(() => {
      this.#isScheduled = false;
      const [first] = this.#turns;
      this.waker = undefined;
      if (first?.deliver === undefined) return;
      this.waker = first.id;
      this.#removeFirst();
      first.deliver();
      this.#schedule();
    });
  }

  #removeFirst(): void {
    const turns = this.#turns;
    const last = turns.pop()!;
    const orderAt = (index: number): number => turns[index]?.order ?? Infinity;
    for (let at = 0; at < turns.length;) {
      const left = 2 * at + 1;
      const child = orderAt(left + 1) < orderAt(left) ? left + 1 : left;
      if (orderAt(child) >= last.order) return void (turns[at] = last);
      turns[at] = turns[child]!;
      at = child;
    }
  }
}

/** Calls `then` after the microtask queue has drained, and before any timer or I/O. */
export function afterMicrotasks(then: () => void): void {
  queueMicrotask(() => process.nextTick(then));
}
