import { MeshError, didYouMean, quote, type Role, type TrustAuthority } from "@plexus/core";

/** The principal as which the authority itself joins the mesh. */
export const OWN_PRINCIPAL = "authority";

/** The storage limit of the mesh's account: bytes with each replica counted, four fifths of a cluster's room, or no limit. */
export type MaxFile = number | "auto" | "none";

/** The whole state of an authority, including secret keys. Lists of keys are ordered oldest first. */
export interface State {
  readonly format: 1;
  readonly trust: TrustAuthority;
  /** Undefined if the broker's users are managed elsewhere. The authority then only issues identities. */
  readonly operator: Operator | undefined;
  readonly domain: string | undefined;
  roles: RoleEntry[];
  principals: PrincipalEntry[];
  /** Logins that the broker must refuse. */
  revoked: Login[];
  /** True if the next push to the broker rotates the encryption keys. The overlap then counts from when processes learn of the new keys. */
  epochDue: boolean;
  /** The changes to write to the audit trail when the authority is next pushed to the broker. */
  changes: Change[];
  /** False while a change has yet to be pushed to the broker. */
  inForce: boolean;
  /** The addresses of the broker to which the authority's changes were last pushed. */
  servers?: string;
}

/** The keys that the broker trusts. The seeds of the two accounts are discarded, so that no key can create a user without a role. */
export interface Operator {
  jwt: string;
  /** The seeds of the signing keys of the NATS operator and of its system account. The oldest pair is used for signing. */
  keys: { readonly operator: string; readonly system: string }[];
  readonly system: string;
  readonly account: string;
  /** The `iat` of the mesh's account JWT that this authority last sent. */
  sentAt: number;
  /** Absent in an authority from before 0.8.0, which has no limit. */
  maxFile?: MaxFile;
  /** The limit in bytes that `maxFile` has come to at the last push. */
  limitBytes?: number | undefined;
  /** The directory in which each server stores the accounts. */
  readonly resolverDir: string;
}

export interface RoleEntry {
  role: Role;
  /** The seeds of the role's scoped signing keys. The newest key signs. */
  seeds: string[];
}

export interface PrincipalEntry {
  readonly name: string;
  readonly role: string;
  /** The path of the credentials file, relative to the authority's folder if the file is inside it. */
  readonly file: string;
  readonly expiresAt: number | undefined;
  /** The principal's issued credentials. Empty if the principal is revoked. */
  logins: Login[];
  /** True if the principal gets new credentials when the authority's changes are next pushed to the broker. */
  due: boolean;
}

/** The public keys and the expiry of one issued set of credentials. */
export interface Login {
  readonly key: string;
  readonly signer: string;
  readonly expiresAt: number | undefined;
}

interface Change {
  readonly action: string;
  readonly target: string;
  readonly details: Record<string, string | number | boolean>;
}

export function invalid(text: string): MeshError {
  return new MeshError("INVALID_INPUT", text);
}

export function roleIn({ roles }: State, name: string): RoleEntry {
  const found = roles.find(({ role }) => role.name === name);
  if (found) return found;
  const near = didYouMean(
    name,
    roles.map(({ role }) => role.name),
  );
  throw invalid(
    `There is no role ${quote(name)}.${near || " `plexus auth role add <file>` adds the roles of a module."}`,
  );
}

export function principalIn({ principals }: State, name: string): PrincipalEntry {
  const found = principals.find((one) => one.name === name);
  if (found) return found;
  const near = didYouMean(
    name,
    principals.map((one) => one.name),
  );
  throw invalid(`There is no principal ${quote(name)}.${near || " `plexus auth ls` lists them."}`);
}

export function statusOf({ logins }: PrincipalEntry): "valid" | "expired" | "revoked" {
  if (logins.length === 0) return "revoked";
  return logins.every(hasExpired) ? "expired" : "valid";
}

export function hasExpired({ expiresAt = Infinity }: { expiresAt: number | undefined }): boolean {
  return expiresAt <= Date.now();
}
