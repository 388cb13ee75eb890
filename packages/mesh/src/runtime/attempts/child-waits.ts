/** The activity of a handler beside its waits. */
interface Parent {
  /** The idempotency keys of the effects that are under way. */
  effects(): Iterable<string>;
  isSending(): boolean;
  pauseTimeout(): Disposable;
}

/** Pauses a handler's timeout while it waits for tasks, and no call or effect runs beside them. */
export class ChildWaits {
  readonly #parent: Parent;
  /** For each open wait, the keys of the effects around it. */
  readonly #open = new Set<{ readonly effects: readonly string[] }>();
  #pause: Disposable | undefined;

  constructor(parent: Parent) {
    this.#parent = parent;
  }

  async add<T>(outcome: Promise<T>, effects: readonly string[]): Promise<T> {
    const wait = { effects };
    this.#open.add(wait);
    this.update();
    try {
      return await outcome;
    } finally {
      this.#open.delete(wait);
      this.update();
    }
  }

  /** Call it whenever a send or an effect begins or ends. */
  update(): void {
    if (this.#onlyWaits()) this.#pause ??= this.#parent.pauseTimeout();
    else {
      this.#pause?.[Symbol.dispose]();
      this.#pause = undefined;
    }
  }

  #onlyWaits(): boolean {
    if (this.#open.size === 0 || this.#parent.isSending()) return false;
    const isBlocked = (key: string) => this.#open.values().some((one) => one.effects.includes(key));
    return Iterator.from(this.#parent.effects()).every(isBlocked);
  }
}
