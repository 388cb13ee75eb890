import { setImmediate as nextTurn } from "node:timers/promises";
import { numberAt, topicPattern, type Topic } from "@plexus/core";
import type { EventContext, Mesh, Subscription } from "@plexus/mesh";
import { shownEvent } from "./shown-event.ts";
import { TopicPositions } from "./topic-positions.ts";

/** An event of a topic. All listeners receive the same object. */
export interface TopicEvent {
  /** Set only for a durable topic. Positions increase, with gaps, and are the same at all gateways. */
  readonly position: number | undefined;
  readonly value: unknown;
  /** The value serialized as JSON. */
  readonly json: string;
}

/** Receives events. While the listener catches up on stored events, its promise delays the next event. Live events never wait. */
export type EventListener = (event: TopicEvent) => unknown;
export type Where = Readonly<Record<string, string>>;

/** With more readers than this, each event is written out before the next, or a burst would be buffered once for each reader. */
const CROWD = 64;

interface Feed {
  readonly members: Set<(event: TopicEvent) => void>;
  readonly subscription: Promise<Subscription>;
}

/** One subscription at the broker for all callers that follow the same events. */
export class Feeds {
  readonly #mesh: Mesh;
  readonly #feeds = new Map<string, Feed>();

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
  }

  /** Delivers new events to the listener. Resolves, once no event can be missed, with a function that unsubscribes. */
  async follow(topic: Topic, where: Where, listener: EventListener): Promise<() => void> {
    const positions = await TopicPositions.of(this.#mesh, topic);
    const key = `${topic.name} ${topicPattern(topic, where)}`;
    const feed = this.#feeds.get(key) ?? this.#open(topic, where, positions);
    this.#feeds.set(key, feed);
    const member = (event: TopicEvent): void => {
      try {
        const told = listener(event);
        if (told instanceof Promise) told.catch(this.#failed);
      } catch (error) {
        this.#failed(error);
      }
    };
    feed.members.add(member);
    const leave = (): void => {
      if (!feed.members.delete(member) || feed.members.size > 0) return;
      this.#feeds.delete(key);
      end(feed.subscription);
    };
    await feed.subscription.catch((error: unknown) => {
      leave();
      throw error;
    });
    return leave;
  }

  /** Like {@link follow}, starting after a position. Reads stored events on its own subscription, then joins the shared one. */
  async resume(
    topic: Topic,
    where: Where,
    after: number,
    listener: EventListener,
    onFailed?: () => void,
  ): Promise<() => void> {
    const positions = await TopicPositions.of(this.#mesh, topic);
    let [position, passed] = [positions.sequenceAt(after), 0];
    const seen = position;
    let phase: "stored" | "near" | "live" | "ended" = "stored";
    let busy = false;
    const leave = await this.follow(topic, where, (event) => {
      passed = numberAt(event.position!);
      return phase === "live" && passed > position ? listener(event) : undefined;
    });
    // When a gateway dies, all its readers reconnect at once. Most have missed nothing, and need no consumer to catch up.
    const newest = await this.#mesh.topics.last(topic, { where }).catch(() => undefined);
    if (newest?.sequence === seen && passed <= seen) {
      phase = "live";
      return leave;
    }
    const join = (): void => {
      if (phase !== "near" || busy || position < passed) return;
      phase = "live";
      end(reader);
    };
    const reader = this.#mesh.subscribe(
      topic,
      async (value, context) => {
        if (phase === "live" || phase === "ended") return;
        [position, busy] = [context.sequence, true];
        try {
          await listener(eventOf(shownEvent(topic, value), context, positions));
        } finally {
          busy = false;
          join();
        }
      },
      { where, from: { sequence: seen + 1 }, drainTimeout: 1 },
    );
    const { caughtUp, ended } = await reader.catch((error: unknown) => {
      leave();
      throw error;
    });
    const near = (): void => {
      if (phase === "stored") phase = "near";
      join();
    };
    caughtUp.then(near, () => undefined);
    ended.catch(() => (phase === "stored" || phase === "near") && onFailed?.());
    return () => {
      phase = "ended";
      leave();
      end(reader);
    };
  }

  #open(topic: Topic, where: Where, positions: TopicPositions): Feed {
    const members: Feed["members"] = new Set();
    const tell = (value: unknown, context: EventContext) => {
      const event = eventOf(shownEvent(topic, value), context, positions);
      for (const member of members) member(event);
      return members.size > CROWD ? nextTurn() : undefined;
    };
    const options = { where, ...(topic.durable && { from: "new" as const }) };
    return { members, subscription: this.#mesh.subscribe(topic, tell, options) };
  }

  readonly #failed = (err: unknown): void =>
    this.#mesh.log.warn({ err }, "an event was not passed to a caller");
}

function eventOf(
  value: unknown,
  { sequence }: EventContext & { readonly sequence?: number },
  positions: TopicPositions,
): TopicEvent {
  return {
    position: sequence && positions.positionOf(sequence),
    value,
    json: JSON.stringify(value),
  };
}

function end(subscription: Promise<Subscription>): void {
  subscription.then((one) => one.unsubscribe()).catch(() => undefined); // the subscription never began, or the mesh is closed
}
