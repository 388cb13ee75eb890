import { MeshError } from "@plexus/core";
import { remoteGraph } from "@plexus/workflow";
import type { Command } from "commander";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { oneLine, print, printJson } from "../terminal/output.ts";

/** `plexus workflow delete` */
export function workflowDeleteCommand(): Command {
  return meshCommand("delete", "delete a thread whose run has ended, for good")
    .argument("<graph>", "its name", nameArgument)
    .argument("<thread>", "its whole name")
    .addHelpText(
      "after",
      "\n`plexus prune` deletes threads by their age. Exit code 3 if there is no such thread.",
    )
    .inspectAction(async (mesh, graph: string, thread: string, options: MeshOptions) => {
      if (!(await remoteGraph(mesh, graph).delete(thread))) {
        throw new MeshError("NO_RUN", `Graph ${graph} has no thread ${thread}.`);
      }
      if (options.json) printJson({ thread, deleted: true });
      else print(`Thread ${oneLine(thread)} is deleted.`);
    });
}
