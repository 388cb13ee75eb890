import { continueLoop } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { print, printJson } from "../terminal/output.ts";

/** `plexus task continue` */
export function taskContinueCommand(): Command {
  return meshCommand("continue", "let a paused loop come back as often again")
    .argument("<loop>", "its id, as plexus doctor shows it")
    .action((loop: string, options: MeshOptions) =>
      withMesh(options, async (mesh) => {
        const limit = await continueLoop(mesh, loop);
        if (options.json) printJson({ continued: loop, limit });
        else print(`${loop} goes on shortly, and pauses again after ${limit} returns`);
      }),
    );
}
