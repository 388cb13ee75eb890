import type { FieldPath, Topic } from "@plexus/core";
import type { EmitOptions } from "../../base/context.ts";

/** An event that a handler has emitted. It is plain data, so that a process can publish it without running the handler. */
export interface EmittedEvent extends EmitOptions {
  readonly topic: Omit<Topic, "schema" | "key">;
  /** The subject on the broker, with the partition. */
  readonly subject: string;
  /** The given key, or that of the topic's function. Only a replay reads it. */
  readonly orderKey?: string | undefined;
  readonly payload: Uint8Array;
  /** The fields of the payload that varying defaults have filled. A replay does not compare them. */
  readonly filled?: readonly FieldPath[] | undefined;
}

/** The events of a handler that has succeeded. */
export interface Emitted {
  /** An event's id is this prefix and its index. */
  readonly prefix: string;
  /** No event was published before this time, in ms since the epoch. */
  readonly at: number;
  readonly events: readonly EmittedEvent[];
}

/** Checks and publishes emitted events. Topics belong to a higher layer, which implements this. */
export interface EmittedEvents {
  /** Validates and copies an event. Throws what a publish would reject with before it reaches the broker. */
  prepare(topic: Topic, value: unknown, options: EmitOptions | undefined): EmittedEvent;
  /** Publishes the events from an index on, each after the one before is stored. Yields the number stored so far. */
  publish(emitted: Emitted, from: number): AsyncIterable<number>;
}
