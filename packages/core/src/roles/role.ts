import { forgettableOf, type Forgettable } from "../contracts/forgettable.ts";
import { didYouMean } from "../base/closest.ts";
import { assertKnownKeys } from "../base/known-keys.ts";
import { quote } from "../base/errors.ts";
import { isToken, token } from "../base/token.ts";
import type { Agent } from "../contracts/agent.ts";
import { deadLetterTopicsOf } from "../contracts/dead-letter-topic.ts";
import { assertParts } from "../contracts/declaration.ts";
import type { Entity } from "../contracts/entity.ts";
import type { Journal } from "../contracts/journal.ts";
import type { StateMachine } from "../contracts/state-machine.ts";
import { outsideProblem } from "../contracts/outside-topic.ts";
import { protectionIn, type Protected } from "../contracts/protection.ts";
import type { State } from "../contracts/state.ts";
import type { Topic } from "../contracts/topic.ts";
import { isBudgetList, modelGrants, type ModelsRight } from "./budgets.ts";
import { failedWorkRecords } from "./failed-work.ts";
import {
  OPERATIONS,
  RIGHTS,
  lineOf,
  reachesTasks,
  recordsOfTopic,
  type Grant,
  type Operation,
  type Resource,
  type Right,
} from "./grant.ts";
import {
  invalid,
  resourceOf,
  type AssistantReference,
  type BucketReference,
  type GraphReference,
  type Only,
  type TopicPart,
} from "./resource.ts";
import { teamLinksOf, type TeamLink } from "./team-links.ts";
import { withTeamRights } from "./team-rights.ts";

/** The permissions of one kind of process, as plain JSON. */
export interface Role {
  readonly kind: "role";
  readonly name: string;
  readonly description: string;
  readonly grants: readonly Grant[];
  /** @internal For a role that hosts assistants: the agents, assistants and memories that they use. Other roles derive rights from this. */
  readonly team?: readonly TeamLink[];
}

type Hostable = Agent | Entity | GraphReference | AssistantReference | "workspaces";
type Writable = Journal | State | BucketReference | "workspaces";

/** The options of `role()`. The broker refuses everything that is not listed. */
export interface RoleSpec {
  readonly description?: string;
  /** The agents, entities, graphs and assistants that the role may host. Includes the topics that capabilities name, and what an assistant uses. */
  readonly hosts?: readonly Hostable[];
  readonly calls?: readonly (Agent | Only<Agent>)[];
  /** The agents whose tasks the role may submit, list and cancel, and whose results it may read. */
  readonly submits?: readonly (Agent | Only<Agent>)[];
  /** `only()` in `submits` also keeps the role from reading, listing and canceling the tasks of other capabilities. Default false. */
  readonly strict?: boolean;
  /** The entities to which the role may send commands, and whose history it may read. With `only()`, it may only send direct commands. */
  readonly commands?: readonly (Entity | Only<Entity>)[];
  /**
   * The graphs whose runs the role may start, answer, cancel and read, and the assistants that it may talk to in any conversation. An
   * entity listed here must come from `graphContract()`.
   */
  readonly runs?: readonly (GraphReference | AssistantReference | Entity | Only<Entity>)[];
  /** The agents and graphs whose schedules the role may set and change, or fire as a host. Includes submitting and running. */
  readonly schedules?: readonly (Agent | GraphReference)[];
  readonly publishes?: readonly (Topic | TopicPart)[];
  readonly subscribes?: readonly Topic[];
  /** The stores that the role may read, watch and project in memory. For an agent, these are its tasks and their results. */
  readonly reads?: readonly (Writable | Agent | Entity | GraphReference | AssistantReference)[];
  /** The stores that the role may write. Includes reading. */
  readonly writes?: readonly Writable[];
  /** The named followers and stored projections that the role may run. Includes reading their source. */
  readonly follows?: readonly { readonly source: Journal | Entity; readonly name: string }[];
  /** The journals from which the role may remove old events. Includes reading. */
  readonly compacts?: readonly Journal[];
  /** The state machines in whose groups the role may send and read messages, as a replica or a client. */
  readonly replicates?: readonly StateMachine[];
  /** The names of the locks that the role may take, or `*` for all. */
  readonly locks?: readonly string[];
  /** The names of the leases and elections that the role may use, or `*` for all. */
  readonly leases?: readonly string[];
  /** The decision topics on which the role may ask, read and report outcomes. */
  readonly decides?: readonly (string | (Protected & Forgettable & { readonly topic: string }))[];
  /** The decision topics on which the role may cast ballots in its own name. It cannot read ballots. */
  readonly votes?: readonly (string | (Forgettable & { readonly topic: string }))[];
  /**
   * Lets the role share breakers and rate limits, also those of `breaker()`, and the models' budgets, usage and cache.
   * `true` also allows setting and releasing any budget.
   */
  readonly models?: boolean | ModelsRight;
  readonly drains?: readonly Hostable[];
  /** The owners of work whose dead letters the role may list, retry and purge. For an agent, this includes submitting. */
  readonly deadLetters?: readonly (Agent | Topic | Entity | GraphReference | AssistantReference)[];
  /** Rights of an operator over the whole mesh. */
  readonly operates?: readonly Operation[];
}

