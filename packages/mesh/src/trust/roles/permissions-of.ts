import { ADMIN, demandRole, token, type Isolation, type Role } from "@plexus/core";
import { inDomain } from "../../transport/permissions/permissions.ts";
import { isolationFrom } from "../../runtime/isolation.ts";
import { AllowedSubjects } from "./allowed-subjects.ts";
import { permit, join } from "./rights.ts";

/** Where a role is used, and by which process. */
export interface RoleScope {
  /** Default `plexus`. */
  readonly mesh?: string | undefined;
  /** The name of the process's identity, or `{{name()}}` in the template of a signing key. */
  readonly principal: string;
  /** As in `connect()`. Default false. */
  readonly isolated?: Isolation | undefined;
  /** The JetStream domain that keeps the mesh. Default: that of the server. */
  readonly domain?: string | undefined;
}

/** The allow lists of a broker's user. Neither is ever empty, which NATS would read as "everything". */
export interface RolePermissions {
  readonly publish: readonly string[];
  readonly subscribe: readonly string[];
}

/**
 * Lists the subjects on which the broker must let a process of a role publish and subscribe. Use both lists as allow lists in a
 * broker configuration of your own.
 *
 * @example
 * ```ts
 * import { permissionsOf, role, topic } from "plexus";
 * import { z } from "zod";
 *
 * const Feed = role("feed", { publishes: [topic("prices", { schema: z.number() })] });
 * const { publish, subscribe } = permissionsOf(Feed, { mesh: "shop", principal: "feed-1" });
 * ```
 */
export function permissionsOf(role: Role, scope: RoleScope): RolePermissions {
  demandRole(role);
  const { mesh = "plexus", principal, isolated = false, domain } = scope ?? {};
  if (principal !== "{{name()}}") token("Principal", principal);
  if (domain !== undefined) token("JetStream domain", domain);
  const allow = new AllowedSubjects(token("Mesh name", mesh), isolationFrom(isolated), principal);
  if (role.name === ADMIN.name) return { publish: [">"], subscribe: [">"] };
  join(allow, principal);
  for (const grant of role.grants) permit(allow, grant);
  // Allow both forms of each subject, because the domain's own server strips the domain before it checks permissions.
  const published = [...allow.published].flatMap((subject) => [subject, inDomain(subject, domain)]);
  return {
    publish: [...new Set(published)].toSorted(),
    subscribe: [...allow.subscribed].toSorted(),
  };
}
