import type { Command } from "commander";
import { meshCommand, portArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { fired } from "../terminal/interrupt.ts";
import { print, printJson } from "../terminal/output.ts";
import { localConsole } from "./local.ts";

/** `plexus console` */
export function consoleCommand(): Command {
  return meshCommand("console", "show the mesh in a browser on this machine, until Ctrl-C")
    .option("--write", "allow changes: answers, retries, cancellations")
    .option("--port <n>", "0: any (default: 4290 if it is free)", portArgument)
    .meshAction(
      async (mesh, options: MeshOptions & { write?: true; port?: number }, signal: AbortSignal) => {
        const { write, port, json } = options;
        await using served = await localConsole(mesh, {
          port,
          right: write ? "write" : "read",
          keyed: true,
          server: options.server,
        });
        if (json) printJson({ mesh: mesh.mesh, url: served.url });
        else
          print(
            `Console: ${served.url}\n${write ? "" : "It only reads; --write allows changes. "}Ctrl-C ends it.`,
          );
        await fired(signal);
      },
    );
}
