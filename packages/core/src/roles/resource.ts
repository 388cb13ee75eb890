import { didYouMean } from "../base/closest.ts";
import { assertKnownKeys } from "../base/known-keys.ts";
import { toMs, type Duration } from "../base/duration.ts";
import { MeshError, quote } from "../base/errors.ts";
import { token } from "../base/token.ts";
import type { Agent } from "../contracts/agent.ts";
import type { Entity } from "../contracts/entity.ts";
import type { Journal } from "../contracts/journal.ts";
import { outsideIn } from "../contracts/outside-topic.ts";
import { protectionIn, type Protected } from "../contracts/protection.ts";
import type { StateMachine } from "../contracts/state-machine.ts";
import type { State } from "../contracts/state.ts";
import { topicPattern, type Topic } from "../contracts/topic.ts";
import { ASSISTANT_PREFIX } from "../conversations/contract.ts";
import { Workspaces } from "../workspace/contract.ts";
import { GRAPH_PREFIX, type Resource } from "./grant.ts";
import { forgettableOf, type Forgettable } from "../contracts/forgettable.ts";

/** Some capabilities of an agent, or some commands of an entity. */
export interface Only<C extends Agent | Entity> {
  readonly kind: "only";
  readonly contract: C;
  readonly names: readonly string[];
}

/** The events of a topic with certain values of its parameters. */
export interface TopicPart {
  readonly kind: "part";
  readonly contract: Topic;
  readonly where: Readonly<Record<string, string | number>>;
}

/** A compiled graph, or its name. */
export type GraphReference =
  | { readonly plan: Forgettable & { readonly name: string } }
  | (Forgettable & { readonly graph: string });

/** An assistant, or its name. */
export type AssistantReference =
  | (Forgettable & Protected & { readonly kind: "assistant"; readonly name: string })
  | (Forgettable & Protected & { readonly assistant: string });

/** A bucket's name, and the options of `mesh.bucket()` with which it is provisioned. */
export interface BucketReference {
  readonly bucket: string;
  readonly storage?: "file" | "memory";
  readonly ttl?: Duration;
  readonly maxBytes?: number;
}

const OWN_BUCKETS = new Set(["registry", "leases", "locks", "journals"]);

/**
 * Limits a right in a role to some capabilities of an agent, or to some commands of an entity.
 *
 * @example
 * ```ts
 * import { agent, only, role } from "plexus";
 * import { z } from "zod";
 *
 * const order = { input: z.string(), output: z.boolean() };
 * const Risk = agent("risk", { capabilities: { check: order, override: order } });
 *
 * const Desk = role("desk", { calls: [only(Risk, "check")] });
 * ```
 */
export function only<C extends Agent | Entity>(
  contract: C,
  ...names: (keyof (C extends Agent
    ? C["capabilities"]
    : C extends Entity
      ? C["commands"]
      : never) &
    string)[]
): Only<C>;
/** Limits publishing to values of parameters: `publishes: [only(Bars, { feed: "index" })]`. */
export function only<T extends Topic>(
  contract: T,
  where: { readonly [P in T["parameters"][number]]?: string | number },
): TopicPart;
export function only(
  contract: Agent | Entity | Topic,
  ...limits: unknown[]
): Only<Agent | Entity> | TopicPart {
  if (contract?.kind === "topic") {
    const where = limits[0] as TopicPart["where"];
    const values: unknown[] = typeof where === "object" && where ? Object.values(where) : [];
    if (
      values.length > 0 &&
      values.every((one) => typeof one === "string" || typeof one === "number")
    )
      return { kind: "part", contract, where };
    throw invalid(`only(${contract.name}) takes an object with texts or numbers for parameters.`);
  }
  const names = limits as string[];
  if (contract?.kind !== "agent" && contract?.kind !== "entity") {
    throw invalid(`only() takes an agent, entity or topic, not ${quote(contract)}.`);
  }
  const known = Object.keys(contract.kind === "agent" ? contract.capabilities : contract.commands);
  if (names.length === 0)
    throw invalid(`only(${contract.name}) needs some of ${known.join(", ")}.`);
  for (const name of names) {
    if (known.includes(name)) continue;
    const near = typeof name === "string" ? didYouMean(name, known) : "";
    throw invalid(`${contract.name} has no ${quote(name)}.${near}`);
  }
  return { kind: "only", contract, names };
}

