import { z } from "zod";
import { describeAgent, agent, type AgentDescription } from "./agent.ts";
import { toMs, type Duration } from "../base/duration.ts";
import { assertParts, asserterFor } from "./declaration.ts";
import { protectionIn, type Protected } from "./protection.ts";
import { MeshError, quote } from "../base/errors.ts";
import { DEFAULT_PARTITIONS } from "../placement/partition.ts";
import { schemasOf, type EventSchemas } from "./journal.ts";
import { resolveRetry, type RetryPolicy } from "./task.ts";
import type { ResolvedRetry } from "../resilience/retry.ts";
import { isSchema, notSchema } from "./schema.ts";
import { EventTypes, type EventSpec, type RecordedEvent } from "./versioned-event.ts";
import { forgettableOf, type Forgettable } from "./forgettable.ts";

/** One command of an entity: the schemas of its input and output, and its options. */
export interface Command {
  readonly description?: string;
  readonly input: z.ZodType;
  readonly output: z.ZodType;
  /** The command changes nothing, so MCP clients may call it without asking their user. The mesh does not enforce this. */
  readonly readOnly?: boolean;
  /** The timeout of calls that do not set their own. Default 30 s. */
  readonly timeout?: Duration;
  /** How the command is retried if it was stored with `send`. Default: the entity's `retry`. */
  readonly retry?: RetryPolicy;
}

type Schemas = Readonly<Record<string, z.ZodType>>;

/** One function per event type, which returns the next state. Each must be pure, and must not mutate its arguments. */
export type Folds<State extends z.ZodType, Events extends Schemas> = {
  // Declared as a method, whose parameters are bivariant, so that a specific entity is assignable to `Entity`.
  readonly [E in keyof Events]: {
    fold(state: z.output<State>, event: z.output<Events[E]>): z.output<State>;
  }["fold"];
};

/**
 * An entity's contract. Each key has one owner at a time, and a state that is the fold of the key's recorded events. The contract holds no
 * implementation: the host implements the commands.
 */
export interface Entity<
  State extends z.ZodType = z.ZodType,
  Events extends Schemas = Schemas,
  Commands extends Record<string, Command> = Record<string, Command>,
>
  extends Protected, Forgettable {
  readonly kind: "entity";
  readonly name: string;
  readonly description: string;
  readonly version: string;
  /** The number of partitions that the keys are spread over, each with one owner. It must never change, because keys would move. */
  readonly partitions: number;
  /** The duration of a partition's lease in ms: how long the partition stays without an owner after its owner has died. */
  readonly leaseMs: number;
  /** The retry policy of the stored commands that have none of their own. */
  readonly retry?: RetryPolicy;
  readonly state: State;
  /** The current schema of each event type. */
  readonly events: Events;
  /** Records and reads the events, including those of older versions. */
  readonly types: EventTypes;
  readonly commands: Commands;
  readonly fold: Folds<State, Events>;
  /** Returns the state of a key that has no events yet. */
  initial(key: string): z.output<State>;
}

const MAX_PARTITIONS = 4_096;
const MIN_LEASE_MS = 500; // a shorter lease would be lost in an event loop pause or a reconnect

/**
 * Declares an entity: a durable state for each key, which changes only through commands. One process owns a key at a time, and
 * the state is the fold of the events that its commands have recorded.
 *
 * Names match `[A-Za-z0-9_-]{1,63}`. A malformed contract throws `INVALID_CONTRACT` at once.
 *
 * @example
 * ```ts
 * import { entity } from "plexus";
 * import { z } from "zod";
 *
 * const Account = entity("account", {
 *   state: z.object({ cents: z.number().int() }),
 *   initial: { cents: 0 },
 *   events: { deposited: z.object({ cents: z.number().int() }) },
 *   fold: { deposited: (state, event) => ({ cents: state.cents + event.cents }) },
 *   commands: { deposit: { input: z.number().int().positive(), output: z.number() } },
 * });
 * ```
 */
export function entity<
  State extends z.ZodType,
  const Events extends Readonly<Record<string, EventSpec>>,
  const Commands extends Record<string, Command>,
