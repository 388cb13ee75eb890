import { hash } from "node:crypto";
import { ASSISTANT_PREFIX } from "../conversations/contract.ts";
import { GRAPH_PREFIX, type Grant, type Resource } from "./grant.ts";

/** The kinds of work that are not tasks, and whose failures are kept among the tasks' dead letters. */
export type WorkKind = "command" | "turn" | "run" | "follower" | "schedule";

/** Prefixed to an agent's name, it names the marker scope of the roles that may store that agent's failed work. */
export const STORES_LETTERS = "letters:";

const AGENTS: Readonly<Record<WorkKind, (owner: string) => string>> = {
  command: (entity) => entity,
  turn: (assistant) => ASSISTANT_PREFIX + assistant,
  run: (graph) => GRAPH_PREFIX + graph,
  follower: (sourceAndName) => internalAgent("follower", sourceAndName),
  schedule: (target) => internalAgent("schedules", target),
};

/** The agent name under which the dead letters of an owner's work are listed. The kind is their capability. */
export function failedWorkAgent(kind: WorkKind, owner: string): string {
  return AGENTS[kind](owner);
}

/** The agent whose task streams keep the dead letters of the work that a grant lets a process do, unless that work is tasks. */
export function failedWorkRecords(grant: Grant): Resource | undefined {
  const name = agentOf(grant);
  if (name === undefined) return undefined;
  const { protection } = grant;
  return { kind: "agent", name, tasks: true, letters: true, ...(protection && { protection }) };
}

function agentOf({ right, kind, name, follower }: Grant): string | undefined {
  if (right === "follows") return failedWorkAgent("follower", `${name}.${follower}`);
  if (right === "schedules") return failedWorkAgent("schedule", name);
  const isSharded = kind === "entity" || kind === "graph" || kind === "assistant";
  return right === "hosts" && isSharded ? name : undefined;
}

/** True for the agent name that stands for a follower or for a target's schedules, which has no tasks but retries. */
export function isFailedWorkAgent(agent: string): boolean {
  return /^_(follower|schedules)-[\w-]*-[\da-f]{10}$/.test(agent);
}

function internalAgent(prefix: string, owner: string): string {
  const words = owner.replaceAll(/[^\w-]/g, "-").slice(0, 40);
  return `_${prefix}-${words}-${hash("sha256", owner, "hex").slice(0, 10)}`;
}
