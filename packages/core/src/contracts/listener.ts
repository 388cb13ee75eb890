import { z } from "zod";
import { didYouMean } from "../base/closest.ts";
import { toMs, type Duration } from "../base/duration.ts";
import { MeshError, quote, toMeshError } from "../base/errors.ts";
import { token } from "../base/token.ts";
import { asserterFor } from "./declaration.ts";
import { resolveDurability, type Durability } from "./task.ts";
import { parameterPattern, type Topic } from "./topic.ts";
import { checkBudget, type Budget } from "./budget.ts";

/** Where reading a stream begins. */
export type From =
  | "new"
  | "all"
  | { readonly sequence: number }
  /** A time in milliseconds since the epoch, by the broker's clock. */
  | { readonly time: number | Date };

/** How a listener groups the waiting events of one key. */
export interface Gather {
  /** A group starts once its key has had no new event for this long, or once it is full. Default: no wait. */
  readonly quiet?: Duration;
  /** The longest that `quiet` may delay a group's oldest event. Default: no limit. */
  readonly atMost?: Duration;
  /** The most events in a group, up to 1,000. Default 100. */
  readonly events?: number;
}

/** The topic that a capability listens to, with the options of that subscription. */
export interface Listening<T extends Topic = Topic> {
  readonly topic: T;
  /**
   * Where the subscription starts when the agent is first hosted. Default: at the first event. If
   * another subscriber may have handled the stored events, `host` asks for `from` or `replaces`.
   */
  readonly from?: From;
  /** Selects events by the topic's parameters. Default: all events. */
  readonly where?: Readonly<Record<string, string | number>>;
  /** With "wait", a key's later events wait until its dead letter is retried with success or discarded. Default "continue". */
  readonly afterDeadLetter?: "continue" | "wait";
  /** The subscription whose position the capability takes over: a named one, or `agent.capability` for a renamed listener. */
  readonly replaces?: string;
  /** Gives the handler an array: the events that one key has waiting, in order. Default false. */
  readonly gather?: boolean | Gather;
  /** Limits all that an event causes, if the event arrives without a budget. Default: none. */
  readonly budget?: Budget;
}

const OPTIONS = ["topic", "from", "where", "afterDeadLetter", "replaces", "gather", "budget"];
const GATHER_OPTIONS = ["quiet", "atMost", "events"];
const MAX_GATHERED = 1_000;

/** Fills in the defaults. Throws `INVALID_CONTRACT`. @param name names the capability in errors */
export function resolveGather(name: string, gather: true | Gather) {
  const assert = asserterFor(`${name}:`);
  const options = gather === true ? {} : gather;
  assert(options?.constructor === Object, "gather is true, or { quiet, atMost, events }");
  assertKnown(`${name}: gather`, options, GATHER_OPTIONS);
  const { quiet, atMost, events = 100 } = options;
  assert(
    Number.isInteger(events) && events >= 1 && events <= MAX_GATHERED,
    `gather.events is a whole number from 1 to ${MAX_GATHERED}`,
  );
  assert(atMost === undefined || quiet !== undefined, "gather.atMost needs gather.quiet");
  const quietMs = toMs(quiet ?? 0);
  const atMostMs = atMost === undefined ? Infinity : toMs(atMost);
  assert(quietMs < Infinity, "gather.quiet must be finite");
  assert(atMostMs >= quietMs, "gather.atMost cannot be below gather.quiet");
  return { quietMs, atMostMs, events };
}

function assertKnown(owner: string, options: object, known: readonly string[]): void {
  const stray = Object.keys(options).find((option) => !known.includes(option));
  if (stray === undefined) return;
  const text = `${owner} has no option ${quote(stray)}.${didYouMean(stray, known)}`;
  throw new MeshError("INVALID_CONTRACT", text);
}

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
 * Completes a capability that has `on`: its input is the topic's schema or an array of it, and it is durable. Throws `INVALID_CONTRACT`.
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
  const { topic, from, where, afterDeadLetter = "continue", replaces, gather = false } = on;
  assertKnown(`${name}: on`, on, OPTIONS);
  for (const option of OPTIONS)
    assert(!(option in spec), `${option} belongs inside on, as in on: { topic, from }`);
  const eventSchema = gather ? (spec.input as z.ZodArray | undefined)?.element : spec.input;
  assert(topic.durable !== undefined, `topic ${topic.name} must be declared durable`);
  assert(
    spec.input === undefined || eventSchema === topic.schema,
    "its input is the schema of its topic, so leave input out",
  );
  assert(["continue", "wait"].includes(afterDeadLetter), 'afterDeadLetter is "continue" or "wait"');
  if (from !== undefined) checkFrom(from);
  try {
    if (on.budget !== undefined) checkBudget(on.budget);
  } catch (cause) {
    throw new MeshError("INVALID_CONTRACT", `${name}: ${toMeshError(cause).message}`, { cause });
  }
  parameterPattern(topic, where);
  if (replaces !== undefined) {
    const parts = typeof replaces === "string" ? replaces.split(".") : [replaces];
    assert(parts.length <= 2, "replaces is the name of a subscription, or agent.capability");
    for (const part of parts) token(`${name}: replaces`, part);
    assert(replaces !== name, "it cannot replace itself");
  }
  const { output = z.unknown(), durable = true } = spec;
  if (gather === false) return { ...spec, on, input: topic.schema, output, durable };
  resolveGather(name, gather);
  const { flow } = resolveDurability(durable as true | Durability);
  assert(!flow?.debounce, "flow.debounce drops events and gather drops none, so use gather.quiet");
  assert(!flow?.singleton, "flow.singleton drops events and gather drops none, so give only one");
  assert(!flow?.by.length, "flow.by names a field of one event, but gather hands over several");
  return { ...spec, on, input: z.array(topic.schema), output, durable };
}
