import { ASSISTANT_PREFIX, MeshError, assistantOf } from "@plexus/core";
import type { HostFeature, Mesh } from "@plexus/mesh";

/** Whether a host from before version 0.4.0 serves this assistant, or any assistant if none is named. Such hosts announce no `shows`. */
export function hasEarlierHost(mesh: Pick<Mesh, "agents">, assistant?: string): boolean {
  const hosts = assistant ? mesh.agents.list(ASSISTANT_PREFIX + assistant) : mesh.agents.list();
  return hosts.some(({ agent, shows }) => shows === undefined && assistantOf(agent) !== undefined);
}

/** Whether every host of an assistant announces a feature. */
export function allHostsHave(
  mesh: Pick<Mesh, "agents">,
  assistant: string,
  feature: HostFeature,
): boolean {
  return mesh.agents
    .list(ASSISTANT_PREFIX + assistant)
    .every(({ features }) => features?.includes(feature));
}

/** The error for a feature that a host of an earlier release would misread if it took the conversation over. */
export function needsUpgrade(feature: string, assistant: string): MeshError {
  const text = `${feature} needs all hosts of assistant ${assistant} to be upgraded, and one still runs an earlier release of Plexus. Finish the upgrade, and try again.`;
  return new MeshError("NO_CAPABILITY", text, { details: { feature, upgrade: true } });
}
