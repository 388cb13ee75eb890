import type { Command } from "commander";
import {
  meshCommand,
  nameArgument,
  withMesh,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note } from "../terminal/output.ts";
import { declaredGateway } from "./options.ts";

/** `plexus mcp` */
export function mcpCommand(): Command {
  return meshCommand("mcp", "offer the agents to an MCP client on standard input and output")
    .argument(
      "[mesh-file]",
      "its gateway: { … } has the options (default: mesh.ts of this project, if there is one)",
    )
    .option("--view <name>", "only the agents of this view", nameArgument)
    .action(serve);
}

async function serve(
  file: string | undefined,
  flags: MeshOptions & { readonly view?: string },
): Promise<void> {
  const { view } = flags;
  // Standard output is reserved for the protocol, so send anything that the mesh file logs to stderr.
  globalThis.console = new console.Console(process.stderr);
  const { options } = await declaredGateway(file);
  const views = Object.keys(options.views ?? {});
  if (view !== undefined && !views.includes(view))
    throw new UsageError(
      `There is no view ${view}. gateway.views of the mesh file has ${views.join(", ") || "none"}.`,
    );
  const { serveMcp } = await import("@plexus/gateway");
  await withMesh(flags, (mesh, signal) => {
    if (process.stdin.isTTY)
      note("Waiting for an MCP client, which usually starts this command itself. Ctrl-C ends it.");
    return serveMcp(mesh, options, { view, signal });
  });
}
