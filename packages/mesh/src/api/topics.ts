import {
  MeshError,
  checkFrom,
  didYouMean,
  quote,
  type From,
  type Restore,
  type Topic,
} from "@plexus/core";
import type { z } from "zod";
import type { TopicInfo, TopicLag } from "../transport/stores/topic-status.ts";
import { nameOf as targetName } from "../runtime/halts/requests.ts";
import type { Session } from "../session.ts";
import type { NewestEvents, StoredEventValue } from "../messaging/topics/stored-event.ts";
import type {
  SkipCount,
  SkipSelection,
  StuckKey,
  SubscriptionControl,
} from "../messaging/topics/subscription-control.ts";
import { assertEventFits } from "../messaging/topics/event-size.ts";
import { checkSelection } from "../durable/listeners/skip.ts";
import { ListenerControl } from "./listeners.ts";

/** The durable topics of a mesh. */
export interface MeshTopics {
  /** The same as {@link list}. */
  (): Promise<TopicInfo[]>;
  /** Lists the durable topics, with the amount of stored data and the retention time of each. */
  list(): Promise<TopicInfo[]>;
  /** Returns a topic by name, for a process without the contract. The topic accepts any value as an event. Rejects with `NO_TOPIC`. */
  get(name: string): Promise<Topic>;
  /**
   * Returns the last stored event that matches `where`, or undefined if there is none. A restarted process can continue from there.
   * Rejects with `INVALID_CONTRACT`, `NOT_CONNECTED`, or `BAD_MESSAGE` if the event cannot be read.
   */
  last<T extends Topic>(
    topic: T,
    options?: { readonly where?: { readonly [P in T["parameters"][number]]?: string | number } },
  ): Promise<StoredEventValue<z.output<T["schema"]>> | undefined>;
  /** @internal Returns the newest stored events that match, the newest first. */
  newest<T extends Topic>(
    topic: T,
    selection: NewestEvents<z.output<T["schema"]>>,
  ): Promise<Pick<StoredEventValue<z.output<T["schema"]>>, "value" | "sequence">[]>;
  /** @internal Lists the times that a durable topic was restored from a backup. */
  restores(topic: Topic): Promise<readonly Restore[]>;
  /** @internal Rejects with `MESSAGE_TOO_LARGE` if `publish` would. */
  assertFits(topic: Topic, value: unknown): Promise<void>;
  /** Reports the lag of each named subscription and listening capability of a topic. Rejects with `NO_TOPIC`. */
  lag(topic: Topic | string): Promise<TopicLag[]>;
  /** Lists a subscription's stuck keys, the oldest event first, up to `limit` (default 100). Rejects with `NO_TOPIC` or `NO_SUBSCRIPTION`, as do the methods below. */
  stuck(
    topic: Topic | string,
    subscription: string,
    options?: { readonly limit?: number },
  ): Promise<StuckKey[]>;
  /** Stops a subscription from starting events, in all processes, until it is resumed. Running handlers finish. */
  pause(topic: Topic | string, subscription: string): Promise<void>;
  /** Ends a subscription's own pause. Then rejects with `CONFLICT` if a halt or a wider pause still holds it. */
  resume(topic: Topic | string, subscription: string): Promise<void>;
  /** Makes a subscription handle the events from `to` on again. It never skips an event that has not been handled. */
  rewind(topic: Topic | string, subscription: string, to: Exclude<From, "new">): Promise<void>;
  /** @internal Counts the events that a rewind would add to the open ones. */
  countRewind: SubscriptionControl["countRewind"];
  /**
   * Makes a listener skip open events, except those whose handler is running. With `dryRun`, only counts them. Rejects with
   * `INVALID_INPUT` for a named subscription.
   */
  skip(
    topic: Topic | string,
    subscription: string,
    which: "all" | SkipSelection,
    options?: { readonly dryRun?: boolean },
  ): Promise<SkipCount>;
  /** Deletes a subscription's position. The topic keeps its events. Rejects with `CONFLICT` while a process runs the subscription. */
  remove(topic: Topic | string, subscription: string): Promise<void>;
}

