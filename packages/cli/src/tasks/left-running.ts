import { toMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { note } from "../terminal/output.ts";

/** Names the children that canceled tasks have left, and returns their ids. Never rejects. */
export async function noteChildrenLeft(mesh: Mesh, canceled: readonly string[]) {
  const children = await mesh.tasks.childrenLeft(canceled).catch((error: unknown) => {
    note(`It is unknown whether children go on: ${toMeshError(error).message}`);
    return [];
  });
  if (children.length > 0)
    note(
      "These children go on, because their parent has not waited for them, or others need them:",
    );
  for (const { id, name } of children) note(`  plexus task cancel ${id}  # ${name}`);
  return children.length > 0 ? { running: children.map(({ id }) => id) } : {};
}
