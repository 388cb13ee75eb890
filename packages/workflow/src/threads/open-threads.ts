import { ChurnMap, type EffectGrace } from "@plexus/core";

/** Default time in ms that running work gets to finish when its thread moves to another process. */
const GRACE_MS = 10_000;

/** The work that this process does on a thread: a graph's run, a conversation's turns, or a handed-off turn. */
interface ThreadSession {
  /** Starts no new work, and gives the thread up when the running work has ended or its grace period is over. */
  leave(reason: Error, graceMs: number, effects?: EffectGrace): void;
}

/** A thread that this process is acquiring, working on or releasing. */
interface OpenThread<Session, Result> {
  /** Undefined while the thread is being acquired. */
  session?: Session;
  /** Resolves when the session has begun, or the thread could not be acquired. */
  readonly opened: Promise<void>;
  /** The outcome of the work. Code that awaits it no longer finds the thread in the table. */
  ended: Promise<Result>;
}

/** The table of the threads that this process has open, with at most one session on each. */
export class OpenThreads<Session extends ThreadSession, Result = void> {
  readonly #open = new ChurnMap<string, OpenThread<Session, Result>>();

  get(thread: string): Readonly<OpenThread<Session, Result>> | undefined {
    return this.#open.get(thread);
  }

  /**
   * Opens a thread that is not in the table, and keeps it there until `work` has ended.
   * @param work acquires the thread, passes its session to `register`, and settles when it has released the thread
   */
  open(
    thread: string,
    work: (register: (session: Session) => void) => Promise<Result>,
  ): Readonly<OpenThread<Session, Result>> {
    const opened = Promise.withResolvers<void>();
    const open = { opened: opened.promise } as OpenThread<Session, Result>;
    const register = (session: Session): void => {
      open.session = session;
      opened.resolve();
    };
    const untilReleased = async (): Promise<Result> => {
      try {
        return await work(register);
      } finally {
        this.#open.delete(thread);
        opened.resolve();
      }
    };
    this.#open.set(thread, open);
    open.ended = untilReleased();
    return open;
  }

  /** Gives up these threads, including any that are still being acquired. Resolves when all of them are released. */
  async leave(
    threads: readonly string[],
    reason: Error,
    graceMs = GRACE_MS,
    effects?: EffectGrace,
  ): Promise<void> {
    const leave = async (thread: string): Promise<void> => {
      const open = this.#open.get(thread);
      await open?.opened;
      open?.session?.leave(reason, graceMs, effects);
      await open?.ended.catch(() => undefined); // the caller that opened the thread gets the error
    };
    await Promise.all(threads.map(leave));
  }
}
