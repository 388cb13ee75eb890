import type { Topic } from "@plexus/core";
import type { NamedEventHandler, NamedSubscribeOptions } from "./stored-event.ts";
import type { Subscription } from "./subscriber.ts";
import type { StuckKey } from "./subscription-control.ts";
import type { TopicLimits } from "../../transport/stores/topic-limits.ts";
import type { TopicStore } from "../../transport/stores/topic-store.ts";
import type { StoreClient } from "../../runtime/store-client.ts";

/** The store client that publishers and subscribers of durable topics share. */
export type TopicServices = StoreClient<TopicStore>;

/** The outcome of an attempt to make room in a topic. */
export interface Room {
  /** False if the event is worth another try. */
  readonly isFull: boolean;
  /** The subscriber that needs the oldest event, if this process can tell. */
  readonly heldBy?: string | undefined;
}

/** Deletes handled events, for which it reads the positions of listeners: `retention`. */
export interface Keeper {
  /** Looks after a topic that this process uses, as often as its limits need. */
  readonly watch: (stream: string, limits: TopicLimits) => void;
  /** Makes room for an event that a full topic has refused. Never rejects. */
  makeRoom(stream: string, bytes: number): Promise<Room>;
}

/** One process's member of a named subscription. */
export interface NamedMember extends Subscription {
  open(): Promise<void>;
  /** Called after a reconnection. */
  restored(): void;
}

/** The parts of named subscriptions that build on tasks, and so belong to a higher layer: `durable/subscriptions`. */
export interface NamedSubscriptions {
  member(
    services: TopicServices,
    topic: Topic,
    handler: NamedEventHandler<Topic>,
    options: NamedSubscribeOptions,
    onEnd: () => void,
  ): NamedMember;
  records(
    topic: string,
    subscription: string,
  ): {
    whyWaiting(
      partition: number,
      sequence: number,
    ): Promise<Pick<StuckKey, "state" | "waitsFor" | "reason"> | undefined>;
    remove(): Promise<void>;
  };
}
