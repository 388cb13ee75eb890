import type { GraphDescription } from "@plexus/workflow";
import type { Command } from "commander";
import { UsageError } from "../terminal/exit-codes.ts";
import { meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { print, printJson } from "../terminal/output.ts";
import { openHosted } from "./executed.ts";
import { aboutGraph } from "./known.ts";
import { graphArgument } from "./target.ts";

interface GraphOptions extends MeshOptions {
  readonly mermaid?: true;
}

/** `plexus workflow graph` */
export function workflowGraphCommand(): Command {
  return meshCommand("graph", "draw a graph: one that a process hosts, or one that a file exports")
    .argument("<graph>", "its name, or its file: that needs no broker")
    .option("--mermaid", "as a Mermaid flowchart")
    .addHelpText(
      "after",
      "\n? is a conditional edge, ! a hand-off, & a join, ↑ a node that is drawn above. With --json: {name, version, hash, mermaid, drawing}.",
    )
    .action(async (argument: string, options: GraphOptions) => {
      if (options.mermaid && options.json) {
        throw new UsageError("--json has the Mermaid text, too: leave out --mermaid.");
      }
      const { name, version, hash, mermaid, drawing } = await describe(argument, options);
      if (options.json) printJson({ name, version, hash, mermaid, drawing });
      else print(options.mermaid ? mermaid : drawing);
    });
}

async function describe(argument: string, options: MeshOptions): Promise<GraphDescription> {
  const graph = await graphArgument(argument);
  if (typeof graph === "string") {
    return withMesh(options, async (mesh) => {
      const hosted = await openHosted(mesh, graph);
      return aboutGraph(mesh, graph, () => hosted.describe());
    });
  }
  const { name, version, hash } = graph.plan;
  return { name, version, hash, mermaid: graph.mermaid(), drawing: graph.draw() };
}