/** The role that may do everything in a mesh. No other role may create streams. */
export const ADMIN: Role = Object.freeze({
  kind: "role",
  name: "admin",
  description: "May do everything",
  grants: [],
});

const NAMES = Object.keys(RIGHTS) as Right[];
const LIMITABLE = new Set<Right>(["calls", "submits", "commands", "runs", "publishes"]);

/**
 * Declares a role: what a process may host, call, publish and read. The permissions on the broker derive from it. A malformed
 * role throws `INVALID_CONTRACT` at once.
 *
 * @example
 * ```ts
 * import { agent, role, topic } from "plexus";
 * import { z } from "zod";
 *
 * const Greeter = agent("greeter", {
 *   capabilities: { greet: { input: z.string(), output: z.string() } },
 * });
 * const Visits = topic("visits", { schema: z.string() });
 *
 * const Reception = role("reception", { calls: [Greeter], publishes: [Visits] });
 * ```
 */
export function role(name: string, spec: RoleSpec): Role {
  const of = `Role ${token("Role name", name)}`;
  if (name === ADMIN.name) throw invalid(`${of} is built in: use ADMIN, or another name.`);
  assertParts(of, spec);
  assertKnownKeys(of, spec, [...NAMES, "models", "strict", "description"]);
  const { description = "", models = false, strict = false } = spec;
  const grants: Grant[] = [];
  for (const right of NAMES) {
    const entries: unknown = spec[right] ?? [];
    if (!Array.isArray(entries)) throw invalid(`${of}: ${right} is a list: write ${right}: [ … ].`);
    for (const entry of entries) grants.push({ right, ...read(`${of}: ${right}`, right, entry) });
  }
  for (const grant of grants) if (mayReplay(grant, spec)) Object.assign(grant, { replays: true });
  grants.push(...(spec.hosts ?? []).flatMap(listenerGrants), ...modelGrants(of, models));
  grants.push(...(spec.hosts ?? []).flatMap(deadLetterGrants));
  if (typeof strict !== "boolean") throw invalid(`${of}: strict is true or false.`);
  const all = strict ? strictly(of, grants) : grants;
  const distinct = new Set(all.map((grant) => JSON.stringify(grant)));
  const declared: Role = {
    kind: "role",
    name,
    description,
    grants: [...distinct].map((one) => JSON.parse(one) as Grant),
  };
  if (!grants.some(({ right, kind }) => right === "hosts" && kind === "assistant")) return declared;
  return withTeamRights([{ ...declared, team: teamLinksOf(spec.hosts!) }])[0]!;
}

/** The rights to the topics that a hosted agent's capabilities listen to. */
function listenerGrants(hosted: Hostable): Grant[] {
  if ((hosted as Agent).kind !== "agent") return [];
  return Object.values((hosted as Agent).capabilities).flatMap(({ on }): Grant[] =>
    on
      ? [
          {
            right: "subscribes",
            ...resourceOf(on.topic)!,
            unnamed: true,
            ...(on.replaces && !on.replaces.includes(".") && { steers: true }),
          },
        ]
      : [],
  );
}

/** The rights to the topics on which a hosted agent reports its dead letters. */
function deadLetterGrants(hosted: Hostable): Grant[] {
  if ((hosted as Agent).kind !== "agent") return [];
  const topics = deadLetterTopicsOf((hosted as Agent).capabilities);
  return topics.map((one) => Object.assign({ right: "publishes" as const }, resourceOf(one)!));
}

/** True if a grant reads an agent, and the role also subscribes to a topic that it listens to. */
function mayReplay({ right, kind, name }: Grant, { reads, subscribes }: RoleSpec): boolean {
  if (right !== "reads" || kind !== "agent") return false;
  const agents = (reads as Agent[]).filter((one) => one.kind === "agent" && one.name === name);
  const topics = new Set(subscribes?.map((one) => resourceOf(one)?.name));
  return agents.flatMap(listenerGrants).some((topic) => topics.has(topic.name));
}

/** Marks the `submits` grants that use `only()` as strict. Throws `INVALID_CONTRACT` if that would have no effect. */
function strictly(of: string, grants: readonly Grant[]): Grant[] {
  const limited = grants.filter(({ right, only }) => right === "submits" && only);
  if (limited.length === 0) throw invalid(`${of}: strict needs only() in submits.`);
  const wider = grants.find(
    (grant) =>
      reachesTasks(grant) && !grant.only && limited.some(({ name }) => name === grant.name),
  );
  if (wider)
    throw invalid(`${of} is strict, but ${lineOf(wider)} reaches all tasks of ${wider.name}.`);
  return grants.map((grant) =>
    limited.includes(grant) ? Object.assign(grant, { strict: true }) : grant,
  );
}

