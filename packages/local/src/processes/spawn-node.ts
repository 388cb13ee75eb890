import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { type Exit, spawnGuarded } from "./guard.ts";
import { LineBuffer } from "./line-buffer.ts";
import { waitUntilStopped } from "./pause-process.ts";

export type SpawnNodeOptions = {
  args?: string[];
  /** Added to this process's environment; `undefined` removes a variable. */
  env?: Record<string, string | undefined>;
  cwd?: string;
  /**
   * Options for Node itself. Default: none, except that a `.ts` script in the repository of Plexus gets `--conditions=plexus-source`, so
   * that it runs on the packages' sources.
   */
  execArgv?: string[];
};

/** A Node child process. It never outlives its parent; disposing kills it. */
export type NodeProcess = AsyncDisposable & {
  readonly pid: number;
  /** Settles when the process has exited. Never rejects. */
  readonly exited: Promise<Exit>;
  /** Sends a signal (default SIGKILL) and waits for the exit. A paused process is resumed, so that it can handle SIGTERM. */
  kill(signal?: NodeJS.Signals): Promise<Exit>;
  /** Sends SIGSTOP and waits until the process is frozen. Its connections stay open. */
  pause(): Promise<void>;
  /** Sends SIGCONT, which ends a pause. */
  resume(): void;
  /** Yields the lines of stdout or stderr until the process closes the stream. Starts with the buffered lines (the last 10,000). */
  lines(stream?: "stdout" | "stderr"): AsyncIterableIterator<string>;
  /**
   * The first line of stdout, past or future, that contains the text or matches.
   * @param timeoutMs default 30,000
   * @throws Error with the tail of stderr when the process ends or the time passes without such a line.
   */
  waitForLine(match: string | RegExp, timeoutMs?: number): Promise<string>;
  /** Returns the last 10,000 lines that the process has written to stderr. */
  stderr(): string;
};

/**
 * Starts `node script ...args` as a child process for fault tests: it can be killed and paused, and it dies with this
 * process even if that is SIGKILLed.
 *
 * @example
 * ```ts
 * import { spawnNode } from "plexus/testing";
 *
 * await using host = spawnNode("./host.ts");
 * await host.waitForLine(/^hosting/);
 * await host.kill("SIGKILL");
 * ```
 */
export function spawnNode(script: string | URL, options: SpawnNodeOptions = {}): NodeProcess {
  const file = script instanceof URL ? fileURLToPath(script) : script;
  const onSources = file.endsWith(".ts") && !import.meta.url.includes("/node_modules/");
  const execArgv = options.execArgv ?? (onSources ? ["--conditions=plexus-source"] : []);
  const guarded = spawnGuarded(process.execPath, [...execArgv, file, ...(options.args ?? [])], {
    stdout: "pipe",
    stderr: "pipe",
    env: { ...process.env, ...options.env },
    ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
  });
  return processHandle(file, guarded);
}

/** The parts of a started process that {@link processHandle} needs. */
export type RunningProcess = {
  child: {
    readonly pid?: number | undefined;
    /** Null if the output goes to a file. */
    readonly stdout: Readable | null;
    readonly stderr: Readable | null;
    kill(signal: NodeJS.Signals): unknown;
  };
  exited: Promise<Exit>;
  /** Called after the exit. */
  release?: () => void;
};

/** Reads the lines of a started process and sends it signals. `name` appears in errors. */
export function processHandle(
  name: string,
  { child, exited, release }: RunningProcess,
): NodeProcess {
  const stdout = new LineBuffer(child.stdout ?? Readable.from([]));
  const stderr = new LineBuffer(child.stderr ?? Readable.from([]));
  let running = true;
  const ended = exited.then((exit) => {
    running = false;
    release?.();
    return exit;
  });

  const kill = async (signal: NodeJS.Signals = "SIGKILL") => {
    if (running) {
      child.kill(signal);
      child.kill("SIGCONT"); // a stopped process handles no signal but SIGKILL
    }
    return ended;
  };
  return {
    pid: child.pid!,
    exited: ended,
    kill,
    pause: async () => {
      if (!running) return;
      child.kill("SIGSTOP");
      await waitUntilStopped(child.pid!);
    },
    resume: () => void (running && child.kill("SIGCONT")),
    lines: (stream = "stdout") => (stream === "stdout" ? stdout : stderr).lines(),
    waitForLine: async (match, timeoutMs = 30_000) => {
      const found = await stdout.find(match, timeoutMs);
      if ("line" in found) return found.line;
      if (found.missing === "ended") await Promise.race([ended, sleep(100)]); // for the rest of stderr
      const state = found.missing === "expired" ? `within ${timeoutMs} ms` : "before it ended";
      throw new Error(
        `${name} (pid ${child.pid}) wrote no line with ${match} ${state}. Its stderr:\n${stderr.tail(20)}`,
      );
    },
    stderr: () => stderr.tail(),
    [Symbol.asyncDispose]: async () => void (await kill()),
  };
}
