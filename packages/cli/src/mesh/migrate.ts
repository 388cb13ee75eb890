import { MeshError } from "@plexus/core";
import type { Command } from "commander";
import { joinMesh, meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, print, printJson } from "../terminal/output.ts";

/** `plexus migrate` */
export function migrateCommand(): Command {
  return meshCommand("migrate", "bring the stored data to this release's version of the mesh")
    .addHelpText(
      "after",
      "\nStop the hosts of the earlier release first. A migration that was broken off can be repeated.",
    )
    .action(migrate);
}

async function migrate(options: MeshOptions): Promise<void> {
  // Joining migrates the mesh, but would create one whose name is misspelled.
  const existing = await joinMesh(options, note, () => {
    const text = `The broker keeps nothing of a mesh ${options.mesh ?? "plexus"}.`;
    throw new MeshError("INVALID_INPUT", text);
  });
  await existing.close();
  const mesh = await withMesh(options, async (joined) => joined.mesh);
  if (options.json) printJson({ mesh });
  else print(`Mesh ${mesh} is ready for this release.`);
}
