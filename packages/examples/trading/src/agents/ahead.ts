/** Runs slow work for a bounded number of items concurrently, and handles each result when it is ready. */
export class Ahead {
  readonly #limit: number;
  readonly #failed: (error: unknown) => void;
  readonly #pending = new Set<Promise<void>>();
  /** The last task of each lane. */
  readonly #tails = new Map<string, Promise<void>>();
  #room: PromiseWithResolvers<void> | undefined;

  /**
   * @param limit the number of pending items at which `add` applies backpressure
   * @param failed called with the error of any pending item that fails
   */
  constructor(limit: number, failed: (error: unknown) => void) {
    this.#limit = limit;
    this.#failed = failed;
  }

  get pending(): number {
    return this.#pending.size;
  }

  /** Calls `goOn` with the result, synchronously if it is not a promise. Await a returned promise before adding more (backpressure). */
  add<Result>(
    result: Result | Promise<Result>,
    goOn: (result: Result) => Promise<void> | undefined,
  ): Promise<void> | undefined {
    if (!(result instanceof Promise)) return goOn(result);
    void this.#track(result.then(goOn));
    return this.#backpressure();
  }

  /** Runs a task after the earlier tasks of its lane, even if they have failed. Await a returned promise before adding more. */
  addInLane(lane: string, task: () => Promise<void>): Promise<void> | undefined {
    this.#tails.set(lane, this.#track(Promise.resolve(this.#tails.get(lane)).then(task)));
    return this.#backpressure();
  }

  /** Resolves when nothing is pending. */
  async idle(): Promise<void> {
    await Promise.all(this.#pending);
  }

  #track(work: Promise<void>): Promise<void> {
    const done = work.catch(this.#failed).finally(() => {
      this.#pending.delete(done);
      if (this.pending >= this.#limit) return;
      this.#room?.resolve();
      this.#room = undefined;
    });
    this.#pending.add(done);
    return done;
  }

  #backpressure(): Promise<void> | undefined {
    return this.pending < this.#limit
      ? undefined
      : (this.#room ??= Promise.withResolvers()).promise;
  }
}
