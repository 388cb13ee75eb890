import { keyScopeOf } from "@plexus/core";
import type { NamedSubscriptions } from "../../messaging/topics/services.ts";
import type { RecordStores } from "../records/record-stores.ts";
import { NamedSubscriber } from "./named-subscriber.ts";

/** Gives topics their named subscriptions, whose records are in these stores. */
export function namedSubscriptions(stores: RecordStores): NamedSubscriptions {
  return {
    records: (topic, subscription) => stores.ofSubscription(topic, subscription),
    member(...given) {
      const [, topic, , { name }] = given;
      const records = stores.ofSubscription(topic.name, name, keyScopeOf(topic));
      return new NamedSubscriber(records, ...given);
    },
  };
}
