/** Keeps count of a worker's slots. */
export interface Slots {
  /** Frees the slot of an execution whose handler has begun to wait. */
  vacate(slot: Slot): void;
  /** Gives a waiting execution the next free slot, ahead of any new task. */
  retake(slot: Slot): void;
  /** Called when the handler begins to wait for one more task. */
  awaits(slot: Slot): void;
  /** Notes that a capability's handlers wait for people. */
  asksPeople(slot: Slot): void;
  /** Notes that a capability's tasks execute workflow runs. */
  followsRuns(capability: string): void;
  /** Called when the execution is over. @param held whether the execution still holds a slot */
  leave(slot: Slot, held: boolean): void;
}

/**
 * The slot of one execution. A handler releases the slot while it waits for a task, a run or a person, because other work
 * needs the slot. After its last wait ends, the handler continues only once it has a slot again.
 */
export class Slot {
  readonly capability: string;
  /** The subject on which the execution's task is queued. */
  readonly subject: string;
  /** When the handler's last wait for a person or a time ended, in ms since the epoch. */
  wokeAt: number | undefined;
  /** When each awaited run that sleeps will wake, by its thread. */
  #sleepingRuns: Map<string, number> | undefined;
  /** The handler's open waits, each with the id of the awaited task, if there is one. */
  #waits: Set<{ readonly task: string | undefined }> | undefined;
  /** The tasks that the handler has waited for indirectly, through a workflow run or other tasks. */
  #indirect: Set<string> | undefined;
  readonly #slots: Slots;
  #state: "held" | "vacated" | "over" = "held";
  /** Resumes the handler that is waiting for a slot. */
  #resume: (() => void) | undefined;
  #asked = false;
  readonly #measure: () => () => void;
  #endMeasure: () => void;

  /** @param measure starts to measure how long the slot is held, so that a handler that only waits does not seem to hang */
  constructor(slots: Slots, capability: string, subject: string, measure: () => () => void) {
    this.#measure = measure;
    this.#endMeasure = measure();
    this.#slots = slots;
    this.capability = capability;
    this.subject = subject;
  }

  get vacated(): boolean {
    return this.#state === "vacated";
  }

  /** The numbers of the handler's open waits: all of them, and those for a task. */
  get waits(): { readonly all: number; readonly tasks: number } {
    const waits = [...(this.#waits ?? [])];
    return { all: waits.length, tasks: waits.filter(({ task }) => task !== undefined).length };
  }

  get over(): boolean {
    return this.#state === "over";
  }

  /** The tasks that the handler itself waits for. */
  get children(): string[] {
    return [...(this.#waits ?? [])].flatMap(({ task }) => task ?? []);
  }

  get sleepingRuns(): readonly number[] {
    return [...(this.#sleepingRuns?.values() ?? [])].filter((until) => until > Date.now());
  }

  /** The tasks that the handler waits for. */
  *awaited(): Iterable<string> {
    yield* this.children;
    yield* this.#indirect ?? [];
  }

  /** @param until undefined if the run is awake */
  runSleeps(thread: string, until: number | undefined): void {
    if (until !== undefined) (this.#sleepingRuns ??= new Map()).set(thread, until);
    else if (this.#sleepingRuns?.delete(thread)) this.wokeAt = Date.now();
  }

  /** Records that the handler waits for `task` through a run or other tasks, so that it may lend `task` its slot in a concurrency limit. */
  awaitsIndirectly(task: string): void {
    (this.#indirect ??= new Set()).add(task);
    this.#slots.awaits(this);
  }

  /** Releases the slot while `outcome` is pending. Settles like `outcome`, but only once the handler may continue. */
  async waiting<T>(outcome: Promise<T>, task: string | undefined): Promise<T> {
    if (this.#state === "over") return outcome;
    const wait = { task };
    const waits = (this.#waits ??= new Set()).add(wait);
    this.#continue(); // a new wait ends any wait for a slot, since the handler is idle again
    if (this.#state === "held") {
      this.#state = "vacated";
      this.#endMeasure();
      this.#slots.vacate(this);
    }
    if (task !== undefined) this.#slots.awaits(this);
    try {
      return await outcome;
    } finally {
      waits.delete(wait);
      if (waits.size === 0 && this.vacated) await this.#retake();
    }
  }

  waitingForPerson<T>(answer: Promise<T>): Promise<T> {
    this.#slots.asksPeople(this);
    const wake = (): void => void (this.wokeAt = Date.now());
    answer.then(wake, wake);
    return this.waiting(answer, undefined);
  }

  end(): void {
    if (this.#state === "over") return;
    const held = this.#state === "held";
    this.#state = "over";
    if (held) this.#endMeasure();
    this.#slots.leave(this, held);
    this.#continue();
  }

  /** Accepts the slot that this execution has requested. Returns false if the execution no longer needs it. */
  take(): boolean {
    this.#asked = false;
    if (this.#resume === undefined) return false;
    this.#state = "held";
    this.#endMeasure = this.#measure();
    this.#continue();
    return true;
  }

  #retake(): Promise<void> {
    return new Promise((resume) => {
      this.#resume = resume;
      if (this.#asked) return;
      this.#asked = true;
      this.#slots.retake(this);
    });
  }

  #continue(): void {
    this.#resume?.();
    this.#resume = undefined;
  }
}
