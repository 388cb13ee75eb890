import { existsSync } from "node:fs";
import { isRole, type Role } from "@plexus/core";
import type { Retention } from "@plexus/mesh";
import { loadModule } from "../arguments/load-module.ts";
import { UsageError } from "../terminal/exit-codes.ts";

/** Loads the roles that a module exports, alone or in a list or object. A mesh file also gives its agents' roles, name and retention. */
export async function loadRoles(
  path: string,
): Promise<{ roles: Role[]; mesh: string | undefined; retention: Retention | undefined }> {
  if (!existsSync(path)) throw new UsageError(`There is no file ${path}.`);
  const exported = await loadModule(path);
  const { agents, gateway, mesh, retention } = (exported["default"] ?? {}) as Record<
    string,
    unknown
  >;
  const values = [...membersOf(exported), ...membersOf(agents), gateway];
  const roles = [...new Set([...values, ...values.flatMap(membersOf)].filter(isRole))];
  if (roles.length > 0)
    return {
      roles,
      mesh: typeof mesh === "string" ? mesh : undefined,
      retention: retention as Retention | undefined,
    };
  throw new UsageError(
    `${path} exports no role. Write: export const desk = role("desk", { calls: [ … ] })`,
  );
}

function membersOf(value: unknown): unknown[] {
  return typeof value === "object" && value !== null ? Object.values(value) : [];
}