/** True for a result of {@link role}, even after a JSON round trip. Also checks that no name in it can widen a subject. */
export function isRole(value: unknown): value is Role {
  const { kind, name, grants, team = [] } = (value ?? {}) as Partial<Role>;
  if (!Array.isArray(team) || !team.every(isLink)) return false;
  return kind === "role" && isToken(name) && Array.isArray(grants) && grants.every(isGrant);
}

/** Throws `INVALID_CONTRACT` if the value is not a role. */
export function demandRole(value: Role): void {
  if (!isRole(value))
    throw invalid(`A role must be made by role(). This value was not: ${quote(value)}.`);
}

function isLink(link: TeamLink | null): boolean {
  if (!link || !isToken(link.from)) return false;
  const { how, to } = link;
  return isGrant({ ...to, right: how === "asks" || how === "handsOff" ? "runs" : how });
}

function isGrant(grant: Grant | null): boolean {
  if (!grant || !NAMES.includes(grant.right) || !takes(grant.right, grant)) return false;
  const { right, kind, name, pattern, only = [], follower } = grant;
  if (typeof name !== "string" || !Array.isArray(only) || !only.every(isToken)) return false;
  if (grant.budgets !== undefined && !isBudgetList(grant.budgets)) return false;
  if (kind === "lock" || kind === "lease") return name !== "";
  if (kind === "operation") return OPERATIONS.includes(name as Operation);
  if (kind !== "topic") return isToken(name) && (right !== "follows" || isToken(follower));
  if (!/^[\w.{}$-]+$/.test(name) || typeof pattern !== "string") return false;
  if (outsideProblem(name, grant.subject, grant.stream)) return false;
  return grant.subject ? !outsideProblem("", pattern, undefined) : /^[\w.*=-]+$/.test(pattern);
}

function takes(right: Right, { kind }: Resource): boolean {
  return (RIGHTS[right] as readonly string[]).includes(kind);
}

function read(where: string, right: Right, entry: unknown): Resource {
  if (right === "locks" || right === "leases") return readName(where, RIGHTS[right][0], entry);
  if (right === "decides" || right === "votes") return readDecisions(where, entry);
  if (right === "operates") {
    if (OPERATIONS.includes(entry as Operation))
      return { kind: "operation", name: entry as Operation };
    const near = typeof entry === "string" ? didYouMean(entry, OPERATIONS) : "";
    throw invalid(`${where} takes ${OPERATIONS.join(", ")}, not ${quote(entry)}.${near}`);
  }
  if (right !== "follows") return readContract(where, right, entry);
  const { source, name } = (entry ?? {}) as { source?: unknown; name: string };
  if (source === undefined)
    throw invalid(`${where} takes { source, name }. To follow without a name, use reads.`);
  return { ...readContract(where, right, source), follower: token(`${where}: name`, name) };
}

function readDecisions(where: string, entry: unknown): Resource {
  const spec = (typeof entry === "object" && entry ? entry : { topic: entry }) as Protected &
    Forgettable & {
      topic: string;
    };
  assertKnownKeys(where, spec, ["topic", "protection", "forgettable"]);
  return {
    kind: "decision",
    name: token(`${where}: topic`, spec.topic),
    ...protectionIn(where, spec),
    ...forgettableOf(where, spec),
  };
}

function readName(where: string, kind: "lock" | "lease", name: unknown): Resource {
  if (typeof name !== "string" || name === "" || (name !== "*" && name.includes("*"))) {
    throw invalid(`${where} takes whole names, or "*" for all, not ${quote(name)}.`);
  }
  return { kind, name };
}

function readContract(where: string, right: Right, entry: unknown): Resource {
  const found = resourceOf(entry);
  if (found === undefined) {
    throw invalid(`${where} takes contracts (${RIGHTS[right].join(", ")}), not ${quote(entry)}.`);
  }
  const { kind, name } = found;
  if (right === "deadLetters" && kind === "topic" && found.durable && !found.where)
    return recordsOfTopic(found);
  const letters =
    right === "deadLetters" && !found.only && failedWorkRecords({ ...found, right: "hosts" });
  if (letters) return letters;
  if (!takes(right, found)) {
    const fitting = NAMES.filter((other) => takes(other, found)).join(", ");
    throw invalid(`${where} does not take ${kind} ${name}. List it under one of: ${fitting}.`);
  }
  if ((found.only || found.where) && !LIMITABLE.has(right))
    throw invalid(`${where} takes all of ${name}, without only().`);
  if (
    right === "submits" ||
    right === "deadLetters" ||
    ((right === "reads" || right === "schedules") && kind === "agent")
  ) {
    const plain = found.only?.find(
      (one) => !(entry as Only<Agent>).contract.capabilities[one]?.durable,
    );
    if (plain) throw invalid(`${where}: ${name}.${plain} is not durable. List it under calls.`);
    if (!found.tasks)
      throw invalid(`${where}: ${name} has no durable capability. List it under calls.`);
  }
  return found;
}
