import { KINDS, encodePayload, type EnvelopeFields } from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import type { Runtime } from "../runtime.ts";

/** The command in a control message to an instance, sent as the envelope's name. */
export type ControlVerb =
  | "cancel"
  | "charge"
  | "credit"
  | "describe"
  | "drain"
  | "executing"
  | "later"
  | "look"
  | "missing"
  | "open"
  | "ping"
  | "pull"
  | "state";

/** The command in a control message to all task hosts. */
type TaskVerb = "awaits" | "holds" | "lane" | "lost" | "queued" | "retire" | "untie";

const NOTHING = new Uint8Array(0);

/**
 * Sends a control message about the request `id`, at most once. The request's deadline makes up for a lost cancel, and the stream's
 * deadline for a lost credit.
 * @param seq for "credit", the amount; for "cancel", 1 if the instance took too long, or the ticket of a command that is not resent;
 * for "look", the work's serial number
 */
export function sendControl(
  runtime: Runtime,
  instance: string,
  verb: ControlVerb,
  id: string,
  seq = 0,
): void {
  if (!runtime.link.connected) return;
  runtime.outbox.add(runtime.subjects.control(instance), controlFields(runtime, verb, id, seq));
}

/** Sends a control message with a value to all task hosts. */
export function sendTaskControl(
  runtime: Runtime,
  verb: TaskVerb,
  id: string,
  value: unknown,
): void {
  const fields = { ...controlFields(runtime, verb, id), payload: encodePayload(value) };
  runtime.outbox.add(runtime.subjects.taskControl(verb), fields);
}

/** The envelope of a control message. */
export function controlFields(
  runtime: Runtime,
  verb: ControlVerb | TaskVerb | "find" | "heartbeat" | "tally" | "waits",
  id: string,
  seq = 0,
): EnvelopeFields {
  return {
    kind: KINDS.control,
    id,
    sender: runtime.client,
    name: verb,
    sentAt: nowUs(),
    payload: NOTHING,
    seq,
  };
}
