import { MeshError, toMeshError } from "@plexus/core";
import { openPlainLink } from "@plexus/mesh";
import { Imported } from "../imports/imported.ts";
import type { Edge } from "../server/edge.ts";
import { PromptHost } from "./host.ts";
import type { SynadiaAgent, SynadiaOptions } from "./options.ts";
import { remoteAgent } from "./remote-agent.ts";

/** Offers capabilities by Synadia's agent protocol, and imports agents that speak it. */
export async function mountSynadia(
  edge: Edge,
  options: SynadiaOptions,
  imports: Record<string, SynadiaAgent> = {},
): Promise<void> {
  const { mesh } = edge;
  const { broker, offer, heartbeat, owner = mesh.mesh } = options;
  const link = await openPlainLink({ ...broker, name: `${mesh.name}-synadia` }, mesh.log).catch(
    (cause: unknown) => {
      const text =
        "The gateway cannot connect to synadia.broker. Check its servers and credentials.";
      throw new MeshError(toMeshError(cause).code, text, { cause });
    },
  );
  edge.onClose(() => link.close());
  for (const [name, target] of Object.entries(offer))
    new PromptHost(edge, link, options, target).register(owner, name, heartbeat);
  await link.flush();
  await Promise.all(
    Object.entries(imports).map(([name, one]) =>
      new Imported(edge, name, one, remoteAgent(link, one)).started(),
    ),
  );
}
