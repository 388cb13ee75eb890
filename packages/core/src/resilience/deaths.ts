/** Work is given up once this many processes have died while they executed it. */
export const MAX_DEATHS = 10;

/** A task, event, command, run or turn that is about to be executed. */
export interface StoredWork {
  /** The number of processes that have died while they executed the work. */
  readonly deaths: number;
  /** The number of deaths at which the work is given up. Default {@link MAX_DEATHS}. */
  readonly limit?: number;
  /** Names the work, in the same way in every process. */
  describe(): string;
  /** Stores whether the death of this process would count against the work. It counts at first, and the calls alternate. */
  countDeath(counts: boolean): Promise<unknown> | undefined;
}

/** The permission to execute stored work in this process. */
export interface Permit {
  readonly work: StoredWork;
  /** Set while the work must wait. Resolves when the work may begin, or when the permit has ended. */
  readonly pending: Promise<void> | undefined;
  /** Runs the user's code, so that its waits for other work are noticed. */
  run<T>(code: () => T): T;
  /** Notes that the work is idle until `outcome` settles, which may itself wait for a permit. */
  idleUntil(outcome: Promise<unknown>): void;
  /** Keeps the death of this process from counting against the work, until it is disposed. */
  excuseDeaths(): AsyncDisposable;
  /** Call it when a new effect is recorded. Returns a promise if it has to store that a death no longer counts. */
  noteProgress(): Promise<unknown> | undefined;
  /** Call it when the work has ended, or is no longer to be executed here. */
  end(): void;
}
