import { MeshError } from "@plexus/core";
import type { Command } from "commander";
import { meshCommand, inspectMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { print, printJson } from "../terminal/output.ts";
import { wholeTaskId } from "../arguments/short-id.ts";

/** `plexus task cancel` */
export function taskCancelCommand(): Command {
  return meshCommand("cancel", "end a task for good, running or not")
    .argument("<task>", "its id, whole or as lists show it")
    .addHelpText("after", "\nExits 1 (CONFLICT) when it has ended before.")
    .action((typed: string, options: MeshOptions) =>
      inspectMesh(options, async (mesh) => {
        const id = await wholeTaskId(mesh, typed);
        const task = mesh.tasks.get(id);
        if (!(await task.cancel())) {
          const { state } = await task.status();
          throw new MeshError("CONFLICT", `Task ${id} has ended before: ${state}.`, {
            retryable: false,
          });
        }
        if (options.json) printJson({ canceled: id });
        else print(`canceled ${id}`);
      }),
    );
}
