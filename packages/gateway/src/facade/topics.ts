import {
  MeshError,
  defined,
  forTenant,
  onAbort,
  quote,
  toJsonSchema,
  type Topic,
} from "@plexus/core";
import { eventFromJson } from "@plexus/mesh";
import type { EventListener, Where } from "./feeds.ts";
import { shownEvent } from "./shown-event.ts";
import { assertOwnEvents, boundParameter, topicStore } from "./tenancy.ts";
import { TopicPositions } from "./topic-positions.ts";
import { endingWith, type Authorizer } from "./authorizer.ts";

export interface OfferedTopic {
  /** The topic's name without its parameters: `bars` for `bars.{symbol}`. */
  readonly name: string;
  readonly description: string;
  readonly parameters: readonly string[];
  readonly durable: boolean;
  readonly schema: unknown;
}

export interface FollowOptions {
  readonly where?: Where | undefined;
  /** The position of the last event that the caller has seen, or 0 to replay all stored events. Ignored unless the topic is durable. */
  readonly after?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called if the stored events after `after` cannot be read any more. No further event follows. */
  readonly onFailed?: () => void;
}

/** An event that a caller wants to publish. */
export interface PostedEvent {
  readonly json: unknown;
  /** The body, if its content type is that of a CloudEvent. It then replaces `json`. */
  readonly cloudEvent?: unknown;
  /** The caller's idempotency key. */
  readonly key?: string | undefined;
  /** The id that the sender shows for the event, if that is not `key`. */
  readonly shownId?: string | undefined;
  /** The source and id of a CloudEvent, which serve as the key if there is none and the topic is durable. */
  readonly origin?: readonly [source: string, id: string];
}

/** Converts a posted event to the input of a topic's schema. Throws `INVALID_INPUT`. */
export function inputOf(topic: Topic, { json, cloudEvent }: PostedEvent): unknown {
  return eventFromJson(topic, cloudEvent ?? json, { isCloudEvent: Boolean(cloudEvent) });
}

/** The name by which outside callers know a topic. */
export function publicName({ name }: Topic): string {
  return name
    .split(".")
    .filter((part) => !part.startsWith("{"))
    .join(".");
}

/** The topics that one caller may read or publish on. */
export class CallerTopics {
  readonly #authorizer: Authorizer;
  #listed: OfferedTopic[] | undefined;

  constructor(authorizer: Authorizer) {
    this.#authorizer = authorizer;
  }

