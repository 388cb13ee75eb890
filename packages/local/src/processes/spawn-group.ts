import { defined } from "@plexus/core";
import { spawnGuarded } from "./guard.ts";
import { processHandle, type NodeProcess, type SpawnNodeOptions } from "./spawn-node.ts";

/**
 * Like `spawnNode`, for any program. Signals go to its whole process group, and the group ends with
 * the program, because a launcher such as `go run` would leave a child that holds the port.
 */
export function spawnGroup(
  program: string,
  { args = [], env, cwd }: SpawnNodeOptions,
): NodeProcess {
  const { child, exited, release } = spawnGuarded(program, args, {
    stdout: "pipe",
    stderr: "pipe",
    group: true,
    env: { ...process.env, ...env },
    ...defined({ cwd }),
  });
  const { pid, stdout, stderr } = child;
  const kill = (signal: NodeJS.Signals): void => {
    try {
      process.kill(-pid!, signal);
    } catch {
      // The group has no process left.
    }
  };
  const ended = exited.finally(() => kill("SIGKILL"));
  return processHandle(program, { child: { pid, stdout, stderr, kill }, exited: ended, release });
}
