import { execFile } from "node:child_process";
import { promisify } from "node:util";

const exec = promisify(execFile);

/** The plugin of the docker command, or the program of its own that it once was and that Debian still has. */
export const tool = await Promise.any([
  exec("docker", ["compose", "version"]).then(() => ["docker", "compose"] as const),
  exec("docker-compose", ["version"]).then(() => ["docker-compose"] as const),
]).catch(() => undefined);
