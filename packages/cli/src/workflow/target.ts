import type { Mesh } from "@plexus/mesh";
import { PLEXUS } from "../terminal/command-name.ts";
import { graphContract, remoteGraph, type CompiledGraph, type RemoteGraph } from "@plexus/workflow";
import type { Command } from "commander";
import { nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { shellWord } from "../terminal/output.ts";
import { isGraphFile, loadGraph } from "./file.ts";
import { wholeId } from "../arguments/short-id.ts";

/** A graph as the command line names it: by its name alone, or with what its file exports. */
export type GraphArgument = string | CompiledGraph;

/** The graph of an argument that is a name, or a file. */
export async function graphArgument(argument: string): Promise<GraphArgument> {
  return isGraphFile(argument) ? loadGraph(argument) : nameArgument(argument);
}

export function graphName(graph: GraphArgument): string {
  return typeof graph === "string" ? graph : graph.plan.name;
}

/** A graph to read from. */
export function openGraph(mesh: Mesh, graph: GraphArgument): RemoteGraph {
  return typeof graph === "string" ? remoteGraph(mesh, graph) : remoteGraph(mesh, graph);
}

/** The thread that is meant: by its name, or by a part of an id that Plexus has made. */
export function wholeThread(mesh: Mesh, graph: GraphArgument, typed: string): Promise<string> {
  return wholeId(typed, async (matches) => {
    const found: string[] = [];
    for await (const { thread } of mesh.threads(graphContract(graphName(graph))).summaries()) {
      if (matches(thread)) found.push(thread);
    }
    return found;
  });
}

/** A command about a thread that one may give next, as one would type it. */
export type NextCommand = (verb: string, ...options: readonly string[]) => string;

/** Commands about a thread of a graph, in the mesh that this command line has named. */
export function nextCommands(command: Command, graph: string, thread: string): NextCommand {
  const options = command.opts<MeshOptions>();
  const place = (["server", "mesh"] as const).flatMap((name) => {
    if (command.getOptionValueSource(name) !== "cli") return [];
    const secret = options[name]!.includes("@"); // credentials
    return [`--${name}`, secret ? "<urls>" : shellWord(options[name]!)];
  });
  return (verb, ...rest) =>
    [PLEXUS, "workflow", verb, shellWord(graph), shellWord(thread), ...rest, ...place].join(" ");
}
