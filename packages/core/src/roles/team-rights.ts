import { stronger } from "../contracts/protection.ts";
import type { Grant, Resource } from "./grant.ts";
import type { TeamLink } from "./team-links.ts";

/** The fields of a role from which the rights for its assistants' dependencies are derived. */
interface TeamRole {
  readonly grants: readonly Grant[];
  readonly team?: readonly TeamLink[];
}

type Safeguards = Pick<Resource, "protection" | "forgettable">;

/**
 * Lists the rights that the hosts of one assistant need in a team.
 * @param host the assistant's entity
 */
export function teamGrants(host: string, links: readonly TeamLink[]): Grant[] {
  const linksOf = Map.groupBy(links, ({ from }) => from);
  const grants: Grant[] = [];
  for (const { how, to } of linksOf.get(host) ?? []) {
    if (how !== "asks" && how !== "handsOff") grants.push({ right: how, ...to });
  }
  for (const home of linksOf.keys()) {
    // A conversation's owner gives turns to each hand-off target, and forwards answers and deletions to the assistants that those call.
    const speakers = reachable(home, linksOf, ({ how }) => how === "handsOff");
    const partners = [...speakers]
      .flatMap((name) => linksOf.get(name) ?? [])
      .filter(({ to }) => to.kind === "assistant" && to.name !== home);
    if (home === host) {
      for (const { to } of partners) grants.push({ right: "runs", ...to });
      continue;
    }
    const owner = { kind: "assistant", name: home } as const;
    if (partners.some(({ how, to }) => how === "asks" && to.name === host))
      grants.push({ right: "runs", ...owner, only: ["report"] });
    if (speakers.has(host))
      grants.push({ right: "reads", ...owner }, { right: "runs", ...owner, only: ["relay"] });
    // The background jobs of a hand-off target belong to the original conversation, so its host needs full access to that assistant.
    if (speakers.has(host) && linksOf.get(host)?.some(({ how }) => how === "runs"))
      grants.push({ right: "runs", ...owner });
  }
  const whole = new Set(grants.filter(runsWhole).map(({ name }) => name));
  const needed = grants.filter((one) => runsWhole(one) || !whole.has(one.name));
  return [...new Map(needed.map((one) => [keyOf(one), one])).values()];
}

/**
 * Adds the rights of {@link teamGrants} to each role that hosts an assistant, and gives each dependency the protection of the assistants
 * whose conversations reach it. A right that a role lists explicitly for a dependency is never widened. Idempotent.
 */
export function withTeamRights<Role extends TeamRole>(roles: readonly Role[]): Role[] {
  const links = roles.flatMap(({ team = [] }) => team);
  const named = [...roles.flatMap(({ grants }) => grants), ...links.map(({ to }) => to)];
  const safeguards = teamSafeguards(named, links);
  const complete = (role: Role): Role => {
    const declared = role.grants.filter(({ derived }) => !derived);
    const derived = declared
      .filter(({ right, kind }) => right === "hosts" && kind === "assistant")
      .flatMap(({ name }) => teamGrants(name, links))
      .filter((one) => !declared.some((own) => replaces(own, one)))
      .map((one): [string, Grant] => [keyOf(one), Object.assign(one, { derived: true as const })]);
    const grants = [...declared, ...new Map(derived).values()];
    return { ...role, grants: grants.map((one) => withSafeguards(one, safeguards)) };
  };
  return roles.map(complete);
}

/**
 * Finds the protection and the need for keys of each member of a team, by {@link idOf}. A member inherits both from every assistant whose
 * conversations reach it.
 * @param named the declarations of the members
 */
function teamSafeguards(
  named: readonly Resource[],
  links: readonly TeamLink[],
): Map<string, Safeguards> {
  const linksOf = Map.groupBy(links, ({ from }) => from);
  const members = new Set(links.flatMap(({ from, to }) => [from, idOf(to)]));
  const found = new Map<string, Safeguards>();
  for (const resource of named) {
    const [name, { protection, forgettable }] = [idOf(resource), resource];
    if (!members.has(name)) continue;
    // Do not pass `forgettable` on through plain calls: they store nothing, so they need no encryption key.
    for (const one of forgettable ? reachable(name, linksOf, ({ how }) => how !== "calls") : [])
      found.set(one, { ...found.get(one), forgettable: true });
    if (protection === undefined) continue;
    for (const one of reachable(name, linksOf, () => true)) {
      const known = found.get(one);
      found.set(one, { ...known, protection: stronger(protection, known?.protection ?? "none") });
    }
  }
  return found;
}

function withSafeguards(grant: Grant, safeguards: ReadonlyMap<string, Safeguards>): Grant {
  return { ...grant, ...safeguards.get(idOf(grant)) };
}

/** Returns `start` and the names of all its direct and indirect dependencies, along the links that `follows` accepts. */
function reachable(
  start: string,
  linksOf: ReadonlyMap<string, readonly TeamLink[]>,
  follows: (link: TeamLink) => boolean,
): Set<string> {
  const names = new Set([start]);
  for (const name of names) {
    for (const link of linksOf.get(name) ?? []) if (follows(link)) names.add(idOf(link.to));
  }
  return names;
}

function replaces(declared: Grant, derived: Grant): boolean {
  if (idOf(declared) !== idOf(derived)) return false;
  return declared.right === derived.right || runsWhole(declared);
}

function runsWhole({ right, only }: Grant): boolean {
  return right === "runs" && only === undefined;
}

/** A unique id for a resource. Agents and assistants share one namespace. Other kinds get a prefix, as their names may collide. */
function idOf({ kind, name }: Resource): string {
  return kind === "agent" || kind === "assistant" ? name : `${kind}:${name}`;
}

function keyOf({ right, name, only = [] }: Grant): string {
  return [right, name, ...only].join(" ");
}
