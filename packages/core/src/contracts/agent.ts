import { z } from "zod";
import { toMs, type Duration } from "../base/duration.ts";
import { checkDeadLetterTopic } from "./dead-letter-topic.ts";
import { assertParts } from "./declaration.ts";
import { protectionIn, stronger, type Protected } from "./protection.ts";
import { MeshError } from "../base/errors.ts";
import { toJsonSchema } from "../json/json-schema.ts";
import { isSchema, notSchema } from "./schema.ts";
import { assertKeyFields } from "./flow.ts";
import { resolveDurability, type Durability } from "./task.ts";
import { token } from "../base/token.ts";
import { forgettableOf, type Forgettable } from "./forgettable.ts";
import { resolveListener, type Gather, type Listening } from "./listener.ts";
import type { Topic } from "./topic.ts";

/** One operation of an agent: the schemas of its input and output, and its options. */
export interface Capability {
  readonly description?: string;
  readonly input: z.ZodType;
  /** The schema of the result. For a streaming capability, the result is the value that the handler returns at the end. */
  readonly output: z.ZodType;
  /** Present on a streaming capability: the schema of each chunk. */
  readonly stream?: z.ZodType;
  /** Running the handler twice does no harm, so a call with an unknown outcome may be retried on another instance. Default false. */
  readonly idempotent?: boolean;
  /** The capability changes nothing, so MCP clients may call it without asking their user. The mesh does not enforce this. */
  readonly readOnly?: boolean;
  /** False if the capability only adds data, and never deletes or overwrites. MCP clients assume true, unless `readOnly` is set. */
  readonly destructive?: boolean;
  /** False if the capability stays within your own systems, unlike a web search. MCP clients assume true. */
  readonly openWorld?: boolean;
  /** The timeout of calls that do not set their own. Default 30 s. If set, it also limits each attempt of a task. */
  readonly timeout?: Duration;
  /** The estimated cost of one execution, in US dollars. It is one of the criteria for choosing an agent for a task. */
  readonly price?: number;
  /** Lets callers submit the capability as a task: the broker queues it, failed attempts are retried, and the result is recorded once. */
  readonly durable?: true | Durability;
  /** Present on a capability that listens to a topic. */
  readonly on?: Listening;
}

/** A capability that listens to a durable topic. Each event runs as a task. Events of one key run in order, and keys run side by side. */
export interface Listener extends Omit<Capability, "on" | "input" | "output" | "stream"> {
  /** The topic, whose schema is the capability's input. */
  readonly on: Topic | Listening;
  /** The schema of the task's result. Default: any value. */
  readonly output?: z.ZodType;
}

/** A declared capability, with the parts that a listener derives from its topic. */
type Completed<C> = C extends { readonly on: infer T extends Topic }
  ? ListenerOf<C, T>
  : C extends { readonly on: { readonly topic: infer T extends Topic } }
    ? ListenerOf<C, T>
    : Extract<C, Capability>;

type ListenerOf<C, T extends Topic> = Omit<Capability, "input" | "output" | "stream"> & {
  readonly on: Listening<T>;
  readonly input: C extends { readonly on: { readonly gather: true | Gather } }
    ? z.ZodArray<T["schema"]>
    : T["schema"];
  readonly output: C extends { readonly output: infer O extends z.ZodType } ? O : z.ZodUnknown;
  readonly durable: true | Durability;
};

type AgentSpec<Capabilities> = Protected &
  Forgettable & { description?: string; version?: string; capabilities: Capabilities };

/** An agent's contract: the value that callers and hosts share. It holds no implementation. */
export interface Agent<Capabilities extends Record<string, Capability> = Record<string, Capability>>
  extends Protected, Forgettable {
  readonly kind: "agent";
  readonly name: string;
  readonly description: string;
  readonly version: string;
  readonly capabilities: Capabilities;
}

/** The types cannot refuse these beside `durable`, where they would have no effect. */
const OF_DURABLE = ["retry", "ackWait", "tenantConcurrency", "flow", "deliveries"];

