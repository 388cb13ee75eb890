/** An event, a task or a command that a listener's handler sends, and that must take effect once however often the handler runs. */
export interface FollowUp<T> {
  /** Names the operation in the log, such as `publish sorted`. */
  readonly name: string;
  /** The subject or key that it goes to. */
  readonly target?: string;
  readonly value: unknown;
  /** The idempotency key that the handler has given. */
  readonly id: string | undefined;
  /**
   * Sends a copy of the value under an idempotency key. The result is recorded, and returned to later executions.
   * @param changed true if an earlier execution may have used the key with another value
   */
  send(id: string, value: unknown, changed: boolean): Promise<T>;
  /** For a target that soon forgets ids: looks for a follow-up that may have been sent since a time, in ms since the epoch. */
  find?(id: string, since: number): Promise<{ readonly result: T } | undefined>;
  /** True if the result may hold personal data, which must not be recorded. A later execution then sends the same id again. */
  readonly personal?: boolean | undefined;
}

/** Sends a follow-up unless an earlier execution of the task has sent it. */
export type Once = <T>(followUp: FollowUp<T>) => Promise<T>;

/** The name prefix of the records of follow-ups, which are stored among a task's effects. */
export const FOLLOW_UP = "#follow-up ";
