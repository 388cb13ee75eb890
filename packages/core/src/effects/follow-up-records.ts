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
  /** For whom a task without a key is submitted. */
  readonly tenant?: string;
  /** The `delay` or `at` of such a task. */
  readonly start?: string;
  /** The tenant's suffix of an event's stated id, or "" for no tenant. Releases up to 0.9.0 add none. */
  readonly suffix?: string;
}
