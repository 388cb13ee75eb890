import { isDeepStrictEqual } from "node:util";
import { MeshError, defined, sleep } from "@plexus/core";
import {
  connect,
  parseServers,
  provision,
  publishKeyrings,
  type ConnectOptions,
  type Mesh,
} from "@plexus/mesh";
import { SystemAccount, issuedAt } from "@plexus/mesh/accounts";
import { accountLimit } from "./account-limit.ts";
import type { Authority, AuthorityPolicy } from "./authority.ts";
import {
  accountJwt,
  laterThan,
  publicKeyOf,
  systemCredentials,
  systemJwt,
  templatesIn,
} from "./claims.ts";
import { renewable, writeCredentials } from "./principals.ts";
import { holdersOf, type Key } from "./rotation.ts";
import { OWN_PRINCIPAL, type Operator, type State } from "./state.ts";

export interface StewardOptions extends Pick<ConnectOptions, "log" | "tls"> {
  readonly servers: string;
  /** The timeout for each reply of the broker. Default 5 s. */
  readonly timeoutMs?: number;
  /** The time from pushing new encryption keys until senders start to use them. Default 10 s. */
  readonly overlapMs?: number;
}

/** The result of pushing an authority's changes to the broker. */
export interface Pushed {
  /** The names of the servers that have confirmed the account. */
  readonly servers: readonly string[];
  /** The paths of the credentials that were reissued. */
  readonly files: readonly string[];
}

const TIMEOUT_MS = 5_000;
const AUDIT_MS = 30_000;
const LOOK_MS = 200;
/** The time for processes to learn of a new root key, before they see certificates that it has signed. */
const SPREAD_MS = 500;

/** Applies an authority's changes to a broker. While it is open, it also recreates streams that the broker loses. */
export class Steward implements AsyncDisposable {
  readonly #authority: Authority;
  readonly #options: StewardOptions;
  #joined: { mesh: Mesh; isolated: unknown } | undefined;

  constructor(authority: Authority, options: StewardOptions) {
    this.#authority = authority;
    this.#options = options;
  }

