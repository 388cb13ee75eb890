// Passes a conversation's protection and its person on to the colleagues, speakers and tasks that work for it.
import { ASSISTANT_PREFIX, MeshError, assistantOf, isMeshError, type Agent } from "@plexus/core";
import { PartnerRights, type Mesh, type SubmitOptions, type TaskHandle } from "@plexus/mesh";
import type { TurnContext } from "../turn/context/context.ts";

/** The conversation for which work is passed on. */
export type Origin = Pick<TurnContext, "home" | "thread" | "about">;

/** The advice in an error for a called agent or assistant that lacks a permission or the caller's data protection. */
export const ADD_ROLES =
  "List the assistants' definitions under hosts in their roles, and run plexus auth role add <file> and plexus auth push with this release.";

const warned = new WeakMap<Mesh, Set<string>>();

/** Names an agent, or the entity of an assistant, in a message. */
export function partnerName(partner: string): string {
  const assistant = assistantOf(partner);
  return assistant === undefined ? `agent ${partner}` : `assistant ${assistant}`;
}

/** Returns why another agent or assistant (`partner`) must not store the text of `home`'s conversations, or undefined if it may. */
export function protectionGap(mesh: Mesh, home: string, partner: string): string | undefined {
  const rights = new PartnerRights(mesh);
  if (rights.protectionOf(ASSISTANT_PREFIX + home) !== "confidential") return undefined;
  if (rights.protectionOf(partner) === "confidential") return undefined;
  const name = partnerName(partner);
  return `The conversations of assistant ${home} are confidential, but ${name} would get their text in the clear. ${ADD_ROLES} If a function chooses the tools, declare ${name} with protection: "confidential".`;
}

/** The error text which says that `plexus forget` cannot erase a called agent's data, because this process lacks that agent's keys. */
export function keysGap(partner: string): string {
  const name = partnerName(partner);
  return `This process may not use the keys of ${name}, so plexus forget would not reach the text that a forgettable conversation gives it. ${ADD_ROLES} If a function chooses the tools, declare ${name} with forgettable: true.`;
}

/**
 * Throws `UNAUTHORIZED` if a partner would get the text of a confidential conversation in the clear.
 * @param partner an agent, or the entity of an assistant
 */
export function assertProtected(mesh: Mesh, { home }: Pick<Origin, "home">, partner: string): void {
  const gap = protectionGap(mesh, home, partner);
  if (gap) refuseOrWarn(mesh, gap);
}

/** Resolves with true if this process can encrypt a person's data for a partner. Rejects like {@link assertProtected} if it cannot. */
export async function checkPersonalKeys(mesh: Mesh, partner: string): Promise<boolean> {
  if (await new PartnerRights(mesh).mayUseKeys(partner)) return true;
  refuseOrWarn(mesh, keysGap(partner));
  return false;
}

/** Submits a task for a conversation, with the conversation's protection and about its person. `options.key` must belong to one input. */
export async function submitFor(
  mesh: Mesh,
  origin: Origin,
  contract: Agent,
  capability: string,
  input: unknown,
  options: SubmitOptions,
): Promise<TaskHandle> {
  assertProtected(mesh, origin, contract.name);
  if (origin.about === undefined || !(await checkPersonalKeys(mesh, contract.name)))
    return mesh.submit(contract, capability, input, options);
  // Hosts decrypt a task whatever their contract says. An earlier attempt may have stored the input's fingerprint without a key.
  const keyed: Agent = { ...contract, forgettable: true };
  const submit = (about: string) =>
    mesh.submit(keyed, capability, input, { ...options, about, anyInput: true });
  try {
    return await submit(origin.about);
  } catch (error) {
    if (!isMeshError(error, "FORGOTTEN")) throw error;
    // A forgotten user may begin a new conversation, and `forget` also destroys the keys that are named after a user's threads.
    return submit(origin.thread);
  }
}

/** Throws `UNAUTHORIZED`. A process whose role derives nothing for its teams only gets one warning. */
function refuseOrWarn(mesh: Mesh, problem: string): void {
  if (new PartnerRights(mesh).hasTeamRules) throw new MeshError("UNAUTHORIZED", problem);
  const known = warned.get(mesh) ?? new Set<string>();
  if (!known.has(problem)) mesh.log.warn({}, problem);
  warned.set(mesh, known.add(problem));
}
