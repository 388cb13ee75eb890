import type { TaskContext } from "../../runtime/handler-context.ts";

/** The event that a listening capability handles. With `gather`, it is the oldest of the group. */
export interface HandledEvent {
  /** The `id` that the event was published with, or else a generated id. */
  readonly id: string;
  /** The key within which the event keeps its order, cut to 255 characters. */
  readonly key: string;
  /** The event's sequence in the topic's stream. */
  readonly sequence: number;
  /** When the event was stored, in milliseconds since the epoch by the broker's clock. */
  readonly storedAt: number;
  /** With `gather`, the ids of all events of the group, in order. */
  readonly ids?: readonly string[];
  /** @internal The ids under which outside senders know the events, for searches. */
  readonly externalIds?: readonly string[];
  /** @internal In a result: the indexes in `ids` of the events that a stop has left out. */
  readonly stopped?: readonly number[];
}

/** The context argument of a listening capability's handler. */
export interface ListenerContext extends TaskContext {
  /** Undefined if the capability was called, or its task was submitted, without an event. */
  readonly event?: HandledEvent | undefined;
}
