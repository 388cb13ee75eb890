import { PROTECTIONS, type Protection } from "../contracts/protection.ts";
import { ACCESSES, keyScopeOf, type ScopeAccess } from "../trust/scope.ts";
import { ONLY_SPENDS } from "./budgets.ts";
import { STORES_LETTERS, failedWorkRecords } from "./failed-work.ts";
import {
  GRAPH_STREAMS,
  OBSERVED_BUCKETS,
  SCHEDULES_OF,
  reachesTasks,
  subscriptionRecords,
  type Grant,
  type Operation,
  type Resource,
  type Right,
} from "./grant.ts";
import { ADMIN, demandRole, type Role } from "./role.ts";

type Scopes = Record<string, ScopeAccess>;

const ONLY_TASKS = "only:tasks.";

const ACCESS: Partial<Record<Right, ScopeAccess>> = {
  hosts: "serve",
  drains: "serve",
  decides: "serve",
  votes: "write",
  calls: "write",
  submits: "write",
  deadLetters: "serve", // a retry queues the task in its submitter's name
  commands: "write",
  runs: "write",
  publishes: "write",
  writes: "write",
  subscribes: "read",
  reads: "read",
  follows: "read",
  compacts: "read",
};

const OF_OPERATORS: Partial<Record<Operation, Scopes>> = {
  observe: Object.fromEntries(OBSERVED_BUCKETS.map((name) => [`bucket:${name}`, "read"])),
  decisions: { "decision:*": "read" },
  drain: { "agent:*": "serve" },
  questions: { "bucket:+questions": "write" },
  tokens: { "bucket:+tokens": "write" },
  "verify-tokens": { "bucket:+tokens": "read" },
  traces: { "bucket:+traces": "read" },
  "record-traces": { "bucket:+traces": "write" },
  tail: { "agent:*": "read", "topic:*": "read" },
};

/** Questions and prompts may quote any payload, so they get the strongest protection that a contract has. */
const QUOTING = ["bucket:+questions", "bucket:model-calls"];

/** Returns the scopes whose keys a role gets, each with the level of access that the role's signature has there. */
export function scopesOf(role: Role): Scopes {
  demandRole(role);
  if (role.name === ADMIN.name) return { "*": "serve" };
  return highest(ACCESSES, [
    ...role.grants.flatMap((grant) => Object.entries(needs(grant))),
    ...role.grants.flatMap(lettersOf),
    ...limitsOf(role).map((scope): [string, ScopeAccess] => [scope, "read"]),
  ]);
}

/** Returns the scopes with which a host stores its failed work as dead letters. */
function lettersOf(grant: Grant): [string, ScopeAccess][] {
  const records = failedWorkRecords(grant);
  return records
    ? [
        [scopeOfResource(records), "serve"],
        [STORES_LETTERS + records.name, "read"],
      ]
    : [];
}

/** Returns marker scopes, which have no encryption key. They tell a process the limits of its role that the broker cannot enforce. */
function limitsOf({ grants }: Role): string[] {
  const onTasks = grants.filter(reachesTasks);
  const whole = new Set(onTasks.filter(({ strict }) => !strict).map(({ name }) => name));
  const capabilities = onTasks
    .filter(({ name }) => !whole.has(name))
    .flatMap(({ name, only = [] }) => only.map((one) => `${ONLY_TASKS}${name}.${one}`));
  const onBudgets = grants.filter(
    ({ right, kind, name }) => right === "writes" && kind === "bucket" && name === "budgets",
  );
  const onlySpends = onBudgets.length > 0 && onBudgets.every(({ budgets }) => budgets);
  return [...capabilities, ...(onlySpends ? [ONLY_SPENDS] : [])];
}

/** The capabilities to which a role with these scopes is limited, by agent. An agent without such a limit is absent. */
export function capabilitiesOf(scopes: Readonly<Scopes>): Map<string, string[]> {
  const limits = new Map<string, string[]>();
  for (const scope of Object.keys(scopes).filter((one) => one.startsWith(ONLY_TASKS))) {
    const [agent = "", capability = ""] = scope.slice(ONLY_TASKS.length).split(".");
    limits.set(agent, [...(limits.get(agent) ?? []), capability]);
  }
  return limits;
}

/** Returns the protection that the contracts of these roles require, by scope. If two differ, the stronger wins. */
export function protectionsOf(roles: readonly Role[]): Record<string, Protection> {
  for (const role of roles) demandRole(role);
  const asking = roles.flatMap(({ grants }) => grants).filter(({ protection }) => protection);
  const quoting = QUOTING.filter((scope) => roles.some((role) => scope in scopesOf(role)));
  return highest(
    PROTECTIONS,
    asking.flatMap((grant) =>
      [scopeOfResource(grant), ...framesOf(grant), ...recordsOf(grant), ...quoting].map(
        (scope): [string, Protection] => [scope, grant.protection!],
      ),
    ),
  );
}

/** Returns the scope of an assistant's topic, which carries the whole conversation to readers and so needs the same protection. */
function framesOf({ kind, name }: Grant): string[] {
  return kind === "assistant" ? [`topic:${name}.*`] : [];
}

/** Returns the scope of the effects and dead letters of a topic's named subscriptions, or of the dead letters of other work. */
function recordsOf(grant: Grant): string[] {
  const records = subscriptionRecords(grant) ?? failedWorkRecords(grant);
  return records ? [scopeOfResource(records)] : [];
}

function needs(grant: Grant): Scopes {
  const { right, kind, name } = grant;
  if (right === "operates") return OF_OPERATORS[name as Operation] ?? {};
  if (right === "schedules")
    return {
      ...needs({ ...grant, right: kind === "graph" ? "runs" : "submits" }),
      [SCHEDULES_OF + name]: "read",
    };
  const access = ACCESS[right];
  if (access === undefined) return {};
  const scopes = { [scopeOfResource(grant)]: access };
  for (const scope of recordsOf(grant)) scopes[scope] = "serve";
  // This scope is only a marker: it tells a process in which agents' streams it may look for a task.
  if (reachesTasks(grant)) scopes[`tasks:${name}`] = "read";
  if (kind === "graph" && right === "hosts") scopes[`topic:${GRAPH_STREAMS}`] = "write";
  if (kind === "graph" && right === "runs" && !grant.only)
    scopes[`topic:${GRAPH_STREAMS}`] = "read";
  if (kind === "assistant" && right === "hosts") scopes[`topic:${name}.*`] = "write";
  if (kind === "assistant" && right === "runs") scopes[`topic:${name}.*`] = "read";
  if (kind === "workspaces" && right === "reads") scopes[scopeOfResource(grant)] = "write"; // a reader sends requests to the owner
  if (right === "follows" || right === "compacts") scopes["bucket:journals"] = "write";
  else if (kind === "journal" || (kind === "entity" && right === "reads"))
    scopes["bucket:journals"] = "read";
  return scopes;
}

function scopeOfResource({ kind, name, durable }: Resource): string {
  if (kind === "graph" || kind === "assistant" || kind === "workspaces")
    return keyScopeOf({ kind: "entity", name });
  const contract = { kind, name, durable };
  return keyScopeOf(contract);
}

function highest<T>(order: readonly T[], entries: readonly [string, T][]): Record<string, T> {
  return Object.fromEntries(
    entries.toSorted(([, a], [, b]) => order.indexOf(a) - order.indexOf(b)),
  );
}
