/** The name prefix of the records of follow-ups, which are stored among a task's effects. */
export const FOLLOW_UP = "#follow-up ";

/** Follows the name of an intent in the name of its result. */
export const SENT = " sent";

/** The record that is stored before a follow-up is sent, so that every execution sends it under the same id. */
export interface Intent {
  readonly id: string;
  /** Milliseconds since the epoch. */
  readonly at: number;
  /** The fingerprint of the value. */
  readonly value: string;
}

/** A follow-up sends after `before` and then calls `begin`, so that follow-ups leave in the order of their calls. */
export interface Turn {
  readonly before: Promise<unknown> | undefined;
  readonly begin?: () => void;
}

/** A follow-up that the handler has requested in this execution. */
export interface FollowUpCall {
  readonly name: string;
  /** A hash of the target, the id and the enclosing effect. A call repeats only intents of its group. */
  readonly group: string;
  readonly value: unknown;
  /** The fingerprint of the value. */
  readonly print: string;
  /** For whom a task is submitted, and its `delay` or `at`. */
  readonly terms: { readonly tenant: string; readonly start: string } | undefined;
  /** @param isNew true if nobody can have sent this intent yet */
  send(intent: Intent, isNew: boolean, turn: Turn): Promise<unknown>;
  /** Records the result of the intent with this name, and resolves with the first that any execution has recorded. */
  keep(name: string, result: unknown): Promise<unknown>;
  /** Reports that the handler gets a recorded result. */
  replayed(intent: Intent): void;
}
