import type { From } from "@plexus/core";
import type { TopicLag } from "../../transport/stores/topic-status.ts";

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
  /** The error or the question that the event waits for. */
  readonly reason?: { readonly code: string; readonly message: string };
  /** The id of the event's task or dead letter, if it has one. */
  readonly task?: string;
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
  /**
   * Deletes the subscription's position. Rejects with `CONFLICT` while a process runs the subscription.
   * @param isReplaced true if a listener has taken over, which leaves a delivery open that no process works on
   */
  remove(topic: string, subscription: string, isReplaced?: boolean): Promise<void>;
}
