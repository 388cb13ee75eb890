import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import {
  ADMIN,
  TrustAuthority,
  lineOf,
  protectionsOf,
  scopesOf,
  toMs,
  token,
  withTeamRights,
  type Duration,
  type Role,
  type TrustSettings,
} from "@plexus/core";
import { renderConfig, localUser, type BrokerConfig } from "@plexus/local";
import { createSeed } from "@plexus/mesh/accounts";
import { checkMaxFile } from "./account-limit.ts";
import { brokerConfig, newOperator } from "./claims.ts";
import { FILES, Folder } from "./folder.ts";
import { renewable, revoke, writeCredentials } from "./principals.ts";
import { addKey, dropOldKeys, nameOf, type Key } from "./rotation.ts";
import {
  OWN_PRINCIPAL,
  invalid,
  principalIn,
  roleIn,
  statusOf,
  type MaxFile,
  type State,
} from "./state.ts";

/** The trust settings that apply to the whole mesh. */
export type AuthorityPolicy = Omit<TrustSettings, "roles" | "scopes"> & {
  /** The account's `max_file`. At first `"auto"`, which each push sets below the limits of a cluster's brokers. */
  readonly maxFile?: MaxFile;
};

export interface InitOptions extends AuthorityPolicy {
  readonly mesh: string;
  readonly roles?: readonly Role[];
  readonly domain?: string | undefined;
  /** True if the broker's users are managed elsewhere, so that the authority only issues identities. */
  readonly external?: boolean | undefined;
  readonly resolverDir?: string | undefined;
}

export interface IssueOptions {
  /** How long the credentials are valid. Default: they do not expire. */
  readonly ttl?: Duration | undefined;
  /** The file to write. Default: the principal's previous credentials file, or a file in the authority's folder. */
  readonly out?: string | undefined;
}

/** The grants that a role has gained and lost, in lines such as `calls: [risk]`. */
export interface RoleChange {
  readonly role: string;
  readonly gained: readonly string[];
  readonly lost: readonly string[];
}

/**
 * Keeps the keys of a mesh in a folder, and issues, revokes and rotates credentials with them. It needs no broker. A `Steward`
 * puts its changes in force.
 */
export class Authority {
  /** @internal */
  readonly folder: Folder;

  /** Creates a new authority: generates its keys, and credentials for `admin`. */
  static async init(path: string, options: InitOptions): Promise<Authority> {
    const { mesh, roles = [], domain, external, resolverDir = "./accounts", ...policy } = options;
    const seed = createSeed("operator");
    const state: State = {
      format: 1,
      trust: TrustAuthority.create(mesh, policy),
      operator: external ? undefined : newOperator(seed, resolverDir),
      domain,
      roles: [],
      principals: [],
      revoked: [],
      epochDue: false,
      changes: [],
      inForce: false,
    };
    putMaxFile(state, policy.maxFile ?? (external ? undefined : "auto"));
    putRoles(state, [ADMIN, ...roles]);
    const folder = new Folder(path);
    folder.prepare();
    using _ = await folder.lock();
    if (folder.hasAuthority)
      throw invalid(`${folder.path} holds an authority already. New keys would lock its mesh out.`);
    if (!external) folder.write(FILES.operator, `${seed}\n`);
    writeConfig(folder, state);
    for (const name of [OWN_PRINCIPAL, ADMIN.name]) admit(folder, state, name, ADMIN.name, {});
    return new Authority(path);
  }

  constructor(path: string) {
    this.folder = new Folder(path);
    if (!this.folder.hasAuthority) {
      throw invalid(
        `There is no authority in ${this.folder.path}. \`plexus auth init\` makes one; --dir names another folder.`,
      );
    }
  }

  /** The broker configuration for `startBroker({ config })`. `dir` is where that server stores its accounts. */
  brokerConfig(dir: string): BrokerConfig {
    const { operator } = this.folder.load();
    return operator ? brokerConfig(operator, dir) : {};
  }

  /** The path of a principal's credentials. */
  fileOf(name: string): string {
    return this.folder.pathOf(principalIn(this.folder.load(), name).file);
  }

  /** Adds roles, replacing existing roles of the same names. */
  setRoles(roles: readonly Role[]): Promise<RoleChange[]> {
    return this.#change((state) => putRoles(state, roles));
  }

  removeRole(name: string): Promise<void> {
    return this.#change((state) => {
      const entry = roleIn(state, name);
      if (name === ADMIN.name) throw invalid("The role admin is built in.");
      const holders = state.principals.filter(
        (one) => one.role === name && statusOf(one) === "valid",
      );
      if (holders.length > 0)
        throw invalid(
          `Role ${name} is in use. Revoke first: ${holders.map((one) => one.name).join(", ")}.`,
        );
      state.roles = state.roles.filter((one) => one !== entry);
      state.principals = state.principals.filter(({ role }) => role !== name);
      putRoles(state, []);
      configureRoles(state);
      record(state, "role", name, { removed: true });
    });
  }

  /** @param overlapMs how long unsigned messages are still accepted where the previous policy allowed them */
  setPolicy(policy: AuthorityPolicy, overlapMs?: number): Promise<void> {
    return this.#change((state) => {
      const { isolated, mesh } = state.trust.directory;
      putMaxFile(state, policy.maxFile);
      state.trust.configure(policy, overlapMs);
      // Reissue the credentials, because each process reads the mesh's isolation layout from its credentials file.
      if (!isDeepStrictEqual(isolated, state.trust.directory.isolated))
        for (const principal of renewable(state.principals)) principal.due = true;
      record(state, "policy", mesh, { policy: JSON.stringify(policy) });
    });
  }

  /** Writes new credentials for a principal, and returns their path. The principal's earlier credentials stay valid. */
  async issue(name: string, role: string, options: IssueOptions = {}): Promise<string> {
    assertNotOwnPrincipal(name);
    using _ = await this.folder.lock();
    return admit(this.folder, this.folder.load(), name, role, options);
  }

  revoke(name: string): Promise<void> {
    return this.#change((state) => {
      assertNotOwnPrincipal(name);
      revoke(state, principalIn(state, name));
      record(state, "revoke", name);
    });
  }

  /** Adds a new key beside the old one. The credentials that depend on the key are reissued when the change is pushed to the broker. */
  rotate(key: Key): Promise<void> {
    return this.#change((state) => {
      addKey(this.folder, state, key);
      record(state, "rotate", nameOf(key));
    });
  }

  /** Invalidates the old keys, even if they are still in use. To wait for that first, see `Steward.untilUnused`. */
  retire(key: Key): Promise<void> {
    return this.#change((state) => {
      dropOldKeys(this.folder, state, key);
      record(state, "retire", nameOf(key));
    });
  }

  async #change<T>(change: (state: State) => T): Promise<T> {
    using _ = await this.folder.lock();
    const state = this.folder.load();
    const jwt = state.operator?.jwt;
    const result = change(state);
    this.folder.save(state);
    if (state.operator?.jwt !== jwt) writeConfig(this.folder, state);
    return result;
  }
}

