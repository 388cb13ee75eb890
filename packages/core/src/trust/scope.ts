import { topicPattern, type Topic } from "../contracts/topic.ts";

/** From the least to the most; each includes those before it. To serve is to answer, record and drain. */
export const ACCESSES = ["read", "write", "serve"] as const;
export type ScopeAccess = (typeof ACCESSES)[number];

/** The scope of what belongs to no contract. Every member has its key. */
export const MESH_SCOPE = "mesh";
const TOPIC = "topic:";
/** The scope of the topics that no role names. */
export const OTHER_TOPICS = `${TOPIC}>`;
/** Of a topic whose whole name is a parameter: `topic:*` stands for all topics. */
const ONE_TOKEN = `${TOPIC}?`;

/** What keys and rights go by: `agent:risk`, `topic:fills.*`, `journal:orders`, `state:flags`. Entities count as agents. */
export function scopeOf(contract: { readonly kind: string; readonly name: string }): string {
  const { kind, name } = contract;
  if (kind !== "topic") return `${kind === "entity" ? "agent" : kind}:${name}`;
  const pattern = topicPattern(contract as Topic);
  return pattern === "*" ? ONE_TOKEN : TOPIC + pattern;
}

/** A scope, after those that include it: `*`, `agent:*`, `agent:risk`. */
export function ancestry(scope: string): string[] {
  return [...new Set(["*", scope.replace(/:.*/, ":*"), scope])];
}

/** The tokens of the one topic that a scope stands for; undefined: it is another kind of scope. */
export function topicTokens(scope: string): string[] | undefined {
  if (!scope.startsWith(TOPIC) || scope === `${TOPIC}*`) return undefined;
  return scope === ONE_TOKEN ? ["*"] : scope.slice(TOPIC.length).split(".");
}

/** True if a topic's pattern matches everything that `tokens` do. */
export function covers(pattern?: readonly string[], tokens?: readonly string[]): boolean {
  if (pattern === undefined || pattern.length !== tokens?.length) return false;
  return pattern.every((part, i) => part === "*" || part === tokens[i]);
}