  list(): readonly OfferedTopic[] {
    return (this.#listed ??= readableTopics(this.#authorizer).map((topic) => ({
      name: publicName(topic),
      description: topic.description,
      parameters: topic.parameters,
      durable: topic.durable !== undefined,
      schema: toJsonSchema(topic.schema, "output"),
    })));
  }

  /** Finds a topic's contract. Throws `NO_TOPIC` unless the caller may read it, and `INVALID_INPUT` for an unknown parameter. */
  contract(name: string, where: Where = {}): Topic {
    const topic = readableTopics(this.#authorizer).find((one) => publicName(one) === name);
    if (!topic) throw new MeshError("NO_TOPIC", `No topic ${quote(name)} is offered to you.`);
    assertOwnEvents(this.#authorizer.identity, topicStore(name, topic), where);
    const unknown = Object.keys(where).find((one) => !topic.parameters.includes(one));
    if (unknown === undefined) return topic;
    throw new MeshError("INVALID_INPUT", `Topic ${topic.name} has no parameter ${quote(unknown)}.`);
  }

  /** The newest stored event. Undefined if there is none, or if the topic is not durable. */
  async last(
    name: string,
    where: Where = {},
  ): Promise<{ position: number; value: unknown } | undefined> {
    this.#authorizer.count();
    const topic = this.contract(name, where);
    this.#authorizer.sample("topic", name);
    const { mesh } = this.#authorizer.shared;
    const found = topic.durable && (await mesh.topics.last(topic, { where }));
    if (!found) return undefined;
    const positions = await TopicPositions.of(mesh, topic);
    return {
      position: positions.positionOf(found.sequence),
      value: shownEvent(topic, found.value),
    };
  }

  /** Subscribes to a topic. Resolves, once no event can be missed, with a function that unsubscribes. The listener may run earlier. */
  async follow(
    name: string,
    listener: EventListener,
    { where = {}, after, signal, onFailed }: FollowOptions = {},
  ): Promise<() => void> {
    const topic = this.contract(name, where);
    if (after !== undefined && !(Number.isSafeInteger(after) && after >= 0)) {
      throw new MeshError("INVALID_INPUT", "The position of an event is a whole number from 0.");
    }
    const { feeds } = this.#authorizer.shared;
    this.#authorizer.sample("topic", name);
    return held(this.#authorizer, signal, () =>
      after !== undefined && topic.durable
        ? feeds.resume(topic, where, after, listener, onFailed)
        : feeds.follow(topic, where, listener),
    );
  }

  publishable(): Topic[] {
    return this.#authorizer.shared.settings.publishes.filter((one) =>
      this.#authorizer.mayPublish(publicName(one)),
    );
  }

  /** Publishes an event, and resolves to whether it is stored. Rejects with `NO_TOPIC` unless the caller may publish there. */
  async publish(name: string, event: PostedEvent): Promise<boolean> {
    const authorizer = this.#authorizer;
    const { settings } = authorizer.shared;
    const topic = this.publishable().find((one) => publicName(one) === name);
    if (!topic) {
      if (settings.publishes.some((one) => publicName(one) === name))
        authorizer.audit("publish", name, "refused");
      throw new MeshError(
        "NO_TOPIC",
        `No topic ${quote(name)} takes events from you. The gateway's operator can list it in publishes.`,
      );
    }
    this.assertOwn(topic, event);
    return this.publishOn(topic, event);
  }

  /** Throws unless the caller's rights let its tenant publish this event. */
  assertOwn(topic: Topic, event: PostedEvent): void {
    const { identity } = this.#authorizer;
    const store = topicStore(publicName(topic), topic);
    if (boundParameter(identity, store)) assertOwnEvents(identity, store, inputOf(topic, event));
  }

  /**
   * Like {@link publish}, but needs no right `publishes`: the operator has chosen the topic.
   * @param value the event's JSON, if it is converted already
   */
  async publishOn(topic: Topic, event: PostedEvent, value?: unknown): Promise<boolean> {
    const { key, origin } = event;
    const authorizer = this.#authorizer;
    const { mesh } = authorizer.shared;
    const name = publicName(topic);
    if (key !== undefined && !topic.durable)
      throw new MeshError(
        "INVALID_INPUT",
        `Topic ${name} is not durable, so it remembers no idempotency key. Send none.`,
      );
    const given = topic.durable && (key ?? origin);
    const id = given && authorizer.ownKey(JSON.stringify([name, given]));
    const { tenant, budget, principal } = authorizer.identity;
    const source = principal.replace(/^sender:/, "");
    const external = { source, id: event.shownId ?? key ?? origin?.[1] };
    await endingWith(authorizer.begin("publish", name), () =>
      forTenant(tenant, () =>
        mesh.publish(topic, value ?? inputOf(topic, event), defined({ id, budget, external })),
      ),
    );
    return topic.durable !== undefined;
  }
}

/** The gateway's topics that a caller may read. */
export function readableTopics(authorizer: Authorizer): Topic[] {
  return authorizer.shared.settings.topics.filter((one) =>
    authorizer.mayRead("topic", publicName(one)),
  );
}

/** Begins a subscription that counts as open until the signal fires or the returned function is called. */
export async function held(
  authorizer: Authorizer,
  signal: AbortSignal | undefined,
  begin: () => Promise<() => void>,
): Promise<() => void> {
  const release = authorizer.hold();
  const stop = await begin().catch((error: unknown) => {
    release();
    throw error;
  });
  const end = (): void => {
    release();
    stop();
  };
  const ignore = onAbort(signal, end);
  return () => {
    ignore();
    end();
  };
}
