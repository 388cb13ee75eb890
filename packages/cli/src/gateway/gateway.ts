import { MeshError } from "@plexus/core";
import { frontOf } from "@plexus/mesh";
import type { Command } from "commander";
import {
  joinAsService,
  meshCommand,
  nameArgument,
  portArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { fired, interruptible } from "../terminal/interrupt.ts";
import { note, print, printJson } from "../terminal/output.ts";
import { keyCommand } from "./key.ts";
import { declaredGateway } from "./options.ts";
import { boundYoungHeap } from "../terminal/young-heap.ts";

interface ServeOptions extends MeshOptions {
  readonly host?: string;
  readonly port?: number;
  readonly url?: string;
  readonly models?: true;
}

/** `plexus gateway`, `plexus gateway key`, `plexus gateway login` */
export function gatewayCommand(): Command {
  return meshCommand("gateway", "offer the agents by HTTP, MCP and A2A, until Ctrl-C")
    .argument(
      "[mesh-file]",
      "its gateway: { … } has the options (default: mesh.ts of this project, if there is one)",
    )
    .option(
      "--host <address>",
      "where to listen; any but loopback needs callers (default: 127.0.0.1)",
    )
    .option("--port <n>", "0: any (default: 4280)", portArgument)
    .option("--url <origin>", "where callers reach it, such as https://agents.example.com")
    .option("--models", "serve the model of PLEXUS_LLM_… at /v1, if the mesh file names none")
    .enablePositionalOptions()
    .addCommand(keyCommand())
    .addCommand(loginCommand())
    .action(serve);
}

function loginCommand(): Command {
  return meshCommand("login", "print the link that logs the gateways in to an MCP server")
    .argument("<import>", "the name of the import", nameArgument)
    .inspectAction(async (mesh, name: string, { json }: MeshOptions) => {
      const link = await (await import("@plexus/gateway")).loginLink(mesh, name);
      if (!link) throw new MeshError("INVALID_INPUT", `No gateway waits for a login to ${name}.`);
      return json ? printJson({ link }) : print(link);
    });
}

async function serve(file: string | undefined, flags: ServeOptions): Promise<void> {
  const { host, port, url, json } = flags;
  const { options, mesh: declared } = await declaredGateway(file, {
    ...(host && { host }),
    ...(port !== undefined && { port }),
    ...(url && { url }),
  });
  if (flags.models) options.models ??= {};
  const name = flags.mesh ?? declared;
  const { startGateway } = await import("@plexus/gateway");
  await using mesh = await joinAsService("gateway", { ...flags, ...(name && { mesh: name }) });
  await interruptible(async (signal) => {
    await using gateway = await startGateway(mesh, options);
    boundYoungHeap();
    const metrics = await frontOf(mesh).serveMetrics();
    const who = options.callers ? "known callers" : "every program on this machine";
    if (json) printJson({ mesh: mesh.mesh, url: gateway.url, address: gateway.address, metrics });
    else print(`Gateway of mesh ${mesh.mesh} at ${gateway.address} for ${who}. Ctrl-C ends it.`);
    if (options.console && !json) print(`Console: ${gateway.url}/console/`);
    if (options.senders && !json) {
      for (const sender of Object.keys(options.senders))
        print(`Webhooks of ${sender}: ${gateway.url}/senders/${sender}`);
    }
    if (options.models && !json) {
      const groups = Object.keys(options.models.groups ?? { default: true });
      print(`Models at ${gateway.url}/v1: ${groups.join(", ")}`);
    }
    await fired(signal);
    if (!json) note("Waiting for open calls; Ctrl-C again ends at once.");
  });
}
