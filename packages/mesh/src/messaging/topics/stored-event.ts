import type { Duration, Envelope, Topic, Scope } from "@plexus/core";
import type { z } from "zod";
import { givenEventId } from "../../base/event-task-id.ts";
import { HandlerContext, type TaskContext } from "../../runtime/handler-context.ts";
import type { EventContext, SubscribeOptions } from "./subscriber.ts";
import type { Logger } from "../../base/log.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import type { From } from "../../transport/stores/cursor-store.ts";

/** The context argument of a handler in a named subscription or a replay. */
export interface StoredEventContext extends EventContext {
  /** The `id` that the event was published with, or else a generated id. It is the same in every delivery. */
  readonly eventId: string;
  /** The event's sequence in the topic's stream. Sequences increase, with gaps. */
  readonly sequence: number;
  /** When the event was stored, in milliseconds since the epoch by the broker's clock. */
  readonly storedAt: number;
  readonly partition: number;
  /** How many times the event has been delivered, including this delivery. Only deliveries that count against `maxDeliveries` count. */
  readonly deliveries: number;
}

/** A handler for the stored events of a durable topic. */
export type StoredEventHandler<T extends Topic> = (
  value: z.output<T["schema"]>,
  context: StoredEventContext,
) => unknown;

/** The context argument of a handler in a named subscription. `effect` records its result for this event and this subscription. */
export interface NamedEventContext extends StoredEventContext, Pick<TaskContext, "effect"> {}

/** A handler of a named subscription. */
export type NamedEventHandler<T extends Topic> = (
  value: z.output<T["schema"]>,
  context: NamedEventContext,
) => unknown;

/** Options of a subscription that resumes where it stopped. */
export interface NamedSubscribeOptions<Parameter extends string = string> extends Pick<
  SubscribeOptions<Parameter>,
  "where" | "drainTimeout"
> {
  /** The subscription's name. All subscribers with the same name share one stored position, and divide the events among them. */
  readonly name: string;
  /**
   * Where the subscription starts when it is first created. Default: at the first event. If another
   * subscriber may have handled the stored events, `subscribe` asks for this option.
   */
  readonly from?: From;
  /** Partitions that this process works on at a time. Default: all. */
  readonly concurrency?: number;
  /** How many times an event is delivered, across all members, before it becomes a dead letter. A postponement uses no delivery. Default 10. */
  readonly maxDeliveries?: number;
  /** How long the broker waits for a sign of life before it gives an event to another member. Default 5 s. */
  readonly ackWait?: Duration;
  /**
   * The first and the longest pause before an event is delivered again, and how long it may wait
   * in an outage. Defaults 100 ms, 10 s and one day. If you state `maxDeliveries`, also state `wait`.
   */
  readonly retry?: { readonly first?: Duration; readonly max?: Duration; readonly wait?: Duration };
}

/** Options of a replay: a subscription that reads the stored events, and then new ones. */
export interface ReplayOptions<Parameter extends string = string> extends Pick<
  SubscribeOptions<Parameter>,
  "where" | "drainTimeout"
> {
  readonly from: From;
  /** @internal True if the events of stopped cascades are wanted too, for an operator to see. */
  readonly showsStopped?: boolean;
}

/** @internal Selects the newest events of a topic. */
export interface NewestEvents<Value> {
  readonly where: Readonly<Record<string, string>>;
  /** Selects only events with a lower sequence. */
  readonly before: number | undefined;
  readonly limit: number;
  readonly matches: (value: Value) => boolean;
}

/** A stored event's value and metadata. */
export interface StoredEventValue<Value = unknown> {
  readonly value: Value;
  /** As in {@link StoredEventContext}. */
  readonly eventId: string;
  readonly sequence: number;
  readonly storedAt: number;
}

/** True for the options of a subscription that resumes where it stopped. */
export function isNamed(options: object): options is NamedSubscribeOptions {
  return (options as Partial<NamedSubscribeOptions>).name !== undefined;
}

/** True for the options of a named subscription or a replay, both of which read stored events. */
export function readsStore(options: object): options is NamedSubscribeOptions | ReplayOptions {
  return isNamed(options) || (options as Partial<ReplayOptions>).from !== undefined;
}

/** The parts of an event's message that its context shows. */
export type EventMessage = Pick<Delivery, "sequence" | "storedAt" | "header">;

/** A decoded event, with its message and its place in its topic. */
export interface ReadEvent<Message extends EventMessage = EventMessage> {
  readonly envelope: Envelope;
  readonly message: Message;
  readonly subject: string;
  readonly partition: number;
}

/** The context that the handler of a stored event receives. */
export class StoredEvent<Message extends EventMessage = Delivery>
  extends HandlerContext
  implements NamedEventContext
{
  readonly envelope: Envelope;
  readonly subject: string;
  readonly partition: number;
  readonly delivery: Message;

  constructor(scope: Scope, log: Logger, read: ReadEvent<Message>) {
    super(scope, log);
    this.envelope = read.envelope;
    this.subject = read.subject;
    this.partition = read.partition;
    this.delivery = read.message;
  }

  get sentAt(): number {
    return this.envelope.sentAt;
  }

  get seq(): number {
    return this.envelope.seq;
  }

  get eventId(): string {
    return givenEventId(this.delivery.header("Nats-Msg-Id")) ?? this.id;
  }

  get sequence(): number {
    return this.delivery.sequence;
  }

  get storedAt(): number {
    return this.delivery.storedAt;
  }

  get deliveries(): number {
    const { execution } = this.scope;
    execution?.noteAttemptRead("context.deliveries");
    return execution?.attempt ?? 1;
  }
}
