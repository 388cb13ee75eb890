import { toMeshError, validate, type Topic } from "@plexus/core";
import { z } from "zod";
import { inputOf, type PostedEvent } from "../facade/topics.ts";

/** An event that its topic would refuse, in the form in which it can be stored. */
interface InvalidEvent {
  /** A contract of the same topic that takes any value. */
  readonly topic: Topic;
  readonly value: unknown;
  readonly reason: string;
}

const lenient = new WeakMap<Topic, Topic>();

/** Returns undefined if the topic takes the event. */
export function asInvalid(topic: Topic, event: PostedEvent): InvalidEvent | undefined {
  let value: unknown;
  let reason: string;
  try {
    // Convert dates and bytes by the real schema if possible, because a mended one expects them.
    value = inputOf(topic, event);
    const { error } = validate(topic.schema, structuredClone(value));
    if (!error) return undefined;
    reason = z.prettifyError(error);
  } catch (error) {
    reason = toMeshError(error).message;
  }
  const any = lenient.getOrInsertComputed(topic, () => takingAnything(topic));
  return { topic: any, value: value ?? inputOf(any, event), reason };
}

function takingAnything(topic: Topic): Topic {
  const key = (value: never): string => {
    try {
      return String(topic.key?.(value));
    } catch {
      return ""; // the key only chooses the partition here
    }
  };
  return { ...topic, schema: z.unknown(), mayLackParameters: true, ...(topic.key && { key }) };
}
