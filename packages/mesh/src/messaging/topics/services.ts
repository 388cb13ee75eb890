import type { Topic } from "@plexus/core";
import type { NamedEventHandler, NamedSubscribeOptions } from "./stored-event.ts";
import type { Subscription } from "./subscriber.ts";
import type { StuckKey } from "./subscription-control.ts";
import type { TopicStore } from "../../transport/stores/topic-store.ts";
import type { StoreClient } from "../../runtime/store-client.ts";

/** The store client that publishers and subscribers of durable topics share. */
export type TopicServices = StoreClient<TopicStore>;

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
    ): Promise<Pick<StuckKey, "state" | "reason"> | undefined>;
    remove(): Promise<void>;
  };
}
