import { capabilitiesOf, lackOfRight, sharedForm } from "@plexus/core";
import type { Runtime } from "../../../runtime/runtime.ts";
import type { ListOptions } from "../list-options.ts";
import { readResult } from "../message.ts";
import type { TaskServices } from "../services.ts";

/** The agent and the capability that a task is for. */
interface TaskKind {
  readonly agent: string;
  readonly capability: string;
}

/**
 * Returns, by agent, the capabilities to which `only()` limits this process's strict role. The broker grants read and purge rights for
 * whole streams, which an agent's capabilities share, so the process enforces these limits itself.
 */
export function limitsOf({ trust }: Runtime): ReadonlyMap<string, readonly string[]> {
  return capabilitiesOf(trust?.directory.roles[trust.principal.role] ?? {});
}

/** Returns a predicate for the tasks that this process's role may read and cancel. */
export function withinLimits(runtime: Runtime): (task: TaskKind) => boolean {
  const limits = limitsOf(runtime);
  return ({ agent, capability }) => limits.get(agent)?.includes(capability) ?? true;
}

/** Throws `UNAUTHORIZED` for a capability that `only()` leaves out. */
export function assertWithinLimits(runtime: Runtime, task: TaskKind): void {
  if (withinLimits(runtime)(task)) return;
  const { agent, capability } = task;
  const { role } = runtime.trust!.principal;
  const add = [`submits: [only(${agent}, "${capability}")]`];
  const text = `Role ${role} may not read or cancel the tasks of ${agent}.${capability}.`;
  throw lackOfRight(text, { role, add });
}

/** Applies {@link assertWithinLimits} to a stored task. Returns false if the task is not queued and has no result. */
export async function assertTaskWithinLimits(
  { runtime, store }: TaskServices,
  id: string,
): Promise<boolean> {
  const found = await store.find(id);
  if (found === undefined) return false;
  const [agent = "", capability = ""] =
    "result" in found
      ? readResult(found.result).name.split(".")
      : sharedForm(found.queued.subject).split(".").slice(2);
  assertWithinLimits(runtime, { agent, capability });
  return true;
}

/** Runs a listing, and tells `onPartial` which capabilities it covers. Throws `UNAUTHORIZED` if it asks for an excluded capability. */
export async function listWithinLimits<T>(
  runtime: Runtime,
  { agent, capability, onPartial }: ListOptions,
  list: (onPartial: ListOptions["onPartial"]) => Promise<T>,
): Promise<T> {
  const limits = limitsOf(runtime);
  const limited = [...limits.keys()].filter((name) => name === (agent ?? name));
  if (limited.length === 0) return list(onPartial);
  if (agent !== undefined && capability !== undefined) {
    assertWithinLimits(runtime, { agent, capability });
    return list(onPartial);
  }
  let covered: readonly string[] = limited;
  const found = await list((agents) => (covered = agents));
  onPartial?.(covered.flatMap((name) => limits.get(name)?.map((one) => `${name}.${one}`) ?? name));
  return found;
}
