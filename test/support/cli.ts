import { readFileSync } from "node:fs";
import { join } from "node:path";
import { CONNECTION_VARIABLES } from "@plexus/mesh";
import { spawnNode, type NodeProcess } from "@plexus/testing";
import { NODE_ON_SOURCES, startProcess, type ProcessResult } from "./processes.ts";
import { leavesTraces, startInRunner } from "./runners.ts";

export type CliResult = ProcessResult;
/** A command that is under way in a shared process. */
export type SharedProcess = Omit<NodeProcess, "pause" | "resume">;

/** The script that `plexus` is. */
export const main = join(import.meta.dirname, "..", "..", "packages", "cli", "src", "main.ts");

/** The command `plexus`, on the sources. */
export const PLEXUS = [...NODE_ON_SOURCES, main];

/** Variables of the developer's shell that would change what the command does. */
export const neutral = Object.fromEntries(
  [
    "PLEXUS_SERVERS",
    "PLEXUS_MESH",
    "PLEXUS_NAME",
    ...CONNECTION_VARIABLES,
    "PLEXUS_HTTP_PORT",
    "NO_COLOR",
    "FORCE_COLOR",
    "CI",
    "PLEXUS_LLM_BASE_URL",
    "PLEXUS_LLM_MODEL",
    "PLEXUS_LLM_API_KEY",
    "PLEXUS_LLM_PROVIDER",
    "PLEXUS_LLM_PRICE",
    "PLEXUS_LLM_STRONG_MODEL",
  ].map((name) => [name, undefined]),
);

/**
 * Runs `plexus ...args` to its end, on the sources. A command that leaves no traces shares its process with earlier ones (runners.ts).
 * @param options `alone` gives it a process of its own, as `input` does; `false` shares one even for a project or a module, which must not have changed since an earlier command loaded it
 */
export async function plexus(
  args: readonly string[],
  options: { env?: Record<string, string>; input?: string; cwd?: string; alone?: boolean } = {},
): Promise<CliResult> {
  const env = { ...process.env, ...neutral, ...options.env };
  const needsOwn = options.input !== undefined || leavesTraces({ args });
  const { cwd = process.cwd(), alone = needsOwn } = options;
  if (!alone) return startInRunner({ args, env, cwd }).result;
  const own = startProcess([...PLEXUS, ...args], { env, cwd });
  own.stdin.end(options.input ?? "");
  return own.result;
}

/** Starts `plexus ...args`, which runs until it is told to end. It dies with this process. */
export function startPlexus(
  args: readonly string[],
  env: Record<string, string | undefined> = {},
  cwd = process.cwd(),
): NodeProcess {
  return spawnNode(main, { args: [...args], env: { ...neutral, ...env }, cwd });
}

/** {@link startPlexus} in a shared process (runners.ts), which is kept if the command ends by itself or by Ctrl-C. */
export function startShared(
  args: readonly string[],
  env: Record<string, string | undefined> = {},
  cwd = process.cwd(),
): SharedProcess {
  return startInRunner({ args, env: { ...process.env, ...neutral, ...env }, cwd });
}

/** Whether a process is there and no zombie. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    const stat = process.platform === "linux" ? readFileSync(`/proc/${pid}/stat`, "utf8") : "";
    return !/\) [ZX] /.test(stat);
  } catch {
    return false;
  }
}
