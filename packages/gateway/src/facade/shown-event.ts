import { fromWireError, toJson, type DeadLetterEvent, type Topic } from "@plexus/core";
import { publicError } from "../base/errors.ts";

/** An event as JSON for an outside caller. The report of a dead letter loses an exception's text. */
export function shownEvent(topic: Topic, value: unknown): unknown {
  if (!("reportsDeadLetters" in topic)) return toJson(value) ?? null;
  const letter = value as DeadLetterEvent;
  const { code, message } = publicError(fromWireError(letter.error), letter.task);
  return { ...letter, error: { code, message } };
}
