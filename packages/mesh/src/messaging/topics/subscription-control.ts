import type { From, WaitingReason } from "@plexus/core";
import type { TopicLag } from "../../transport/stores/topic-status.ts";

export interface EventCount {
  readonly events: number;
  /** False if the broker does not count for this stream or role. `events` is then an upper bound. */
  readonly isExact: boolean;
}

/** A key whose oldest open event is not making progress, so that its later events wait. */
export interface StuckKey {
  /** The event's key. For a named subscription, the whole partition waits. */
  readonly key: string;
  /** The event's sequence in the topic. */
  readonly sequence: number;
  /** How long ago the event was stored. */
  readonly ageMs: number;
  /** The number of later events that wait for this one. */
  readonly waiting: number;
  readonly state: "retrying" | "postponed" | "input_required" | "dead_letter" | "slow";
  /** Why the event waits, in the words of `plexus doctor`. Absent while its handler sleeps. */
  readonly waitsFor?: WaitingReason;
  /** The error or the question that the event waits for. */
  readonly reason?: { readonly code: string; readonly message: string };
  /** The id of the event's task or dead letter, if it has one. */
  readonly task?: string;
}

/** Selects the open events that a listener is to skip. An event must meet all conditions that are given. */
export interface SkipSelection {
  /** Events that were stored before this time. */
  readonly before?: number | Date;
  readonly key?: string;
  /** Events up to and including this sequence. */
  readonly sequence?: number;
}

/** The events that a skip covers. */
export interface SkipCount {
  readonly events: number;
  /** Events that no host has read yet, so that their key is unknown. Those with the given `key` are skipped too. */
  readonly unread: number;
  /** The last sequence that the skip covers. Pass it as `sequence` to skip no more than what a dry run has counted. */
  readonly sequence: number;
}

/** An operator's access to one kind of subscription: named ones, or those of listening capabilities. Topics are given by name. */
export interface SubscriptionControl {
  lag(topic: string): Promise<TopicLag[]>;
  /** Lists up to `limit` stuck keys, the oldest event first. */
  stuck(topic: string, subscription: string, limit: number): Promise<StuckKey[]>;
  pause(topic: string, subscription: string): Promise<void>;
  resume(topic: string, subscription: string): Promise<void>;
  /** Handles the events from `to` on again. It never skips an open event. */
  rewind(topic: string, subscription: string, to: Exclude<From, "new">): Promise<void>;
  /** Counts the events that a rewind would add to the open ones. */
  countRewind(topic: string, subscription: string, to: Exclude<From, "new">): Promise<EventCount>;
  /**
   * Deletes the subscription's position. Rejects with `CONFLICT` while a process runs the subscription.
   * @param isReplaced true if a listener has taken over, which leaves a delivery open that no process works on
   */
  remove(topic: string, subscription: string, isReplaced?: boolean): Promise<void>;
}
