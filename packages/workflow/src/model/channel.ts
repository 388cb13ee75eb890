import { MeshError } from "@plexus/core";
import { z } from "zod";
import { newId } from "./id.ts";

/** How a channel merges updates. `overwrite` accepts one write per step, and the other kinds accept any number. */
export type ChannelKind = "overwrite" | "append" | "sum" | "messages" | "reduced";

/**
 * One part of a graph's state: the schema of an update, and how updates become the value. Made by {@link append},
 * {@link sum}, {@link messages} and {@link reduced}; a plain zod schema is an overwrite channel.
 */
export interface Channel<Value = unknown, Update = unknown> {
  readonly kind: ChannelKind;
  /** Validates an update that a node returns, before the update is recorded. */
  readonly schema: z.ZodType<Update>;
  /** The value before the first update. */
  initial(): Value;
  /** Returns the value after one step's updates, which come in task order. Must be pure, and must not mutate its arguments. */
  merge(current: Value, updates: readonly Update[]): Value;
}

/** The channels of a graph, keyed by the names that nodes read and write. */
export type Channels = Readonly<Record<string, z.ZodType | Channel>>;

/** The state that a node receives: the current value of each channel. */
export type StateOf<C extends Channels> = {
  readonly [K in keyof C]: C[K] extends Channel<infer Value>
    ? Value
    : C[K] extends z.ZodType
      ? z.output<C[K]>
      : never;
};

/** The return value of a node: an update for any of the channels. */
export type UpdateOf<C extends Channels> = {
  readonly [K in keyof C]?: C[K] extends {
    readonly kind: ChannelKind;
    readonly schema: z.ZodType<infer Update>;
  }
    ? Update
    : C[K] extends z.ZodType
      ? z.input<C[K]>
      : never;
};

/**
 * Creates a channel that holds a list, which is empty at first. Each update is a list of items, and is appended.
 *
 * @example
 * ```ts
 * import { StateGraph, append } from "plexus/workflow";
 * import { z } from "zod";
 *
 * new StateGraph({ notes: append(z.string()) }).addNode("note", () => ({ notes: ["one more"] }));
 * ```
 */
export function append<Item extends z.ZodType>(
  item: Item,
): Channel<readonly z.output<Item>[], readonly z.output<Item>[]> {
  return { kind: "append", schema: z.array(item), initial: () => [], merge: appended };
}

/** The merge function of {@link append}. Where possible, the engine merges in place instead, to avoid the copy. */
export function appended<Item>(
  current: readonly Item[],
  updates: readonly (readonly Item[])[],
): readonly Item[] {
  return current.concat(updates.length === 1 ? updates[0]! : updates.flat());
}

/**
 * Creates a channel that holds a number, which is 0 at first. Each update is added to it.
 *
 * @example
 * ```ts
 * import { StateGraph, sum } from "plexus/workflow";
 *
 * new StateGraph({ tries: sum() }).addNode("try", () => ({ tries: 1 }));
 * ```
 */
export function sum(): Channel<number, number> {
  return {
    kind: "sum",
    schema: z.number(),
    initial: () => 0,
    merge: (current, updates) => {
      let total = current;
      for (const update of updates) total += update;
      return total;
    },
  };
}

/** The fields of a message that a {@link messages} channel reads. Other fields are stored unchanged. */
export interface Message {
  readonly id: string;
  readonly role: string;
  readonly [field: string]: unknown;
}

/** The role of the marker message that deletes a message from the channel. */
export const REMOVE = "remove";

const NewMessage = z
  .looseObject({ id: z.string().min(1).optional(), role: z.string() })
  // Assign the id during validation, not during the merge: the id is then recorded, so a replay sees the same ids.
  .transform((message): Message => ({ ...message, id: message.id ?? newId() }));

/** A message in an update. The channel generates an `id` if the message has none. */
export type NewMessage = z.input<typeof NewMessage>;

/**
 * Creates a channel that holds a conversation, which is empty at first. A message with a known id replaces that message, and
 * any other is appended. A message without an id gets one. {@link removeMessage} takes a message out.
 */
export function messages(): Channel<readonly Message[], readonly NewMessage[]> {
  return { kind: "messages", schema: z.array(NewMessage), initial: () => [], merge: mergeMessages };
}

/** The merge function of {@link messages}. Where possible, the engine merges in place instead, to avoid the copy. */
export function mergeMessages(
  current: readonly Message[],
  updates: readonly (readonly NewMessage[])[],
): readonly Message[] {
  const byId = new Map(current.map((message) => [message.id, message]));
  for (const message of updates.flat() as Message[]) {
    if (message.role === REMOVE) byId.delete(message.id);
    else byId.set(message.id, message);
  }
  return [...byId.values()];
}

/** Creates an update that takes a message out of a {@link messages} channel, by its id. */
export function removeMessage(id: string): Message {
  return { id, role: REMOVE };
}

/**
 * Creates a channel with a reducer of your own, which is called once for each update. The reducer must be pure, because a run
 * that resumes in another process calls it again with the same updates.
 *
 * @example
 * ```ts
 * import { reduced } from "plexus/workflow";
 * import { z } from "zod";
 *
 * const best = reduced(z.number(), { initial: () => -Infinity, reducer: Math.max });
 * ```
 */
export function reduced<Update extends z.ZodType, Value = z.output<Update>>(
  update: Update,
  options: {
    readonly initial: () => Value;
    readonly reducer: (current: Value, update: z.output<Update>) => Value;
  },
): Channel<Value, z.output<Update>> {
  const { initial, reducer } = options;
  if (typeof reducer !== "function" || typeof initial !== "function") {
    throw new MeshError("INVALID_CONTRACT", "A reduced channel needs initial and reducer.");
  }
  return {
    kind: "reduced",
    schema: update as unknown as z.ZodType<z.output<Update>>,
    initial,
    merge: (current, updates) => {
      let value = current;
      for (const one of updates) value = reducer(value, one);
      return value;
    },
  };
}

/** Wraps a zod schema in a channel that keeps the last value written. The schema's default, if any, is the initial value. */
export function overwrite(schema: z.ZodType): Channel {
  const initial = schema.safeParse(undefined);
  return {
    kind: "overwrite",
    schema,
    initial: () => (initial.success ? initial.data : undefined),
    merge: (_, updates) => updates.at(-1),
  };
}

/** Tells a channel, as {@link append} and the other factories create, from a plain zod schema. */
export function isChannel(value: unknown): value is Channel {
  return typeof value === "object" && value !== null && "kind" in value && "merge" in value;
}
