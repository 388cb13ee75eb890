// Labels are headers by which a search finds an event without its payload. Their names do not begin
// with `Plexus-`, because a secured mesh moves those headers into the sealed payload.
import { hash } from "node:crypto";
import { storedEventId } from "../../base/event-task-id.ts";
import type { Kept } from "../../transport/connection/guard.ts";

/** The hash of a key that the subject does not show. */
export const KEY_HASH = "Event-Key-Hash";
/** The id under which an outside sender knows the event. It may name a person, so it is sealed. */
export const EXTERNAL_ID = "Plexus-External-Id";
/** The hash of that id. */
export const EXTERNAL_HASH = "Event-External-Hash";
/** The sender or caller for which a gateway has published the event. No search reads it. */
export const SOURCE = "Plexus-Source";
const CAUSE = "Event-Cause";

/** The facts about an event that become its labels. */
export interface Labels {
  readonly orderKey?: string | undefined;
  readonly external?: { readonly source: string; readonly id: string | undefined } | undefined;
}

/** The task that has led to an event. */
export interface Cause {
  readonly task: string;
  /** `agent.capability`. Only the agent or entity, if that has published in a call by the task. */
  readonly name: string;
  /** The place of the event that the task has handled. */
  readonly handles?: { readonly sequence: number; readonly storedAt: number } | undefined;
}

/** Hashes an event's key. Two keys with the same hash merely wait for each other. */
export function hashKey(key: string): number {
  return Number.parseInt(hash("sha256", key, "hex").slice(0, 12), 16);
}

/** @param cause see `Scope.cause` */
export function labelsOf({ orderKey, external }: Labels, cause: string | undefined) {
  const headers: Record<string, string> = {};
  if (typeof orderKey === "string") headers[KEY_HASH] = String(hashKey(orderKey));
  if (external) headers[SOURCE] = storedEventId(external.source);
  if (external?.id) {
    const id = storedEventId(external.id);
    headers[EXTERNAL_ID] = id;
    headers[EXTERNAL_HASH] = String(hashKey(id));
  }
  if (cause) headers[CAUSE] = cause;
  return headers;
}

export function causeOf(event: Pick<Kept, "header">): Cause | undefined {
  const [task, name = "", sequence, storedAt] = event.header(CAUSE)?.split(" ") ?? [];
  if (!task) return undefined;
  if (sequence === undefined) return { task, name };
  return { task, name, handles: { sequence: Number(sequence), storedAt: Number(storedAt) } };
}
