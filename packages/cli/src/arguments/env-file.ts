import { existsSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseEnv } from "node:util";
import { decodeText, plainLines } from "@plexus/core";

/**
 * Adds the variables of the project's `.env` to the environment, which the processes of `plexus dev` inherit. A variable that is set
 * already wins, also if it is empty. `PLEXUS_ENV_FILE` names another file, or none if it is empty.
 * @returns a warning if the `.env` cannot be opened
 * @throws Error if the file is not UTF-8, or if the file that `PLEXUS_ENV_FILE` names cannot be opened
 */
export function loadEnvFile(folder = process.cwd(), env = process.env): string | undefined {
  const named = env["PLEXUS_ENV_FILE"];
  const file =
    named ??
    foldersOfProject(folder)
      .map((one) => join(one, ".env"))
      .find(isFile);
  if (!file) return undefined;
  let bytes: Buffer;
  try {
    bytes = readFileSync(file);
  } catch (cause) {
    const why = `${file} cannot be read: ${(cause as Error).message}`;
    if (named === undefined) return why; // the file may belong to another program
    throw new Error(`PLEXUS_ENV_FILE: ${why}`, { cause });
  }
  const variables = parseEnv(plainLines(decodeText(bytes, file)));
  for (const [name, value] of Object.entries(variables)) env[name] ??= value;
  env["PLEXUS_ENV_FILE"] = ""; // child commands inherit the variables, and must load no file of their own
  return undefined;
}

/** The folder and its parents, up to the root of its package. */
export function foldersOfProject(folder: string): string[] {
  const folders = [folder];
  for (let at = folder; !existsSync(join(at, "package.json")); folders.push(at)) {
    if (at === dirname(at)) return [folder];
    at = dirname(at);
  }
  return folders;
}

/** Whether a path exists and is no folder. `.env` may be a Python virtual environment, or a password manager's named pipe. */
function isFile(path: string): boolean {
  return existsSync(path) && !statSync(path).isDirectory();
}
