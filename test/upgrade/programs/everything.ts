import type { Mesh } from "@plexus/mesh";
import { hostGraph } from "@plexus/workflow";
import { hostAccount, hostDesk } from "./agents.ts";
import { review } from "./review.ts";

/** Hosts an agent, an entity, a workflow and workspaces. */
export async function hostEverything(mesh: Mesh, by: string): Promise<void> {
  await hostDesk(mesh, by);
  await hostAccount(mesh);
  await hostGraph(mesh, review);
  await mesh.hostWorkspaces();
}