>(
  name: string,
  spec: Protected &
    Forgettable & {
      description?: string;
      version?: string;
      /** The number of partitions that the keys are spread over. Default 64. */
      partitions?: number;
      /** How long an unresponsive owner keeps its partitions. At least 500 ms. Default 5 s. */
      lease?: Duration;
      /** How stored commands are retried. With `attempts: 1`, a service's error is their result. */
      retry?: RetryPolicy;
      state: State;
      initial: z.input<State> | ((key: string) => z.input<State>);
      /** The schema of each event; `{ version, schema, upcast }` for one whose shape has changed since it was first recorded. */
      events: Events;
      fold: Folds<State, EventSchemas<Events>>;
      commands: Commands;
    },
): Entity<State, EventSchemas<Events>, Commands> {
  assertParts(`Entity ${quote(name)}`, spec, ["events", "fold", "commands"]);
  const { state, events, commands, fold, initial } = spec;
  const assert = asserterFor(`Entity ${name}:`);
  const { description, version } = asAgent(name, spec.description, spec.version, commands);
  const partitions = spec.partitions ?? DEFAULT_PARTITIONS;
  assert(
    Number.isInteger(partitions) && partitions >= 1 && partitions <= MAX_PARTITIONS,
    `partitions must be 1 to ${MAX_PARTITIONS}, not ${partitions}`,
  );
  const leaseMs = toMs(spec.lease ?? "5s");
  assert(leaseMs >= MIN_LEASE_MS, `lease must be at least ${MIN_LEASE_MS} ms`);
  for (const { retry } of [spec, ...Object.values(commands)]) resolveRetry(retry);
  assert(isSchema(state), `state ${notSchema(state)}`);
  const types = new EventTypes(`Entity ${name}`, events);
  for (const event of Object.keys(events)) {
    assert(typeof fold[event] === "function", `no fold for event ${event}`);
  }
  for (const event of Object.keys(fold)) assert(event in events, `a fold for no event: ${event}`);
  const first = (key: string): z.output<State> => {
    const make = initial as (key: string) => unknown;
    const parsed = state.safeParse(typeof initial === "function" ? make(key) : initial);
    if (parsed.success) return parsed.data;
    throw new MeshError(
      "INVALID_CONTRACT",
      `Entity ${name}: the initial state does not match its schema: ${parsed.error.message}`,
    );
  };
  if (typeof initial !== "function") first("");
  return {
    kind: "entity",
    name,
    description,
    version,
    partitions,
    leaseMs,
    ...(spec.retry && { retry: spec.retry }),
    state,
    events: schemasOf(events),
    types,
    commands,
    fold,
    initial: first,
    ...forgettableOf(`Entity ${name}`, spec),
    ...protectionIn(`Entity ${name}`, spec),
  };
}

/** Derives the JSON description of an entity's contract. Its commands appear as the capabilities of an agent do. */
export function describeEntity({ name, description, version, commands }: Entity): AgentDescription {
  return describeAgent(asAgent(name, description, version, commands));
}

/** Presents an entity's commands as an agent's capabilities, to name and describe them alike. Command ids make them idempotent. */
function asAgent(
  name: string,
  description: string | undefined,
  version: string | undefined,
  commands: Record<string, Command>,
): ReturnType<typeof agent> {
  const capabilities: Record<string, Command & { idempotent: true }> = {};
  for (const [command, spec] of Object.entries(commands)) {
    const { retry: _, ...capability } = { ...spec };
    capabilities[command] = { ...capability, idempotent: true };
  }
  return agent(name, {
    ...(description === undefined ? {} : { description }),
    ...(version === undefined ? {} : { version }),
    capabilities,
  });
}

/** Returns the retry policy of a stored command, which the contract may no longer have. */
export function commandRetry({ commands, retry }: Entity, name: string): ResolvedRetry {
  return resolveRetry(commands[name]?.retry ?? retry);
}

/** Converts recorded events to the contract's current version and folds them into a state. Throws `INCOMPATIBLE_EVENT`. */
export function foldRecorded(
  { fold, types }: Entity,
  state: unknown,
  events: readonly RecordedEvent[],
): unknown {
  let next = state;
  for (const event of events) {
    const data = types.read(event);
    next = fold[event[0]]!(next, data);
  }
  return next;
}
