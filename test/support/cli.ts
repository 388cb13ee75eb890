import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { join } from "node:path";
import { CONNECTION_VARIABLES } from "@plexus/mesh";
import { spawnNode, type NodeProcess } from "@plexus/testing";
import {
  leavesTraces,
  runInRunner,
  startInRunner,
  type CliResult,
  type SharedProcess,
} from "./runners.ts";

export type { CliResult, SharedProcess };

/** The script that `plexus` is. */
export const main = join(import.meta.dirname, "..", "..", "packages", "cli", "src", "main.ts");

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
  if (!alone) return runInRunner({ args, env, cwd });
  const child = spawn(process.execPath, ["--conditions=plexus-source", main, ...args], {
    env,
    cwd,
    stdio: "pipe",
  });
  child.stdin.end(options.input ?? "");
  const ended = once(child, "exit") as Promise<[number | null]>;
  const [stdout, stderr, [code]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    ended,
  ]);
  return { code, stdout, stderr };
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
