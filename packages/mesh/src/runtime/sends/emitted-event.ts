import type { Work, FieldPath, Heritage, Topic } from "@plexus/core";
import { hash } from "node:crypto";
import type { EmitOptions } from "../../base/context.ts";

/** An event that a handler has emitted. It is plain data, so that a process can publish it without running the handler. */
export interface EmittedEvent extends EmitOptions {
  readonly topic: Omit<Topic, "schema" | "key">;
  /** The subject on the broker, with the partition. */
  readonly subject: string;
  /** The given key, or that of the topic's function. */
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

/**
 * The prefix of the ids of a handler's events. Users make their own ids from the handler's id too,
 * so the hash keeps these apart. It is stored with the outbox.
 */
export function emitPrefix(work: string): string {
  return `${work}.emit-${hash("sha256", `emit ${work}`, "hex").slice(0, 12)}`;
}

/** The lineage that each event of an admitted outbox inherits from its handler's chain. */
export type Lineages = readonly (Heritage | undefined)[];

/** Checks and publishes emitted events. Topics belong to a higher layer, which implements this. */
export interface EmittedEvents {
  /** Makes sure that a topic's stream exists. Rejects if this process cannot publish on it. */
  assertUsable(topic: Topic): Promise<void>;
  /** Validates and copies an event. Throws what a publish would reject with before it reaches the broker. */
  prepare(topic: Topic, value: unknown, options: EmitOptions | undefined): EmittedEvent;
  /**
   * Lets the work's chain and budgets admit all events, or rejects with `BUDGET_EXCEEDED`.
   * @param admitted true if an earlier execution has done so, and nothing is to be charged again
   */
  admit(work: Work, events: readonly EmittedEvent[], admitted: boolean): Promise<Lineages>;
  /** Publishes the events from an index on, each after the one before is stored. Yields the number stored so far. */
  publish(work: Work, emitted: Emitted, lineages: Lineages, from: number): AsyncIterable<number>;
}
