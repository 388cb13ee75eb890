import { z } from "zod";
import { didYouMean } from "../base/closest.ts";
import { MeshError, quote } from "../base/errors.ts";
import { token } from "../base/token.ts";
import { asserterFor } from "./declaration.ts";
import { parameterPattern, type Topic } from "./topic.ts";

/** Where reading a stream begins. */
export type From =
  | "new"
  | "all"
  | { readonly sequence: number }
  /** A time in milliseconds since the epoch, by the broker's clock. */
  | { readonly time: number | Date };

/** The topic that a capability listens to, with the options of that subscription. */
export interface Listening<T extends Topic = Topic> {
  readonly topic: T;
  /** Where the subscription starts when the agent is first hosted. Default "new". */
  readonly from?: From;
  /** Selects events by the topic's parameters. Default: all events. */
  readonly where?: Readonly<Record<string, string | number>>;
  /** With "wait", a key's later events wait until its dead letter is retried with success or discarded. Default "continue". */
  readonly afterDeadLetter?: "continue" | "wait";
  /** The named subscription whose position the capability takes over. That subscription then gets no more events. */
  readonly replaces?: string;
}

const OPTIONS = ["topic", "from", "where", "afterDeadLetter", "replaces"];

/** Throws `INVALID_CONTRACT` if `from` is not a valid starting point. */
export function checkFrom(from: From): void {
  if (from === "new" || from === "all") return;
  if (typeof from === "object" && from !== null) {
    if ("sequence" in from && Number.isSafeInteger(from.sequence) && from.sequence >= 1) return;
    if ("time" in from && !Number.isNaN(new Date(from.time).getTime())) return;
  }
  throw new MeshError(
    "INVALID_CONTRACT",
    'from is "new", "all", { sequence } from 1 or { time } as a Date or milliseconds since the epoch.',
  );
}

/**
 * Completes a capability that has `on`: its input is the topic's schema, and it is durable. Throws `INVALID_CONTRACT`.
 * @param name names the capability in errors
 */
export function resolveListener(
  name: string,
  spec: { on: Topic | Listening; input?: unknown; output?: unknown; durable?: unknown },
) {
  const assert = asserterFor(`${name}:`);
  const on = (
    (spec.on as Topic | null)?.kind === "topic" ? { topic: spec.on } : spec.on
  ) as Listening;
  assert(on?.topic?.kind === "topic", "on takes a topic, or { topic } with options");
  const { topic, from = "new", where, afterDeadLetter = "continue", replaces } = on;
  const stray = Object.keys(on).find((option) => !OPTIONS.includes(option));
  if (stray !== undefined) {
    const text = `${name}: on has no option ${quote(stray)}.${didYouMean(stray, OPTIONS)}`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  for (const option of OPTIONS)
    assert(!(option in spec), `${option} belongs inside on, as in on: { topic, from }`);
  assert(topic.durable !== undefined, `topic ${topic.name} must be declared durable`);
  assert(
    spec.input === undefined || spec.input === topic.schema,
    "its input is the schema of its topic, so leave input out",
  );
  assert(["continue", "wait"].includes(afterDeadLetter), 'afterDeadLetter is "continue" or "wait"');
  checkFrom(from);
  parameterPattern(topic, where);
  if (replaces !== undefined) token(`${name}: replaces`, replaces);
  const { output = z.unknown(), durable = true } = spec;
  return { ...spec, on, input: topic.schema, output, durable };
}
