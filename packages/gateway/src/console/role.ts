import { demandRole, role, type Grant, type Role } from "@plexus/core";

/** Options of {@link consoleRole}. */
export interface ConsoleRoleOptions {
  /** It may also answer, retry, cancel, call and drain. Default false. */
  readonly write?: boolean;
  /** A role whose rights it has as well: that of the gateway which serves it. */
  readonly gateway?: Role;
}

/**
 * Declares the role of a console: it sees what the given roles work with. It hosts nothing, and writes to no topic, journal or state.
 *
 * @example
 * consoleRole("console", [Desk, Triage], { write: true });
 */
export function consoleRole(
  name: string,
  roles: readonly Role[],
  { write = false, gateway }: ConsoleRoleOptions = {},
): Role {
  for (const one of roles) demandRole(one);
  const own = role(name, {
    description: write ? "Shows and steers the mesh" : "Shows the mesh",
    operates: write ? ["inspect", "drain", "halt"] : ["inspect"],
  });
  const derived = roles.flatMap(({ grants }) => grants).flatMap((grant) => grantsFor(grant, write));
  const grants = [...own.grants, ...derived, ...(gateway?.grants ?? [])];
  return { ...own, grants: [...new Map(grants.map((one) => [JSON.stringify(one), one])).values()] };
}

function grantsFor(grant: Grant, write: boolean): Grant[] {
  const { only: _, where: __, follower: ___, ...whole } = grant;
  const as = (...rights: Grant["right"][]) => rights.map((right) => ({ ...whole, right }));
  switch (grant.kind) {
    case "agent":
      if (!grant.tasks) return write ? as("calls") : [];
      return write ? as("calls", "deadLetters") : as("reads");
    case "graph":
      return as(write ? "runs" : "reads");
    case "entity":
      return as(write ? "commands" : "reads");
    case "workspaces":
      return as(write ? "writes" : "reads");
    case "topic":
      return grant.durable
        ? [{ ...whole, right: "subscribes", pattern: grant.name.replaceAll(/\{.*?\}/g, "*") }]
        : [];
    case "journal":
    case "state":
      return as("reads");
    case "bucket":
      // Other buckets hold secrets, and no page shows them.
      return MODELS.has(grant.name) ? as(write ? "writes" : "reads") : [];
    case "operation":
      return grant.name === "record-traces" ? [{ ...grant, name: "traces" }] : [];
    default:
      return [];
  }
}

const MODELS = new Set(["breakers", "cooldowns", "budgets", "usage"]);