export function createTopics(session: Session): MeshTopics {
  const { topics } = session;
  const listeners = new ListenerControl(session);
  const controlOf = (name: string): SubscriptionControl =>
    name.includes(".") ? listeners : topics.named;

  async function lag(topic: Topic | string): Promise<TopicLag[]> {
    const all = [
      ...(await topics.named.lag(nameOf(topic))),
      ...(await listeners.lag(nameOf(topic))),
    ];
    return all.map(({ replacedBy, ...one }) => {
      const heirs = all.filter(({ subscription, replaces }) =>
        one.agent ? subscription === replacedBy : one.paused && replaces === one.subscription,
      );
      const heir = heirs.find((other) => other.replacedBy === undefined) ?? heirs[0];
      if (heir === undefined) return one;
      const idle = { oldestMs: 0, expired: 0, runnable: 0 };
      return Object.assign(one, idle, { replacedBy: heir.subscription });
    });
  }

  /** Returns the lag of a subscription that exists. @param toRun true if it is to get events, which a replaced one must not */
  async function find(topic: string, subscription: string, toRun = false): Promise<TopicLag> {
    const all = await lag(topic);
    const found = all.find((one) => one.subscription === subscription);
    if (found?.replacedBy && toRun) {
      const text = `${found.replacedBy} has replaced ${subscription}, so both would handle each event. To go back, remove ${found.replacedBy} first.`;
      throw new MeshError("CONFLICT", text);
    }
    if (found) return found;
    const names = all.map((one) => one.subscription);
    const text = `Topic ${topic} has no subscription ${quote(subscription)}.${didYouMean(subscription, names)}`;
    throw new MeshError("NO_SUBSCRIPTION", text);
  }

  const change =
    (verb: "pause" | "resume" | "remove") => async (of: Topic | string, subscription: string) => {
      const topic = nameOf(of);
      const { replacedBy } = await find(topic, subscription, verb === "resume");
      await controlOf(subscription)[verb](topic, subscription, replacedBy !== undefined);
      session.audit?.record({
        action: `subscription.${verb}`,
        target: topic,
        details: { subscription },
      });
      if (verb === "resume") assertNotHeld(session, subscription);
    };

  const list = (): Promise<TopicInfo[]> => topics.list();
  return Object.assign(() => list(), {
    list,
    get: (name: string) => topics.find(name),
    last: (async (topic, { where = {} } = {}) => topics.last(topic, where)) as MeshTopics["last"],
    newest: topics.newest.bind(topics) as MeshTopics["newest"],
    restores: (topic: Topic) => topics.restores(topic),
    assertFits: (topic: Topic, value: unknown) => assertEventFits(topics.services, topic, value),
    lag,
    async stuck(of: Topic | string, subscription: string, { limit = 100 } = {}) {
      if (!Number.isSafeInteger(limit) || limit < 1)
        throw new MeshError("INVALID_INPUT", "limit must be a whole number from 1.");
      const topic = nameOf(of);
      const { replacedBy } = await find(topic, subscription);
      return replacedBy ? [] : controlOf(subscription).stuck(topic, subscription, limit);
    },
    pause: change("pause"),
    resume: change("resume"),
    remove: change("remove"),
    async skip(
      of: Topic | string,
      subscription: string,
      which: "all" | SkipSelection,
      { dryRun = false } = {},
    ) {
      const [topic, selection] = [nameOf(of), checkSelection(which)];
      const { agent } = await find(topic, subscription, true);
      if (agent === undefined) {
        const text = `${subscription} is a named subscription, and only a listener can skip events.`;
        throw new MeshError("INVALID_INPUT", text);
      }
      const count = await listeners.skip(topic, subscription, selection, dryRun);
      const details = { subscription, events: count.events, sequence: count.sequence };
      if (!dryRun) session.audit?.record({ action: "subscription.skip", target: topic, details });
      return count;
    },
    async countRewind(topic: string, subscription: string, to: Exclude<From, "new">) {
      await find(topic, subscription, true);
      return controlOf(subscription).countRewind(topic, subscription, to);
    },
    async rewind(of: Topic | string, subscription: string, to: From) {
      if (to === "new")
        throw new MeshError("INVALID_INPUT", 'A rewind skips no events, so it cannot go to "new".');
      checkFrom(to);
      const topic = nameOf(of);
      await find(topic, subscription, true);
      await controlOf(subscription).rewind(topic, subscription, to);
      const details = { subscription, to: JSON.stringify(to) };
      session.audit?.record({ action: "subscription.rewind", target: topic, details });
    },
  });
}

/** Throws `CONFLICT` if a halt, or the pause of a whole agent or of the mesh, keeps a subscription from starting events. */
function assertNotHeld(session: Session, subscription: string): void {
  const { halts } = session.requireOpen();
  // A named subscription has no agent and no queue, so only a halt of the mesh is known to hold it.
  const [agent = "", capability] = subscription.includes(".") ? subscription.split(".") : [];
  const halt = halts.of(agent, capability);
  const hold =
    halt ?? halts.pauses.find((one) => agent && !one.capability && (one.agent ?? agent) === agent);
  if (!hold) return;
  const [what, command] = halt ? ["a halt", "resume"] : ["a wider pause", "queue resume"];
  const text = `${subscription} now has no pause of its own, but ${what} still holds it. End that with: plexus ${command} ${hold.agent ? targetName(hold) : "--all"}`;
  throw new MeshError("CONFLICT", text, { retryable: false });
}

function nameOf(topic: Topic | string): string {
  return typeof topic === "string" ? topic : topic.name;
}
