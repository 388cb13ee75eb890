import { defined } from "@plexus/core";
import type { Command } from "commander";
import { meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, print, printJson } from "../terminal/output.ts";
import { openExecuted } from "./executed.ts";
import { aboutGraph } from "./known.ts";
import { checkpointArgument } from "./show.ts";
import { graphArgument, nextCommands, wholeThread } from "./target.ts";

interface ForkOptions extends MeshOptions {
  readonly checkpoint?: number;
  readonly to?: string;
}

/** `plexus workflow fork` */
export function workflowForkCommand(): Command {
  return meshCommand("fork", "begin a new thread with the state of another one, and print its name")
    .argument("<graph>", "its name, or its file")
    .argument("<thread>", "the thread to copy, which is not changed")
    .option(
      "--checkpoint <n>",
      "copy the state at this checkpoint (default: the newest)",
      checkpointArgument,
    )
    .option("--to <thread>", "name of the new one")
    .action(async (argument: string, typed: string, options: ForkOptions, command: Command) => {
      const target = await graphArgument(argument);
      await withMesh(options, async (mesh) => {
        const thread = await wholeThread(mesh, target, typed);
        const { checkpoint, to, json } = options;
        await using executed = await openExecuted(mesh, target);
        const fork = await aboutGraph(mesh, executed.graph.name, () =>
          executed.graph.fork(thread, defined({ checkpoint, to })),
        );
        if (json) printJson({ thread: fork });
        else {
          print(fork);
          note(`Go on with it from there: \`${nextCommands(command, argument, fork)("resume")}\`.`);
        }
      });
    });
}
