import type { z } from "zod";
import {
  partitionToken,
  resolveDurableTopic,
  type DurableTopic,
  type ResolvedDurableTopic,
} from "./durable-topic.ts";
import { assertParts, asserterFor } from "./declaration.ts";
import { outsideIn, outsideToken, type OutsideTopic } from "./outside-topic.ts";
import { protectionIn, type Protected } from "./protection.ts";
import { MeshError } from "../base/errors.ts";
import { isPlainObject } from "../base/objects.ts";
import { partitionOf } from "../placement/partition.ts";
import { isSchema, notSchema } from "./schema.ts";
import { escapeKey, token } from "../base/token.ts";

type ParameterOf<Name extends string> = Name extends `${string}{${infer Parameter}}${infer Rest}`
  ? Parameter | ParameterOf<Rest>
  : never;

/** A schema whose values have a string or number for every parameter of the topic's name. */
export type TopicSchema<Name extends string> = [ParameterOf<Name>] extends [never]
  ? z.ZodType
  : z.ZodType<{ [P in ParameterOf<Name>]: string | number }>;

/** A topic's contract: its name and the schema of its events. */
export interface Topic<Schema extends z.ZodType = z.ZodType, Parameter extends string = string>
  extends Protected, OutsideTopic {
  readonly kind: "topic";
  /** The name as declared, with parameters in braces: `bars.{symbol}`. */
  readonly name: string;
  readonly description: string;
  readonly schema: Schema;
  readonly parameters: readonly Parameter[];
  /** The storage settings, if the topic is durable. */
  readonly durable?: ResolvedDurableTopic;
  /** Returns the key that selects an event's partition. Default: the values of the parameters. */
  readonly key?: (value: never) => string;
  /** @internal Subscribers detect lost and duplicate events themselves, so a publisher keeps no sequence number per subject. */
  readonly unnumbered?: true;
  /** @internal An event without a usable parameter is published under {@link NO_PARAMETER}. */
  readonly mayLackParameters?: true;
}

/** The options of `topic()`. */
export interface TopicSpec<Schema extends z.ZodType> extends Protected, OutsideTopic {
  readonly schema: Schema;
  readonly description?: string;
  /** Events are stored by the broker before `publish` resolves, and named subscriptions miss none. */
  readonly durable?: true | DurableTopic;
  /** Returns an event's key. A durable topic stores all events with one key in one partition, in the order of publication. */
  readonly key?: (value: z.input<Schema>) => string;
}

/** The token of a subject for a parameter that the event lacks. No escaped value looks like it. */
export const NO_PARAMETER = "=none";
const PARAMETER = /^\{([A-Za-z_$][\w$]*)\}$/;

/**
 * Declares a topic, on which `mesh.publish` sends events to all who `mesh.subscribe`. A `{parameter}` in its name is filled
 * from the field of that name in each event, so that the broker can filter for subscribers.
 *
 * @example
 * ```ts
 * import { topic } from "plexus";
 * import { z } from "zod";
 *
 * const Bars = topic("bars.{symbol}", {
 *   schema: z.object({ symbol: z.string(), close: z.number() }),
 * });
 * ```
 */
export function topic<const Name extends string, Schema extends TopicSchema<Name>>(
  name: Name,
  spec: TopicSpec<Schema>,
): Topic<Schema, ParameterOf<Name>> {
  const parameters: string[] = [];
  for (const part of name.split(".")) {
    const parameter = PARAMETER.exec(part)?.[1];
    if (parameter === undefined) token(`Topic ${name}: part`, part);
    else if (parameters.includes(parameter)) {
      throw new MeshError("INVALID_CONTRACT", `Topic ${name} names {${parameter}} twice.`);
    } else parameters.push(parameter);
  }
  assertParts(`Topic ${name}`, spec);
  if (!isSchema(spec.schema)) {
    throw new MeshError("INVALID_CONTRACT", `Topic ${name}: schema ${notSchema(spec.schema)}.`);
  }
  const { key } = spec;
  const outside = outsideIn(name, spec);
  const { durable: stored = outside.stream === undefined ? undefined : true } = spec;
  const durable = stored === undefined ? undefined : resolveDurableTopic(name, stored);
  if (outside.subject !== undefined) {
    const assert = asserterFor(`Topic ${name}:`);
    assert(
      (spec.protection ?? "none") === "none",
      "plain JSON on a subject cannot be signed or confidential",
    );
    assert(
      !outside.stream || stored === true,
      "an existing stream keeps its own settings, so durable takes no options",
    );
    assert(
      (durable?.partitions ?? 1) === 1,
      "a subject has no partitions. A capability that listens runs its keys side by side without them",
    );
  }
  if (key !== undefined && (typeof key !== "function" || durable === undefined)) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `Topic ${name}: key must be a function, and only a durable topic can have one.`,
    );
  }
  return {
    kind: "topic",
    name,
    description: spec.description ?? "",
    schema: spec.schema,
    parameters: parameters as ParameterOf<Name>[],
    ...(durable === undefined ? {} : { durable }),
    ...(key === undefined ? {} : { key }),
    ...outside,
    ...protectionIn(`Topic ${name}`, spec),
  };
}

