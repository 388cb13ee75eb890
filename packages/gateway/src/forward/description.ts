// The contracts that a service declares in its own language, and describes in JSON.
import { MeshError, agent, isPlainObject, quote, state, topic } from "@plexus/core";
import type { Agent, Capability, Listener, State, Topic } from "@plexus/core";
import { problemFinder } from "@plexus/mesh";
import { z } from "zod";
import { DeclaredSenders, readSenders } from "./declared-senders.ts";
import { problemsOf } from "./options.ts";

type Node = Record<string, unknown>;

const JsonSchema = z.record(z.string(), z.unknown());
const Stores = z.record(z.string(), z.looseObject({ schema: JsonSchema })).default({});
const Capabilities = z.record(
  z.string(),
  z.looseObject({
    input: JsonSchema.optional(),
    output: JsonSchema.optional(),
    on: z.looseObject({ topic: z.string() }).optional(),
  }),
);
const AgentSpec = z.looseObject({ capabilities: Capabilities });
const names = z.array(z.string()).default([]);
const Description = AgentSpec.extend({
  protocol: z.literal(2),
  agent: z.string(),
  topics: Stores,
  states: Stores,
  senders: DeclaredSenders,
  agents: z.record(z.string(), AgentSpec).default({}),
  uses: z.object({ topics: names, states: names, agents: names, remote: names }).prefault({}),
});

type NamesIn<D, Part extends string> = D extends Record<Part, infer Named> ? keyof Named : string;
type CapabilitiesIn<D> = D extends { readonly capabilities: infer All }
  ? { [K in keyof All]: Capability & DurabilityOf<All[K]> }
  : Record<string, Capability>;
type DurabilityOf<C> = C extends { durable: unknown } | { on: unknown }
  ? { readonly durable: true }
  : unknown;

/** The result of `serviceContracts`. */
export interface ServiceContracts<D = unknown> {
  readonly agent: Agent<CapabilitiesIn<D>>;
  /** The topics that the service listens to or emits on, by name. */
  readonly topics: Readonly<Record<NamesIn<D, "topics">, Topic>>;
  readonly states: Readonly<Record<NamesIn<D, "states">, State>>;
}

/**
 * Makes contracts of a service's description, which `plexus run <agent> --describe <file>` writes.
 * Roles, the gateway and callers take them like any others. Their values have the type `unknown`,
 * and are checked at run time. Throws `INVALID_CONTRACT` for a malformed description.
 *
 * @example
 * ```ts
 * import { readFileSync } from "node:fs";
 * import { role } from "plexus";
 * import { serviceContracts } from "plexus/gateway";
 *
 * const { agent: Desk } = serviceContracts(JSON.parse(readFileSync("desk.json", "utf8")) as unknown);
 * const desk = role("desk", { hosts: [Desk] });
 * ```
 */
export function serviceContracts<D>(description: D): ServiceContracts<D> {
  const { uses: _, senders: _senders, ...contracts } = readDescription(description);
  return contracts as unknown as ServiceContracts<D>;
}

/** @internal The contracts of a description, those that the service says it uses, and its senders. */
export function readDescription(json: unknown) {
  const { data, error } = Description.safeParse(json);
  if (error) throw invalid(problemsOf(error));
  const {
    protocol: _,
    agent: name,
    topics: ofTopics,
    states: ofStates,
    senders: declared,
    agents,
    uses,
    ...own
  } = data;
  const topics = mapValues(ofTopics, (spec, key): Topic => topic(key, withSchema(spec)));
  const states = mapValues(ofStates, (spec, key): State => state(key, withSchema(spec)));
  const senders = readSenders(declared, (key) => named(topics, key));
  if (typeof senders === "string") throw invalid(senders);
  const agentOf = (spec: z.output<typeof AgentSpec>, key: string): Agent => {
    const capabilities = mapValues(spec.capabilities, (one) => capabilityOf(one, topics));
    return agent(key, { ...spec, capabilities }) as Agent;
  };
  return {
    agent: agentOf(own, name),
    topics,
    states,
    senders,
    uses: {
      topics: uses.topics.map((key) => named(topics, key)),
      states: uses.states.map((key) => named(states, key)),
      agents: uses.agents.map((key) => agentOf(named(agents, key), key)),
      remote: uses.remote,
    },
  };
}

function capabilityOf(
  { input, output, on, ...options }: z.output<typeof Capabilities>[string],
  topics: Record<string, Topic>,
): Capability | Listener {
  const common = { ...options, output: schemaOf(output) };
  if (on === undefined) return { ...common, input: schemaOf(input) };
  return { ...common, on: { ...on, topic: named(topics, on.topic) } };
}

function withSchema({ schema, ...options }: { schema: Node }) {
  return { ...options, schema: schemaOf(schema) };
}

/**
 * Makes a schema that checks a value and leaves it unchanged, so that the service applies its own
 * defaults and conversions. Forms and MCP tools get the JSON Schema as the service has written it.
 */
function schemaOf(json: Node = {}): z.ZodType {
  const described = withoutReferences(json);
  // Languages differ in what a pattern matches, and in what a format admits, such as a time
  // without a zone. So only the service checks these two.
  const structure: unknown = JSON.parse(JSON.stringify(described), (key, value: unknown) =>
    ["pattern", "format"].includes(key) && typeof value === "string" ? undefined : value,
  );
  const problemIn = problemFinder(structure);
  return z
    .unknown()
    .superRefine((value, context) => {
      const message = problemIn(value ?? null);
      if (message !== undefined) context.addIssue({ code: "custom", message });
    })
    .meta(described);
}

/**
 * Replaces each `$ref` by its definition, because a reference breaks once the schema is part of
 * another one. Inside itself, a recursive definition becomes `{}`, which admits any value.
 */
function withoutReferences({ $defs = {}, ...root }: Node): Node {
  const expand = (part: unknown, outer: readonly string[]): unknown => {
    if (Array.isArray(part)) return part.map((one) => expand(one, outer));
    if (!isPlainObject(part)) return part;
    const { $ref, ...rest } = part;
    if (typeof $ref !== "string") {
      const node = mapValues(part, (one) => expand(one, outer));
      return hasOpenMember(node) ? {} : node;
    }
    if (outer.includes($ref)) return {};
    const definition = named($defs as Record<string, Node>, $ref.replace("#/$defs/", ""));
    return expand({ ...definition, ...rest }, [...outer, $ref]);
  };
  return expand(root, []) as Node;
}

/** `oneOf` refuses a value that matches two members, as each does if one member is `{}`. */
function hasOpenMember({ oneOf }: Node): boolean {
  return Array.isArray(oneOf) && oneOf.some((one) => JSON.stringify(one) === "{}");
}

function mapValues<A, B>(all: Record<string, A>, make: (one: A, key: string) => B) {
  return Object.fromEntries(Object.entries(all).map(([key, one]) => [key, make(one, key)]));
}

function named<T>(all: Record<string, T>, name: string): T {
  if (Object.hasOwn(all, name)) return all[name]!;
  throw invalid(`it names ${quote(name)}, but does not declare it.`);
}

function invalid(problem: string): MeshError {
  return new MeshError("INVALID_CONTRACT", `The service's description is unusable: ${problem}`);
}
