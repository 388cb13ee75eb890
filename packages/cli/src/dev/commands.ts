import { resolve } from "node:path";
import { isFile } from "../arguments/project-imports.ts";
import { SERVICE_ENV } from "../services/command.ts";
import type { LoadedMesh } from "./mesh-file.ts";

/** One process for each entry that has a `command` beside a `module`. No entry can have its name, as in `desk.command`. */
export function commandSpecs(agents: LoadedMesh["agents"]) {
  return Object.entries(agents).flatMap(([agent, { module, command = [], env }]) => {
    const [script, ...args] = command;
    if (script === undefined || module === undefined) return [];
    const name = `${agent}.command`;
    const variables = { ...SERVICE_ENV, ...env };
    return [
      { name, entry: name, module: name, command, script, args, env: variables, isService: true },
    ];
  });
}

/** The files that a command's words name, relative to its folder. */
export function namedFiles(command: readonly string[], folder: string): string[] {
  return command.map((word) => resolve(folder, word)).filter(isFile);
}
