import {
  ASSISTANT_PREFIX,
  isMeshError,
  lackOfRight,
  lineOf,
  settledWithin,
  teamGrants,
  teamLinksOf,
  type Grant,
} from "@plexus/core";
import { PartnerRights, type Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { ADD_ROLES, keysGap, partnerName, protectionGap } from "./safeguards.ts";

/** Time in ms that `serve` waits for the check of rights. Later findings are still logged. */
const CHECK_MS = 3_000;

/** True if the broker or the receiver has refused a command because of the sender's role. A repetition would be refused too. */
export function lacksRight(error: unknown): boolean {
  return isMeshError(error, "UNAUTHORIZED") || isMeshError(error, "UNTRUSTED");
}

/** Logs a warning for each right or protection that an assistant's team lacks. Never rejects: a missing right fails only its calls. */
export async function checkTeamRights(mesh: Mesh, assistant: Assistant): Promise<void> {
  const check = async (): Promise<void> => {
    for await (const problem of problemsOf(mesh, assistant))
      mesh.log.warn({ assistant: assistant.name }, problem);
  };
  await settledWithin(check(), CHECK_MS);
}

/** Rejects with `UNAUTHORIZED` if this process may not write to the conversations of `home`, and so cannot speak in them. */
export async function assertSpeakerRight(mesh: Mesh, home: string): Promise<void> {
  const rights = new PartnerRights(mesh);
  const runs: Grant = { right: "runs", kind: "assistant", name: ASSISTANT_PREFIX + home };
  if ((await rights.missing([{ ...runs, only: ["relay"] }])).length === 0) return;
  const problem = `Role ${rights.role} may not speak in the conversations of assistant ${home}.`;
  throw lackOfRight(problem, { role: rights.role!, add: [lineOf(runs)] });
}

/** Throws `UNAUTHORIZED` if no host of `home` may give a turn to `speaker`. */
export function assertOwnerRight(mesh: Mesh, home: string, speaker: string): void {
  const [owner, name] = [ASSISTANT_PREFIX + home, ASSISTANT_PREFIX + speaker];
  const roles = new PartnerRights(mesh).hostRoles(owner, name);
  if (roles.length === 0 || roles.some(({ maySend }) => maySend)) return;
  const { role } = roles[0]!;
  const problem = `Role ${role} may not hand the conversations of assistant ${home} to ${speaker}.`;
  throw lackOfRight(problem, { role, add: [lineOf({ right: "runs", kind: "assistant", name })] });
}

/** False if the roles show that no host of `colleague` may report to `home`. */
export function mayReport(mesh: Mesh, colleague: string, home: string): boolean {
  const rights = new PartnerRights(mesh);
  const roles = rights.hostRoles(ASSISTANT_PREFIX + colleague, ASSISTANT_PREFIX + home);
  return roles.length === 0 || roles.some(({ maySend }) => maySend);
}

async function* problemsOf(mesh: Mesh, assistant: Assistant): AsyncGenerator<string> {
  const rights = new PartnerRights(mesh);
  const links = teamLinksOf([assistant]);
  if (rights.role === undefined || links.length === 0) return;
  const own = ASSISTANT_PREFIX + assistant.name;
  const needed = teamGrants(own, links);
  const missing = await rights.missing(needed);
  for (const grant of missing) yield lack(rights.role, own, grant);
  // An assistant's definition does not name its callers, so check here that the assistants which this one calls have the right to reply.
  const others = links.filter(({ to }) => to.kind === "assistant" && to.name !== own);
  for (const host of new Set(others.map(({ to }) => to.name))) {
    for (const grant of teamGrants(host, links).filter(sendsToPartner)) {
      for (const { role, maySend } of rights.hostRoles(host, grant.name))
        if (!maySend) yield lack(role, host, grant);
    }
  }
  const hosted = needed.filter(({ kind }) => kind !== "state");
  for (const name of new Set(hosted.map((grant) => grant.name))) {
    const gap = protectionGap(mesh, assistant.name, name);
    if (gap) yield gap;
  }
  if (!assistant.forgettable) return;
  const storing = links.filter(
    ({ from, how }) => from === own && ["asks", "submits"].includes(how),
  );
  for (const name of new Set(storing.map(({ to }) => to.name))) {
    const isReported = missing.some((grant) => grant.name === name);
    if (!isReported && !(await rights.mayUseKeys(name))) yield keysGap(name);
  }
}

/** The key directory tells only who may send to an agent. A memory's own host checks that right. */
function sendsToPartner({ right, kind }: Grant): boolean {
  return right !== "reads" && kind !== "state";
}

function lack(role: string, host: string, grant: Grant): string {
  // `only()` takes no assistant, so a role that is written by hand needs the whole right.
  const { only, ...whole } = grant;
  const line = lineOf(grant.kind === "assistant" ? whole : grant);
  const verb = grant.kind === "assistant" && only?.[0] === "report" ? "report to" : "use";
  const partner = grant.kind === "state" ? "its memory" : partnerName(grant.name);
  return `Role ${role} lacks a right, so ${partnerName(host)} cannot ${verb} ${partner}. Add to the role: ${line}. Or let Plexus derive the right: ${ADD_ROLES}`;
}