/** Converts an entry of a role's list to a resource. Returns undefined if the entry is not recognized. */
export function resourceOf(entry: unknown): Resource | undefined {
  if (entry === "workspaces") return resourceOf(Workspaces);
  if (typeof entry !== "object" || entry === null) return undefined;
  if ("bucket" in entry) return bucketOf(entry as BucketReference);
  if ("plan" in entry || "graph" in entry) {
    const graph = entry as GraphReference;
    const name = token("Graph", "plan" in graph ? graph.plan?.name : graph.graph);
    return {
      kind: "graph",
      name: GRAPH_PREFIX + name,
      ...forgettableOf(`Graph ${name}`, "plan" in graph ? graph.plan : graph),
    };
  }
  if ("assistant" in entry || ("kind" in entry && entry.kind === "assistant")) {
    const given = entry as AssistantReference;
    const name = token("Assistant", "assistant" in given ? given.assistant : given.name);
    const of = `Assistant ${name}`;
    const kept = { ...forgettableOf(of, given), ...protectionIn(of, given) };
    return { kind: "assistant", name: ASSISTANT_PREFIX + name, ...kept };
  }
  const found = contractOf(entry as Agent);
  const { protection, forgettable } = entry as Partial<Resource>;
  return (
    found && { ...found, ...(protection && { protection }), ...(forgettable && { forgettable }) }
  );
}

function contractOf(
  contract:
    | Agent
    | Entity
    | Topic
    | Journal
    | State
    | StateMachine
    | Only<Agent | Entity>
    | TopicPart,
): Resource | undefined {
  switch (contract.kind) {
    case "only": {
      const whole = resourceOf(contract.contract);
      return whole && { ...whole, only: contract.names };
    }
    case "part": {
      const { contract: whole, where } = contract;
      return { ...resourceOf(whole)!, where, pattern: topicPattern(whole, where) };
    }
    case "agent": {
      const tasks = Object.values(contract.capabilities).some(({ durable }) => durable);
      return { kind: "agent", name: contract.name, ...(tasks && { tasks }) };
    }
    case "entity": {
      const { name } = contract;
      if (name === Workspaces.name) return { kind: "workspaces", name };
      return { kind: name.startsWith(GRAPH_PREFIX) ? "graph" : "entity", name };
    }
    case "topic": {
      const { name, durable } = contract;
      return {
        kind: "topic",
        name,
        pattern: topicPattern(contract),
        ...(durable && { durable }),
        ...outsideIn(name, contract),
      };
    }
    case "journal":
      return { kind: "journal", name: contract.name };
    case "machine":
      return { kind: "machine", name: contract.name };
    case "state":
      return { kind: "state", name: contract.name, storage: contract.storage };
    default:
      return undefined;
  }
}

function bucketOf(reference: BucketReference): Resource {
  const { bucket, storage, ttl, maxBytes } = reference;
  const name = token("Bucket", bucket);
  assertKnownKeys(`Bucket ${name}`, reference, ["bucket", "storage", "ttl", "maxBytes"]);
  if (OWN_BUCKETS.has(name)) throw invalid(`Bucket ${name} is the mesh's own.`);
  if (storage !== undefined && storage !== "file" && storage !== "memory") {
    throw invalid(`Bucket ${name}: storage is file or memory, not ${quote(storage)}.`);
  }
  return {
    kind: "bucket",
    name,
    ...(storage && { storage }),
    ...(ttl !== undefined && { ttlMs: toMs(ttl) }),
    ...(maxBytes !== undefined && { maxBytes }),
  };
}

export function invalid(text: string): MeshError {
  return new MeshError("INVALID_CONTRACT", text);
}
