import type { Command } from "commander";
import { meshCommand, inspectMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { oneLine, print, printJson } from "../terminal/output.ts";
import { openExecuted } from "./executed.ts";
import { aboutGraph } from "./known.ts";
import { graphArgument, wholeThread } from "./target.ts";

/** `plexus workflow apply-timeouts` */
export function workflowApplyTimeoutsCommand(): Command {
  return meshCommand("apply-timeouts", "give a waiting run the timeouts that a deploy has added")
    .argument("<graph>", "its name, or its file")
    .argument("<thread>", "which one")
    .action(async (argument: string, typed: string, options: MeshOptions) => {
      const target = await graphArgument(argument);
      await inspectMesh(options, async (mesh) => {
        const thread = await wholeThread(mesh, target, typed);
        await using executed = await openExecuted(mesh, target);
        const { graph } = executed;
        const applied = await aboutGraph(mesh, graph.name, () => graph.applyTimeouts(thread));
        if (options.json) printJson({ thread, applied });
        else print(`Timeouts applied on thread ${oneLine(thread)}: ${applied}.`);
      });
    });
}
