import type { Protection } from "../contracts/protection.ts";
import { ACCESSES, MESH_SCOPE, ancestry, type ScopeAccess } from "./scope.ts";

/** How the messages of a scope are protected. All times are ms since the epoch. */
export interface ProtectionRule {
  readonly protection: Protection;
  /** What was sent before needs no signature. */
  readonly since: number;
}

/** What each role may do, by scope. */
export type RoleScopes = Readonly<Record<string, Readonly<Record<string, ScopeAccess>>>>;

/** Whom a mesh trusts with what. It holds nothing secret, and the mesh's root keys sign it. */
export interface KeyDirectory {
  readonly mesh: string;
  /** Rises with each change. A process never returns to an earlier one. */
  readonly version: number;
  /** The public keys that certify principals, by id. */
  readonly roots: Readonly<Record<string, string>>;
  /** When keys of roots and principals were retired or revoked, by id. */
  readonly ended: Readonly<Record<string, number>>;
  readonly roles: RoleScopes;
  /** Until when a role had an access that it has lost, by `<role> <scope> <access>`: what it stored stays valid. */
  readonly formerRights: Readonly<Record<string, number>>;
  /** By scope; `*` for all others. */
  readonly rules: Readonly<Record<string, ProtectionRule>>;
  /** From when senders encrypt with each epoch's keys. */
  readonly epochs: readonly number[];
  /** How far the clocks of members may differ, a message's time on its way included. */
  readonly skewMs: number;
  readonly isolated: boolean | { readonly except: readonly string[] };
}

/** Names come from messages, and may be `constructor`. */
export function entryOf<T>(
  record: Readonly<Record<string, T>> | undefined,
  key: string,
): T | undefined {
  return record !== undefined && Object.hasOwn(record, key) ? record[key] : undefined;
}

export function ruleOf({ rules }: Pick<KeyDirectory, "rules">, scope: string): ProtectionRule {
  return entryOf(rules, scope) ?? rules["*"]!;
}

/** Until when a role has an access: Infinity if it has it now, -Infinity if it never had. */
export function allowedUntil(
  directory: KeyDirectory,
  role: string,
  scope: string,
  access: ScopeAccess,
): number {
  if (scope === MESH_SCOPE) return Infinity;
  const held = entryOf(directory.roles, role);
  const enough: readonly unknown[] = ACCESSES.slice(ACCESSES.indexOf(access));
  if (enough.includes(entryOf(held, scope))) return Infinity;
  const scopes = ancestry(scope);
  if (scopes.some((one) => enough.includes(entryOf(held, one)))) return Infinity;
  const former = scopes.flatMap((one) =>
    enough.map((some) => directory.formerRights[`${role} ${one} ${String(some)}`] ?? -Infinity),
  );
  return Math.max(...former);
}
