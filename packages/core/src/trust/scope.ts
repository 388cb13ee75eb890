import { topicPattern, type Topic } from "../contracts/topic.ts";

/** The access levels, lowest first. Each includes those before it. `serve` allows answering, recording and draining. */
export const ACCESSES = ["read", "write", "serve"] as const;
export type ScopeAccess = (typeof ACCESSES)[number];

/** The scope of messages that belong to no contract. Every member has its key. */
export const MESH_SCOPE = "mesh";
const TOPIC = "topic:";
/** The scope of the topics that no role names. */
export const OTHER_TOPICS = `${TOPIC}>`;
/** The scope of a topic whose whole name is a parameter. It cannot be `topic:*`, which means all topics. */
const ONE_TOKEN = `${TOPIC}?`;

/** Names a contract's scope, the unit of keys and rights: `agent:risk`, `topic:fills.*`, `state:flags`. Entities count as agents. */
export function keyScopeOf(contract: { readonly kind: string; readonly name: string }): string {
  const { kind, name } = contract;
  if (kind !== "topic") return `${kind === "entity" ? "agent" : kind}:${name}`;
  const pattern = topicPattern(contract as Topic);
  return pattern === "*" ? ONE_TOKEN : TOPIC + pattern;
}

/** Returns the wider scopes that include a scope, followed by the scope itself: `*`, `agent:*`, `agent:risk`. */
export function ancestry(scope: string): string[] {
  return [...new Set(["*", scope.replace(/:.*/, ":*"), scope])];
}

/** Returns the subject tokens of a single topic's scope, or undefined for any other scope. */
export function topicTokens(scope: string): string[] | undefined {
  if (!scope.startsWith(TOPIC) || scope === `${TOPIC}*`) return undefined;
  return scope === ONE_TOKEN ? ["*"] : scope.slice(TOPIC.length).split(".");
}

/** True if a topic's pattern matches everything that `tokens` do. */
export function covers(pattern?: readonly string[], tokens?: readonly string[]): boolean {
  if (pattern === undefined || pattern.length !== tokens?.length) return false;
  return pattern.every((part, i) => part === "*" || part === tokens[i]);
}
