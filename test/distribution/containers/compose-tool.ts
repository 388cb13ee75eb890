import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { OWN } from "./leftovers.ts";

const exec = promisify(execFile);

/** The plugin of the docker command, or the program of its own that it once was and that Debian still has. */
export const tool = await exec("docker", ["compose", "version"])
  .then(() => ["docker", "compose"] as const)
  .catch(() => exec("docker-compose", ["version"]).then(() => ["docker-compose"] as const))
  .catch(() => undefined);

/** Runs commands of Compose on deploy/compose.yaml with these variables and further files, and resolves to what they print. */
export function composeWith(
  variables: Record<string, string>,
  ...overrides: string[]
): (...args: string[]) => Promise<string> {
  const file = join(import.meta.dirname, "..", "..", "..", "deploy", "compose.yaml");
  return composeOf([file, ...overrides], variables);
}

/** The same for any Compose files. */
export function composeOf(
  paths: readonly string[],
  variables: Record<string, string>,
): (...args: string[]) => Promise<string> {
  const files = paths.flatMap((one) => ["-f", one]);
  const env = { ...process.env, ...variables };
  const [program, ...args] = tool!;
  return async (...more) =>
    (await exec(program, [...args, ...files, "-p", OWN, ...more], { env })).stdout;
}
