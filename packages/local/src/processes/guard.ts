import { type ChildProcess, spawn, type StdioOptions } from "node:child_process";
import type { Writable } from "node:stream";
import { defined } from "@plexus/core";
import { assertPosix } from "./platform.ts";

/*
 * A child must not outlive its parent, even if the parent dies of SIGKILL and so runs no handler. Linux has PR_SET_PDEATHSIG for that, but
 * Node cannot set it and macOS lacks it. So the child starts as this `sh` script. A subshell stays behind and reads fd 3, a pipe whose
 * other end only the parent holds. The script itself `exec`s the program, which therefore has the pid that Node knows.
 * The subshell is forked twice, so that it is no child of the program: `script`, for example, waits for all its children before it exits.
 * The parent sends these words on the pipe:
 *   gone  the program has exited: its pid may be reused, so never signal it again; keep guarding the directory
 *   done  nothing is left to guard
 * End of file without `done` means that the parent is dead: kill the program, then remove the directory.
 * The wait for the pid to vanish is bounded, because a zombie may keep the pid forever where PID 1 does not reap.
 */
const script = `
dir=$1; group=$2; shift 2
( (
  trap '' INT TERM HUP
  pid=$$
  while read -r word; do
    case $word in
      gone) pid= ;;
      done) exit 0 ;;
    esac
  done
  if [ -n "$pid" ]; then
    kill -9 "$group$pid"
    for _ in 1 2 3 4 5 6 7 8 9 10; do kill -0 "$pid" || break; sleep 0.02; done
  fi
  if [ -n "$dir" ]; then rm -rf -- "$dir"; fi
) <&3 4<&- >/dev/null 2>&1 & )
exec "$@" 3<&-
`;

export type GuardOptions = {
  /** Directory that is removed if this process dies; `release()` leaves it alone. */
  directory?: string;
  /** Kills the program's whole process group if this process dies. That ends the guard too, so it excludes `directory`. */
  group?: boolean;
  cwd?: string;
  env?: NodeJS.ProcessEnv;
  /** Default: no input. */
  stdin?: "pipe";
  stdout: "pipe" | number;
  stderr: "pipe" | number;
  /** Opens Node's IPC channel to the program, as fd 4. */
  ipc?: boolean;
  /** `false` keeps the program in this process's session. Default: true. */
  detached?: boolean;
};

/** How a process ended: with an exit code or by a signal. */
export type Exit = { code: number | null; signal: NodeJS.Signals | null };

export type Guarded = {
  child: ChildProcess;
  /** Settles when the program has exited, by itself or by signal. Never rejects. */
  exited: Promise<Exit>;
  /** Stops the watchdog that kills the program and removes its directory if this process dies. Call it once the program has exited. */
  release: () => void;
};

/**
 * Starts a program that dies with this process, however this process dies. By default it gets a session of its own, so
 * Ctrl-C in a terminal reaches only the parent, which decides in which order things stop.
 * @throws Error when no shell can be started (the embedded broker needs a POSIX system).
 */
export function spawnGuarded(command: string, args: string[], options: GuardOptions): Guarded {
  assertPosix();
  const stdio: StdioOptions = [options.stdin ?? "ignore", options.stdout, options.stderr, "pipe"];
  if (options.ipc) stdio.push("ipc");
  const child = spawn(
    "/bin/sh",
    ["-c", script, "guard", options.directory ?? "", options.group ? "-" : "", command, ...args],
    {
      stdio,
      detached: options.detached ?? true,
      ...defined({ cwd: options.cwd, env: options.env }),
    },
  );
  const pipe = child.stdio[3] as (Writable & { unref(): void }) | undefined;
  pipe?.on("error", () => {}); // the guard has already exited, so there is nothing to tell it
  pipe?.unref();

  const exited = new Promise<Exit>((resolve) => {
    child.once("exit", (code, signal) => {
      pipe?.write("gone\n");
      resolve({ code, signal });
    });
    child.once("error", () => {
      if (child.pid === undefined) resolve({ code: null, signal: null });
    });
  });
  if (child.pid === undefined) {
    throw new Error(
      "Cannot start /bin/sh, which guards child processes. Plexus' test tools need Linux, macOS or WSL.",
    );
  }
  return { child, exited, release: () => pipe?.end("done\n") };
}