function admit(
  folder: Folder,
  state: State,
  name: string,
  role: string,
  { ttl, out }: IssueOptions,
): string {
  token("Principal", name);
  roleIn(state, role);
  if (ttl !== undefined && toMs(ttl) < 1_000)
    throw invalid('Credentials last a second at least. Name a unit, as in "30d".');
  const known = state.principals.find((one) => one.name === name);
  if (known && known.role !== role && statusOf(known) === "valid") {
    throw invalid(`${name} has the role ${known.role}. Revoke it first, or choose another name.`);
  }
  const usual = join(FILES.credentials, `${name}.${state.operator ? "creds" : "identity"}`);
  const file = out === undefined ? (known?.file ?? usual) : folder.nameOf(out);
  const path = folder.pathOf(file);
  const others = state.principals.filter((one) => one !== known);
  // Some file systems are case-insensitive.
  const owner = renewable(others).find(
    (one) => folder.pathOf(one.file).toLowerCase() === path.toLowerCase(),
  );
  if (owner) throw invalid(`${path} is the file of ${owner.name}. Name another one.`);
  const expiresAt =
    ttl === undefined ? undefined : Math.ceil((Date.now() + toMs(ttl)) / 1_000) * 1_000;
  const principal = { name, role, file, expiresAt, logins: known?.logins ?? [], due: false };
  state.principals = [...others, principal];
  record(state, "issue", name, {
    role,
    expires: expiresAt ? new Date(expiresAt).toISOString() : "never",
  });
  writeCredentials(folder, state, principal);
  return path;
}

function putMaxFile({ operator }: State, maxFile: MaxFile | undefined): void {
  if (maxFile === undefined) return;
  if (!operator) throw invalid("The broker's accounts are managed elsewhere. Set max_file there.");
  operator.maxFile = checkMaxFile(maxFile);
}

function putRoles(state: State, roles: readonly Role[]): RoleChange[] {
  for (const role of roles) {
    if (roles.some((other) => other.name === role.name && !isDeepStrictEqual(other, role))) {
      throw invalid(`Two different roles have the name ${role.name}. Rename one of them.`);
    }
  }
  // A change of one assistant's team can change the roles that host or read its partners.
  const latest = new Map(
    [...state.roles.map(({ role }) => role), ...roles].map((role) => [role.name, role]),
  );
  const changed: RoleChange[] = [];
  for (const role of withTeamRights([...latest.values()])) {
    const known = state.roles.find((one) => one.role.name === role.name);
    if (isDeepStrictEqual(known?.role, role)) continue;
    const [before, now] = [known?.role.grants.map(lineOf) ?? [], role.grants.map(lineOf)];
    const gained = now.filter((one) => !before.includes(one));
    const lost = before.filter((one) => !now.includes(one));
    if (known) known.role = role;
    else state.roles.push({ role, seeds: [createSeed("account")] });
    state.epochDue ||= lost.length > 0;
    record(state, "role", role.name, { gained: gained.join(", "), lost: lost.join(", ") });
    changed.push({ role: role.name, gained, lost });
  }
  if (changed.length > 0) configureRoles(state);
  return changed;
}

function configureRoles(state: State): void {
  const roles = state.roles.map(({ role }) => role);
  state.trust.configure({
    roles: Object.fromEntries(roles.map((role) => [role.name, scopesOf(role)])),
    scopes: protectionsOf(roles),
  });
}

/** Queues a change for the audit trail. Every change except issuing credentials needs a push to take effect. */
function record(state: State, action: string, target: string, details = {}): void {
  const by = localUser();
  state.changes.push({
    action: `auth.${action}`,
    target,
    details: { ...details, by, at: new Date().toISOString() },
  });
  if (action !== "issue") state.inForce = false;
}

function writeConfig(folder: Folder, { operator }: State): void {
  if (!operator) return;
  const head =
    "# Written by plexus auth; holds no secret. Include it in the configuration of each nats-server.\n";
  folder.write(FILES.config, head + renderConfig(brokerConfig(operator)), { mode: 0o644 });
}

function assertNotOwnPrincipal(name: string): void {
  if (name === OWN_PRINCIPAL) {
    throw invalid(
      `The authority itself joins the mesh as ${name}. \`plexus auth rotate principal ${name}\` replaces its keys.`,
    );
  }
}