/**
 * Declares the contract of an agent: its name, and the input and output of each capability. `mesh.host` serves the contract,
 * and `mesh.get` calls it.
 *
 * Names match `[A-Za-z0-9_-]{1,63}`, and may be neither `__proto__` nor, for a capability, `then`. A malformed contract throws
 * `INVALID_CONTRACT` at once.
 *
 * @example
 * ```ts
 * import { agent } from "plexus";
 * import { z } from "zod";
 *
 * const Greeter = agent("greeter", {
 *   capabilities: {
 *     greet: { input: z.object({ name: z.string() }), output: z.string(), idempotent: true },
 *   },
 * });
 * ```
 */
export function agent<const Capabilities extends Record<string, Capability>>(
  name: string,
  spec: AgentSpec<Capabilities>,
): Agent<Capabilities>;
/** Declares an agent with capabilities that listen to topics: `{ sort: { on: Tickets } }`. */
export function agent<const Capabilities extends Record<string, Capability | Listener>>(
  name: string,
  spec: AgentSpec<Capabilities>,
): Agent<{ readonly [K in keyof Capabilities]: Completed<Capabilities[K]> }>;
export function agent(name: string, spec: AgentSpec<Record<string, Capability | Listener>>): Agent {
  token("Agent name", name);
  assertParts(`Agent ${name}`, spec, ["capabilities"]);
  const version = spec.version ?? "0.0.0";
  if (!/^\d+\.\d+\.\d+(?:-[\w.-]+)?$/.test(version)) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `Agent ${name}: version "${version}" is not like 1.2.3.`,
    );
  }
  if (Object.keys(spec.capabilities).length === 0) {
    throw new MeshError("INVALID_CONTRACT", `Agent ${name} has no capability.`);
  }
  const capabilities = completed(name, spec.capabilities);
  for (const [key, capability] of Object.entries(capabilities)) {
    token(`Agent ${name}: capability name`, key);
    if (key === "then") {
      throw new MeshError(
        "INVALID_CONTRACT",
        `${name}.then: a capability cannot be called "then", because await would take its client for a promise. Rename it.`,
      );
    }
    for (const part of ["input", "output", "stream"] as const) {
      const schema: unknown = capability?.[part];
      if (!isSchema(schema) && !(part === "stream" && schema === undefined)) {
        throw new MeshError("INVALID_CONTRACT", `${name}.${key}: ${part} ${notSchema(schema)}.`);
      }
    }
    if (capability.timeout !== undefined) toMs(capability.timeout);
    const { price = 0 } = capability;
    if (!(price >= 0 && price < Infinity)) {
      throw new MeshError(
        "INVALID_CONTRACT",
        `${name}.${key}: price must be 0 or more, not ${price}.`,
      );
    }
    const misplaced = OF_DURABLE.find((option) => Reflect.get(capability, option) !== undefined);
    if (misplaced) {
      const text = `${misplaced} belongs inside durable, as in durable: { ${misplaced}: … }`;
      throw new MeshError("INVALID_CONTRACT", `${name}.${key}: ${text}.`);
    }
    if (capability.durable === undefined) continue;
    if (capability.stream !== undefined) {
      throw new MeshError("INVALID_CONTRACT", `${name}.${key}: a stream cannot be durable.`);
    }
    const { flow } = resolveDurability(capability.durable);
    if (flow) assertKeyFields(flow, capability.input, `${name}.${key}`);
  }
  // The task of an event holds a copy of the event, so the agent needs at least its topics' protection.
  let { protection } = protectionIn(`Agent ${name}`, spec);
  for (const { on } of Object.values(capabilities))
    if (on?.topic.protection) protection = stronger(protection ?? "none", on.topic.protection);
  for (const [key, capability] of Object.entries(capabilities))
    checkDeadLetterTopic(`${name}.${key}`, capability, protection);
  return {
    kind: "agent",
    name,
    description: spec.description ?? "",
    version,
    capabilities,
    ...forgettableOf(`Agent ${name}`, spec),
    ...(protection && { protection }),
  };
}

