import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { defined } from "@plexus/core";
import { serviceContracts } from "@plexus/gateway";
import { shutdownSignal } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { assertReplaceable, generateMesh, sendersWarning } from "../services/generated-mesh.ts";
import { hostService, openService } from "../services/stock-host.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, print } from "../terminal/output.ts";
import { findMeshFile, readMeshFile } from "./mesh-file.ts";

interface RunOptions extends MeshOptions {
  readonly meshFile?: string;
  readonly describe?: string;
}

const MODULE = /\.m?[jt]s$/;

/** `plexus run` */
export function runCommand(): Command {
  return meshCommand("run", "run an agent's service with its host, until Ctrl-C")
    .argument("<agent>", "an agent of the mesh file with a command and no module", nameArgument)
    .argument("[command...]", "after --, the service's command for a generated mesh file")
    .option("--mesh-file <path>", "names the command (default: mesh.ts of this project)")
    .option("--describe <file>", "only write the service's contracts to a JSON file, or a mesh.ts")
    .action(run);
}

async function run(name: string, command: string[], options: RunOptions): Promise<void> {
  if (command.length > 0 || MODULE.test(options.describe ?? ""))
    return writeMeshFile(name, command, options);
  const { meshFile = findMeshFile(), describe } = options;
  if (meshFile === undefined) throw new UsageError("There is no mesh file here. Name one.");
  const project = await readMeshFile(meshFile, new Map());
  const entry = project.agents[name];
  if (entry === undefined || entry.module !== undefined)
    throw new UsageError(`${meshFile} has no agent ${name} with a command and without a module.`);
  const { server, mesh = project.mesh, jsDomain } = options;
  const where = defined({ PLEXUS_SERVERS: server, PLEXUS_MESH: mesh, PLEXUS_DOMAIN: jsDomain });
  Object.assign(process.env, { ...entry.env, ...process.env, ...where });

  await using stack = new AsyncDisposableStack();
  const service = stack.use(await openService(entry, meshFile));
  if (describe !== undefined) {
    serviceContracts(service.description); // throws before a usable file is overwritten
    return writeFileSync(describe, `${JSON.stringify(service.description, null, 2)}\n`);
  }
  const listed = Object.keys((project.gateway && project.gateway.senders) || {});
  const warning = sendersWarning(meshFile, entry.command ?? [], service.description, listed);
  if (warning !== undefined) note(`plexus: ${warning}`);
  stack.use(await hostService(service, entry.host));
  print(`hosting ${name}`);
  await shutdownSignal();
}

async function writeMeshFile(name: string, command: string[], options: RunOptions): Promise<void> {
  const { describe: file = "", meshFile } = options;
  if (!command[0] || !MODULE.test(file) || meshFile !== undefined) {
    const line = `plexus run ${name} --describe mesh.ts -- python3 ${name}.py`;
    throw new UsageError(`To generate a mesh file, give only its name and the command: ${line}`);
  }
  assertReplaceable(file, name);
  await using service = await openService({ command }, resolve(file));
  writeFileSync(file, generateMesh(file, name, command, service.description));
}
