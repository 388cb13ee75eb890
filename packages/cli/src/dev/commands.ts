import { statSync } from "node:fs";
import { resolve } from "node:path";
import type { ProcessSpec } from "@plexus/local";
import { CONNECTION_VARIABLES } from "@plexus/mesh";
import type { LoadedMesh } from "./mesh-file.ts";

/** Removes the login of `plexus dev` itself, which is that of `admin` in a secured mesh. */
const NO_LOGIN = Object.fromEntries(CONNECTION_VARIABLES.map((name) => [name, undefined]));

/** One process for each entry that has a `command`. No entry can have its name, as in `desk.command`. */
export function commandSpecs(agents: LoadedMesh["agents"]) {
  return Object.entries(agents).flatMap(([agent, { command = [], env }]) => {
    const [script, ...args] = command;
    if (script === undefined) return [];
    const name = `${agent}.command`;
    // Python holds back what it prints to a pipe.
    const variables = { ...NO_LOGIN, PYTHONUNBUFFERED: "1", ...env };
    return [{ name, entry: name, module: name, script, args, env: variables, isService: true }];
  });
}

/** The files that a command's words name, relative to its folder. */
export function namedFiles({ script, args = [] }: ProcessSpec, folder: string): string[] {
  return [script, ...args].map((word) => resolve(folder, word)).filter(isFile);
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false; // most words are no paths
  }
}