/** Completes the capabilities that listen. Returns the same object if none does. */
function completed(name: string, all: Record<string, Capability | Listener>) {
  const listeners = Object.entries(all).flatMap(([key, one]) =>
    one && "on" in one && (one.on !== undefined || !("input" in one))
      ? [[key, resolveListener(`${name}.${key}`, one as Listener)] as const]
      : [],
  );
  const whole = listeners.length === 0 ? all : { ...all, ...Object.fromEntries(listeners) };
  return whole as Record<string, Capability>;
}

/** The JSON description of a capability. Discovery, MCP tools and A2A skills are built from it. */
export interface CapabilityDescription extends Pick<
  Capability,
  "readOnly" | "destructive" | "openWorld"
> {
  readonly description: string;
  readonly idempotent: boolean;
  readonly streaming: boolean;
  /** True if the input schema is `z.void()`, which JSON Schema cannot distinguish from `z.unknown()`. */
  readonly noInput?: boolean;
  readonly durable: boolean;
  /** The name of the topic that the capability listens to. */
  readonly on?: string;
  /** The cost of one execution in US dollars, if the contract sets a price. */
  readonly price?: number;
  /** JSON Schema (draft 2020-12) of the input a caller sends. */
  readonly input: unknown;
  readonly output: unknown;
  /** JSON Schema of each chunk, for a streaming capability. */
  readonly chunk?: unknown;
  /** The default timeout of a call, if the contract sets a timeout. */
  readonly timeoutMs?: number;
  /** The settings with which a tenant's task queue is created, if the contract has `durable` options. */
  readonly queue?: Pick<Durability, "ackWait" | "tenantConcurrency">;
}

/** An agent's contract as JSON. */
export interface AgentDescription {
  readonly name: string;
  readonly description: string;
  readonly version: string;
  readonly capabilities: Record<string, CapabilityDescription>;
}

/**
 * Derives the JSON description of an agent's contract, with a JSON Schema for each input and output. Parts that JSON Schema
 * cannot express become `{}`.
 */
export function describeAgent(contract: Agent): AgentDescription {
  const capabilities: Record<string, CapabilityDescription> = {};
  for (const [name, capability] of Object.entries(contract.capabilities)) {
    capabilities[name] = {
      description: capability.description ?? "",
      idempotent: capability.idempotent ?? false,
      ...(capability.readOnly !== undefined && { readOnly: capability.readOnly }),
      ...(capability.destructive !== undefined && { destructive: capability.destructive }),
      ...(capability.openWorld !== undefined && { openWorld: capability.openWorld }),
      streaming: capability.stream !== undefined,
      durable: capability.durable !== undefined,
      ...(capability.on && { on: capability.on.topic.name }),
      ...(capability.price === undefined ? {} : { price: capability.price }),
      input: jsonSchema(capability.input, "input"),
      ...(["void", "undefined"].includes(capability.input.def.type) && { noInput: true }),
      output: jsonSchema(capability.output, "output"),
      ...(capability.stream && { chunk: jsonSchema(capability.stream, "output") }),
      ...(capability.timeout !== undefined && { timeoutMs: toMs(capability.timeout) }),
      ...(typeof capability.durable === "object" && { queue: queueOf(capability.durable) }),
    };
  }
  const { name, description, version } = contract;
  return { name, description, version, capabilities };
}

function queueOf(durable: Durability): Durability {
  const { ackWaitMs: ackWait, tenantConcurrency } = resolveDurability(durable);
  return { ackWait, ...(tenantConcurrency < Infinity && { tenantConcurrency }) };
}

function jsonSchema(schema: z.ZodType, io: "input" | "output"): unknown {
  try {
    return toJsonSchema(schema, io);
  } catch {
    return {}; // a catch or lazy schema's function threw, or two schemas share an id
  }
}
