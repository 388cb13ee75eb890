import { frontOf } from "@plexus/mesh";
import { Command, Option } from "commander";
import {
  joinAsService,
  meshCommand,
  nameArgument,
  portArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { fired, interruptible } from "../terminal/interrupt.ts";
import { note, print, printJson } from "../terminal/output.ts";
import { declaredGateway } from "./options.ts";
import { boundYoungHeap } from "./young-heap.ts";

interface ServeOptions extends MeshOptions {
  readonly host?: string;
  readonly port?: number;
  readonly url?: string;
}

/** `plexus gateway`, `plexus gateway key` */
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
    .enablePositionalOptions()
    .addCommand(keyCommand())
    .action(serve);
}

async function serve(file: string | undefined, flags: ServeOptions): Promise<void> {
  const { host, port, url, json } = flags;
  const { options, mesh: declared } = await declaredGateway(file, {
    ...(host && { host }),
    ...(port !== undefined && { port }),
    ...(url && { url }),
  });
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
    await fired(signal);
    if (!json) note("Waiting for open calls; Ctrl-C again ends at once.");
  });
}

function keyCommand(): Command {
  return new Command("key")
    .description("make an API key, and print the entry that admits it")
    .argument("<name>", "who it is for", nameArgument)
    .option("--agents <list>", 'what it may call, comma separated: "desk", "desk.quote" or "*"')
    .addOption(
      new Option(
        "--console <right>",
        "admit it to the console, which shows the whole mesh",
      ).choices(["read", "write"]),
    )
    .option("--json", "machine-readable output")
    .action(
      async (
        name: string,
        options: { agents?: string; console?: "read" | "write"; json?: true },
      ) => {
        if ((options.agents ?? options.console) === undefined)
          throw new UsageError(
            "Say what the key is for: --agents <list>, --console <right>, or both.",
          );
        const { checkGatewayOptions, createApiKey } = await import("@plexus/gateway");
        const { key, hash } = createApiKey();
        const entry = {
          name,
          hash,
          agents: options.agents?.split(",").map((one) => one.trim()) ?? [],
          ...(options.console && { console: options.console }),
        };
        try {
          checkGatewayOptions({ secret: undefined, callers: { keys: [entry] } });
        } catch {
          throw new UsageError(
            '--agents takes names such as "desk", "desk.quote" or "*", with commas between them.',
          );
        }
        if (options.json) return printJson({ key, entry });
        print(`Give this key to ${name}. It is stored nowhere:\n\n  ${key}\n`);
        print(
          "Add this to gateway: { callers: { keys: [ … ] } } in the mesh file. It is no secret:\n",
        );
        const right = options.console ? `, console: "${options.console}"` : "";
        print(
          `  { name: "${name}", agents: ${JSON.stringify(entry.agents)}${right}, hash: "${hash}" },`,
        );
      },
    );
}
