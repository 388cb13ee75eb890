// Starts the child processes of tests, campaigns and benches. `spawnNode` is the published form of the same code, for a plain Node script.
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import type { Writable } from "node:stream";
import { processHandle, spawnGuarded, type NodeProcess, type RunningProcess } from "@plexus/local";
import { keepLine } from "./test-log.ts";

/** The start of a command that runs a script on the sources of the packages. */
export const NODE_ON_SOURCES = [process.execPath, "--conditions=plexus-source"];

export interface ProcessOptions {
  /** The whole environment. Default: that of this process. */
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
  /** A directory to remove if this process dies while the child runs. */
  readonly directory?: string;
  /** A file descriptor to write to. The output is then not collected. */
  readonly stdout?: number;
  readonly stderr?: number;
  /** Opens Node's IPC channel, for `ask` and `child.send`. */
  readonly ipc?: boolean;
  /** Gives the child a session of its own, as brokers have. Linux may share the processors by session, so this affects a bench. Default: false. */
  readonly detached?: boolean;
}

/** The exit code of a process, and its complete output. */
export interface ProcessResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface WatchedProcess extends NodeProcess {
  /** The output so far, including a last line that has no line break yet. */
  readonly output: Omit<ProcessResult, "code">;
  /** Settles when the process has exited and its output has ended. Never rejects. */
  readonly result: Promise<ProcessResult>;
}

export interface TestProcess extends WatchedProcess {
  readonly child: ChildProcess;
  /** Stays open until the caller ends it. */
  readonly stdin: Writable;
  /**
   * Sends a message over the IPC channel, and returns the next message from the child.
   * @throws Error if the child exits or the time passes first
   */
  ask(message: object, timeoutMs: number): Promise<unknown>;
}

/** Starts a program. It dies with this process, even if that gets SIGKILL, and disposing kills it. */
export function startProcess(
  command: readonly string[],
  options: ProcessOptions = {},
): TestProcess {
  const name = command.join(" ");
  const defaults = { stdin: "pipe", stdout: "pipe", stderr: "pipe", detached: false } as const;
  const guarded = spawnGuarded(command[0]!, command.slice(1), { ...defaults, ...options });
  const { child, exited } = guarded;
  return {
    ...watchProcess(name, guarded),
    child,
    stdin: child.stdin!,
    async ask(message, timeoutMs) {
      const answered = once(child, "message", { signal: AbortSignal.timeout(timeoutMs) });
      child.send(message, () => undefined); // sending fails only if the child has gone, which `exited` reports
      const first = await Promise.race([answered, exited]);
      if (Array.isArray(first)) return first[0] as unknown;
      throw new Error(`${name} ended early (${first.signal ?? `exit code ${first.code}`})`);
    },
  };
}

/** Collects the output of a running process. runners.ts passes a single command of a shared process. */
export function watchProcess(name: string, running: RunningProcess): WatchedProcess {
  const handle = processHandle(name, running);
  const output = { stdout: "", stderr: "" };
  const closed = (["stdout", "stderr"] as const).map(async (which) => {
    const stream = running.child[which];
    stream?.setEncoding("utf8").on("data", (text: string) => (output[which] += text));
    if (stream) await new Promise((resolve) => stream.once("close", resolve));
  });
  running.child.stderr?.on("data", (text: string) =>
    keepLine("stderr", `process ${running.child.pid}`, text),
  );
  const result = Promise.all([handle.exited, ...closed]).then(([{ code }]) => ({
    code,
    ...output,
  }));
  return { ...handle, output, result };
}