  /**
   * Sends the account and the key directory, creates the roles' streams, and records the changes in the audit trail. Idempotent.
   * @param force overwrites changes that another copy of the authority has pushed
   */
  async push({ force = false } = {}): Promise<Pushed> {
    const { folder } = this.#authority;
    using _ = await folder.lock();
    const state = folder.load();
    const servers = state.operator ? await this.#sendAccounts(state, state.operator, force) : [];
    const mesh = await this.#join(state);
    if (state.epochDue) {
      state.trust.rotateEpoch(this.#options.overlapMs);
      state.epochDue = false;
      folder.save(state);
    }
    await publishKeyrings(mesh, state.trust.keyrings(), state.trust.directory);
    await provision(
      mesh,
      state.roles.map(({ role }) => role),
      { keep: true },
    );
    for (const change of state.changes.splice(0)) mesh.audit.record(change);
    await mesh.audit.flush({ signal: AbortSignal.timeout(AUDIT_MS) });
    const due = renewable(state.principals).filter((one) => one.due);
    if (due.length > 0) await sleep(SPREAD_MS);
    for (const principal of due) writeCredentials(folder, state, principal);
    folder.save({
      ...state,
      inForce: true,
      servers: parseServers(this.#options.servers).servers.join(","),
    });
    return { servers, files: due.map(({ file }) => folder.pathOf(file)) };
  }

  /**
   * Sends only the account, so that a new broker admits the mesh's users but has no streams yet, as a restore requires. Resolves to the
   * names of the servers that have confirmed it, or to an empty list if the broker's users are managed elsewhere.
   */
  async pushAccount({ force = false } = {}): Promise<string[]> {
    const { folder } = this.#authority;
    using _ = await folder.lock();
    const state = folder.load();
    return state.operator ? await this.#sendAccounts(state, state.operator, force) : [];
  }

  /** @internal The valid principals whose rights at the broker the next push would change. */
  async outdatedPrincipals(): Promise<string[]> {
    const state = this.#authority.folder.load();
    if (!state.operator) return [];
    await using system = await this.#system(state.operator);
    const stored = templatesIn(await system.stored(state.operator.account));
    const wanted = templatesIn(accountJwt(state, state.operator));
    return renewable(state.principals)
      .filter(({ role }) => !isDeepStrictEqual(stored.get(role), wanted.get(role)))
      .map(({ name }) => name);
  }

  /** Moves stored data to the streams that this policy needs, without changing any permission. Throws like `mesh.isolate`. */
  async prepare(policy: AuthorityPolicy): Promise<void> {
    const state = this.#authority.folder.load();
    state.trust.configure(policy);
    await provision(
      await this.#join(state),
      state.roles.map(({ role }) => role),
    );
  }

  /** Waits until no connection or server uses the old keys. After `patienceMs`, throws `CONFLICT`, naming the remaining users. */
  async untilUnused(key: Key, patienceMs: number, signal?: AbortSignal): Promise<void> {
    const state = this.#authority.folder.load();
    if (!state.operator) return;
    await using system = await this.#system(state.operator);
    const deadline = performance.now() + patienceMs;
    for (;;) {
      const obstacle = await (key.kind === "operator"
        ? serversBehind(system, state.operator)
        : usersBehind(system, state, key));
      if (obstacle === undefined) return;
      if (performance.now() >= deadline) throw new MeshError("CONFLICT", obstacle);
      await sleep(LOOK_MS, signal);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#joined?.mesh.close();
    this.#joined = undefined;
  }

  async #sendAccounts(state: State, operator: Operator, force: boolean): Promise<string[]> {
    await using system = await this.#system(operator);
    const stored = await system.stored(operator.account);
    if (issuedAt(stored) > operator.sentAt && !force) {
      const text =
        "Another copy of this authority has changed the broker since. Use that copy; `plexus auth push --force` undoes its changes, revocations included.";
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    await system.update(systemJwt(operator));
    operator.limitBytes = await accountLimit(system, operator.maxFile);
    if (stored !== accountJwt(state, operator)) {
      operator.sentAt = Math.max(laterThan(stored), operator.sentAt + 1);
      this.#authority.folder.save(state);
    }
    const servers = await system.update(accountJwt(state, operator));
    // Make the servers load the account now. They load it on first use, and report that it has no JetStream in the meantime.
    await system.users(operator.account);
    return servers;
  }

  #system(operator: Operator): Promise<SystemAccount> {
    const { servers, tls, timeoutMs = TIMEOUT_MS } = this.#options;
    return SystemAccount.open({
      servers: parseServers(servers).servers,
      name: "plexus-auth",
      creds: systemCredentials(operator),
      timeoutMs,
      ...(tls && { tls }),
    });
  }

  async #join({ trust, operator, domain = "" }: State): Promise<Mesh> {
    const { isolated, mesh: name } = trust.directory;
    if (this.#joined?.mesh.connected && isDeepStrictEqual(this.#joined.isolated, isolated))
      return this.#joined.mesh;
    await this[Symbol.asyncDispose]();
    const { servers, tls, log, timeoutMs } = this.#options;
    const identity = this.#authority.fileOf(OWN_PRINCIPAL);
    const mesh = await connect({
      servers,
      mesh: name,
      name: OWN_PRINCIPAL,
      domain,
      identity,
      http: false,
      isolated,
      ...(operator && { creds: identity }),
      ...defined({ tls, log }),
      ...(timeoutMs && { timeout: timeoutMs }),
    });
    this.#joined = { mesh, isolated };
    return mesh;
  }
}

async function serversBehind(
  system: SystemAccount,
  { keys }: Operator,
): Promise<string | undefined> {
  const newest = publicKeyOf(keys.at(-1)!.operator, "operator");
  const behind = [...(await system.operatorKeys())].filter(([, known]) => !known.includes(newest));
  if (behind.length === 0) return undefined;
  return `These servers do not know the new key: ${behind.map(([name]) => name).join(", ")}. Restart them with the new broker.conf.`;
}

async function usersBehind(
  system: SystemAccount,
  state: State,
  key: Key,
): Promise<string | undefined> {
  const connected = await system.users(state.operator!.account);
  const behind = holdersOf(state, key).filter(({ logins }) =>
    logins.slice(0, -1).some((login) => connected.has(login.key)),
  );
  if (behind.length === 0) return undefined;
  return `Still connected with old credentials: ${behind.map(({ name }) => name).join(", ")}. Give them their new files, or cut them off with --force.`;
}
