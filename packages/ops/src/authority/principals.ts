import { chmodSync, chownSync, readFileSync, statSync, type Stats } from "node:fs";
import { newUser, publicKeyOf } from "./claims.ts";
import type { Folder } from "./folder.ts";
import {
  hasExpired,
  invalid,
  roleIn,
  type Login,
  type PrincipalEntry,
  type State,
} from "./state.ts";

/** How long expired logins are remembered, because a broker whose clock is behind still accepts them. */
const KEEP_EXPIRED_MS = 24 * 3_600_000;
const PASSING_MS = 600_000;

/** Issues additional credentials for a principal. Saves the state before the file appears, so that every credential can be revoked. */
export function writeCredentials(folder: Folder, state: State, principal: PrincipalEntry): void {
  const { name, role, expiresAt, file } = principal;
  const replaced = replaceableAt(folder.pathOf(file));
  const { login, text } = newCredentials(state, name, role, expiresAt);
  principal.logins = [...principal.logins.filter(isRecent), login];
  principal.due = false;
  const before = (draft: string): void => {
    if (replaced) keepAccess(draft, replaced, file);
    folder.save(state);
  };
  folder.write(file, text, { before });
}

/** Gives new credentials the owner and mode of the former ones, which a process of another user may be reading. */
function keepAccess(draft: string, { uid, gid, mode }: Stats, file: string): void {
  const own = statSync(draft);
  try {
    if (own.uid !== uid || own.gid !== gid) chownSync(draft, uid, gid);
    chmodSync(draft, mode & 0o777);
  } catch {
    const text = `This user may not give ${file} back to its owner. Run: chown ${uid}:${gid} and chmod ${(mode & 0o777).toString(8)} on it.`;
    process.emitWarning(text, "PlexusWarning");
  }
}

/** Short-lived credentials that never leave this process. */
export function ephemeralCredentials(state: State, name: string, role: string): string {
  return newCredentials(state, name, role, Date.now() + PASSING_MS).text;
}

function newCredentials(state: State, name: string, role: string, expiresAt: number | undefined) {
  const { operator, trust } = state;
  const signer = roleIn(state, role).seeds.at(-1)!;
  const { login, text } = newUser(signer, name, expiresAt, { issuer_account: operator?.account });
  const identity = trust.issue(name, role, expiresAt);
  return { login, text: operator ? `${text}\n${identity}` : identity };
}

/** The principals that are not revoked and whose newest credentials have not expired. */
export function renewable(principals: readonly PrincipalEntry[]): PrincipalEntry[] {
  return principals.filter((one) => one.logins.length > 0 && !hasExpired(one));
}

export function revoke(state: State, principal: PrincipalEntry): void {
  refuse(state, principal.logins.splice(0));
  state.trust.revoke(principal.name);
  state.epochDue = true;
}

/** Revokes all but a principal's newest keys. Also rotates the encryption keys, because the old keys could decrypt current data. */
export function retire(state: State, principal: PrincipalEntry): void {
  const old = principal.logins.splice(0, principal.logins.length - 1);
  refuse(state, old);
  if (hasExpired(principal)) state.trust.revoke(principal.name);
  else state.trust.retireKeys(principal.name);
  state.epochDue ||= old.length > 0;
}

/** Adds logins to the revocation list, and drops the entries that the broker would refuse anyway. */
function refuse(state: State, logins: readonly Login[]): void {
  const signers = new Set(
    state.roles.flatMap(({ seeds }) => seeds.map((seed) => publicKeyOf(seed))),
  );
  state.revoked = [...state.revoked, ...logins].filter(
    (one) => signers.has(one.signer) && isRecent(one),
  );
}

function isRecent({ expiresAt = Infinity }: Login): boolean {
  return expiresAt + KEEP_EXPIRED_MS > Date.now();
}

/** The credentials file at a path, if there is one. Throws `INVALID_INPUT` if something else is there. */
function replaceableAt(path: string): Stats | undefined {
  const found = statSync(path, { throwIfNoEntry: false });
  // The mode of an empty file, such as one of `touch`, was not chosen for a secret.
  if (found === undefined || (found.isFile() && found.size === 0)) return undefined;
  if (found.isFile() && readFileSync(path, "utf8").includes("-BEGIN PLEXUS IDENTITY-"))
    return found;
  throw invalid(
    `${path} exists and holds no credentials of Plexus. Remove it, or name another file.`,
  );
}