/** The subject part for publishing `value`: every parameter replaced by the escaped field of that name. */
export function topicSubject(contract: Topic, value: unknown): string {
  const { subject } = contract;
  if (subject !== undefined && /[*>]/.test(subject)) {
    const text = `Topic ${contract.name} can only be read: its subject ${subject} has a wildcard.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  if (contract.parameters.length === 0) return subject ?? contract.name;
  return fill(contract, (parameter) => {
    const field: unknown = (value as Record<string, unknown> | null)?.[parameter];
    if (typeof field === "string" || typeof field === "number") return tokenOf(contract, field);
    if (contract.mayLackParameters) return NO_PARAMETER;
    throw new MeshError(
      "INVALID_INPUT",
      `Topic ${contract.name}: the value's ${parameter} must be a string or number.`,
    );
  });
}

/** Calls a topic's key function on a copy, so that its `sort()` leaves the publisher's value alone. */
export function topicKey(contract: Topic, value: unknown): string | undefined {
  return contract.key?.(copyOf(value) as never);
}

/** Makes a deep copy. Unlike `structuredClone`, it keeps a Buffer a Buffer. */
function copyOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOf);
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value);
  if (value instanceof Date) return new Date(value);
  if (!isPlainObject(value)) return value;
  const copy = { ...value };
  for (const name in copy) copy[name] = copyOf(copy[name]);
  return copy;
}

/**
 * Returns the partition of a durable topic's event. `subject` is the result of {@link topicSubject} for the event.
 * @param key overrides the contract's `key`
 */
export function topicPartition(
  contract: Topic,
  value: unknown,
  subject: string,
  key?: string,
): number {
  const partitions = contract.durable?.partitions ?? 1;
  if (partitions === 1) return 0;
  const decides = key ?? (contract.key ? topicKey(contract, value) : subject);
  if (typeof decides === "string") return partitionOf(decides, partitions);
  throw new MeshError("INVALID_INPUT", `Topic ${contract.name}: an event's key must be a string.`);
}

/** The subject part that events of a partition are stored under; `subject` may hold wildcards. */
export function partitionSubject(contract: Topic, subject: string, partition: number): string {
  const several = contract.durable !== undefined && contract.durable.partitions > 1;
  return several ? `${subject}.${partitionToken(partition)}` : subject;
}

/**
 * The subject part for subscribing: parameters that `where` leaves open become the wildcard `*`, and so do the partitions
 * of a durable topic.
 */
export function topicPattern(
  contract: Topic,
  where: Readonly<Record<string, string | number | undefined>> = {},
): string {
  const pattern = parameterPattern(contract, where);
  return contract.durable !== undefined && contract.durable.partitions > 1
    ? `${pattern}.*`
    : pattern;
}

/** Like {@link topicPattern}, but without the wildcard for the partitions. */
export function parameterPattern(
  contract: Topic,
  where: Readonly<Record<string, string | number | undefined>> = {},
): string {
  for (const parameter of Object.keys(where)) {
    if (!contract.parameters.includes(parameter)) {
      throw new MeshError("INVALID_CONTRACT", `Topic ${contract.name} has no {${parameter}}.`);
    }
  }
  return fill(contract, (parameter) => {
    const wanted = Object.hasOwn(where, parameter) ? where[parameter] : undefined;
    return wanted === undefined ? "*" : tokenOf(contract, wanted);
  });
}

function tokenOf({ subject }: Topic, value: string | number): string {
  return subject === undefined ? escapeKey(String(value)) : outsideToken(String(value));
}

function fill(contract: Topic, value: (parameter: string) => string): string {
  const parts = (contract.subject ?? contract.name).split(".");
  return parts.map((part) => (part.startsWith("{") ? value(part.slice(1, -1)) : part)).join(".");
}
