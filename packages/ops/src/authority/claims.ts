// Builds the NATS JWTs that configure the broker.
import { subjectMatches, type Role } from "@plexus/core";
import { permissionsOf } from "@plexus/mesh";
import {
  NO_LIMITS,
  createSeed,
  credentialsText,
  issuedAt,
  readSeed,
  signJwt,
} from "@plexus/mesh/accounts";
import type { BrokerConfig } from "@plexus/local";
import type { Login, Operator, State } from "./state.ts";

/** A placeholder in the permissions of a scoped signing key. The broker replaces it with the user's name. */
export const ANY_PRINCIPAL = "{{name()}}";
/** A revocation applies to JWTs issued before its timestamp, so this far-future time revokes them all. */
const END_OF_TIME_S = 2 ** 33;
const SYSTEM_USER_MS = 3_600_000;

export function publicKeyOf(seed: string, kind: "account" | "operator" = "account"): string {
  return readSeed(seed, kind).publicKey;
}

/** The `iat` for a JWT that replaces another. It must be later, because servers keep the later of two JWTs. */
export function laterThan(jwt: string): number {
  return Math.max(Math.floor(Date.now() / 1_000), issuedAt(jwt) + 1);
}

export function newSigningKeys(): Operator["keys"][number] {
  return { operator: createSeed("operator"), system: createSeed("account") };
}

/** @param seed the operator's own key, which signs nothing else */
export function newOperator(seed: string, resolverDir: string): Operator {
  const [system, account] = [
    publicKeyOf(createSeed("account")),
    publicKeyOf(createSeed("account")),
  ];
  const operator = { jwt: "", keys: [newSigningKeys()], system, account, sentAt: 0, resolverDir };
  return { ...operator, jwt: operatorJwt(operator, seed) };
}

export function operatorJwt({ keys, system, jwt }: Operator, seed: string): string {
  const own = readSeed(seed, "operator");
  const signing_keys = keys.map(({ operator }) => publicKeyOf(operator, "operator"));
  const nats = {
    type: "operator",
    signing_keys,
    system_account: system,
    strict_signing_key_usage: true,
  };
  return signJwt(own, { sub: own.publicKey, name: "plexus", iat: laterThan(jwt) }, nats);
}

export function systemJwt({ keys, system, jwt }: Operator): string {
  const signing_keys = keys.map((pair) => publicKeyOf(pair.system));
  const nats = { type: "account", limits: NO_LIMITS.account, signing_keys };
  return signJwt(
    readSeed(keys[0]!.operator, "operator"),
    { sub: system, name: "SYS", iat: issuedAt(jwt) },
    nats,
  );
}

export function accountJwt(state: State, operator: Operator): string {
  const { keys, account, sentAt, limitBytes: disk_storage = -1 } = operator;
  const signing_keys = state.roles.flatMap(({ role, seeds }) => {
    const template = { ...userPermissions(state, role, ANY_PRINCIPAL), ...NO_LIMITS.user };
    return seeds.map((seed) => ({
      kind: "user_scope",
      key: publicKeyOf(seed),
      role: role.name,
      template,
    }));
  });
  return signJwt(
    readSeed(keys[0]!.operator, "operator"),
    { sub: account, name: state.trust.directory.mesh, iat: sentAt },
    {
      type: "account",
      limits: { ...NO_LIMITS.account, ...NO_LIMITS.storage, disk_storage, disallow_bearer: true },
      signing_keys,
      revocations: Object.fromEntries(state.revoked.map(({ key }) => [key, END_OF_TIME_S])),
    },
  );
}

/** The permissions of each role in a JWT of {@link accountJwt}. */
export function templatesIn(jwt: string): Map<string, unknown> {
  const { nats } = JSON.parse(Buffer.from(jwt.split(".")[1]!, "base64url").toString()) as {
    nats: { signing_keys: { role: string; template: unknown }[] };
  };
  return new Map(nats.signing_keys.map(({ role, template }) => [role, template]));
}

/** A role's permissions, in the form that the JWT of a user or of a scoped signing key uses. */
export function userPermissions(
  { trust, domain }: State,
  role: Role,
  principal: string,
): Record<"pub" | "sub", { allow: readonly string[] }> {
  const { mesh, isolated } = trust.directory;
  const { publish, subscribe } = permissionsOf(role, {
    mesh,
    principal,
    isolated,
    ...(domain && { domain }),
  });
  return { pub: { allow: fewest(publish) }, sub: { allow: fewest(subscribe) } };
}

/** Drops the subjects that a wider subject covers, because a user's JWT must fit into the broker's `max_control_line`. */
function fewest(subjects: readonly string[]): string[] {
  // Comparing the text before the first wildcard rules out most pairs without splitting them.
  const patterns = subjects.map((wide) => ({ wide, start: wide.split(/[*>]/, 1)[0]! }));
  const isCovered = (one: string) =>
    patterns.some(
      ({ wide, start }) => wide !== one && one.startsWith(start) && includes(wide, one),
    );
  return subjects.filter((one) => !isCovered(one));
}

function includes(wide: string, narrow: string): boolean {
  if (narrow.endsWith(">") && !wide.endsWith(">")) return false; // `*` covers only one token
  return subjectMatches(wide, narrow);
}

/** Creates a user with the claims `nats`. The broker refuses a user of a scoped key that has its own permissions or limits. */
export function newUser(
  signingSeed: string,
  name: string,
  expiresAt: number | undefined,
  nats: object,
): { login: Login; text: string } {
  const [seed, signer] = [createSeed("user"), readSeed(signingSeed, "account")];
  const key = readSeed(seed).publicKey;
  const exp = expiresAt === undefined ? undefined : Math.floor(expiresAt / 1_000);
  const jwt = signJwt(signer, { sub: key, name, exp }, { type: "user", ...nats });
  return { login: { key, signer: signer.publicKey, expiresAt }, text: credentialsText(jwt, seed) };
}

/** Creates system account credentials for one connection. They are never written to a file. */
export function systemCredentials({ keys, system }: Operator): string {
  const nats = { issuer_account: system, ...NO_LIMITS.user };
  return newUser(keys[0]!.system, "plexus-auth", Date.now() + SYSTEM_USER_MS, nats).text;
}

/** The broker's configuration. It omits the mesh's account, or a server with an empty disk would readmit users revoked since. */
export function brokerConfig(operator: Operator, dir = operator.resolverDir): BrokerConfig {
  return {
    operator: operator.jwt,
    system_account: operator.system,
    // Keep the timeout short, or a lookup of an unknown account would appear to hang instead of being refused.
    resolver: { type: "full", dir, interval: "2s", timeout: "500ms" },
    resolver_preload: { [operator.system]: systemJwt(operator) },
  };
}
