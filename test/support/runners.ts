// Nine tenths of a short command's processor time go into starting Node and loading Plexus, so a worker keeps the processes.
import { randomUUID } from "node:crypto";
import type { Socket } from "node:net";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import type { Exit } from "@plexus/testing";
import { expect } from "vitest";
import {
  NODE_ON_SOURCES,
  startProcess,
  watchProcess,
  type TestProcess,
  type WatchedProcess,
} from "./processes.ts";

const SCRIPT = join(import.meta.dirname, "command-runner.ts");
const MOST_IDLE = 6;

/** What command-runner.ts is sent. */
export interface Job {
  /** A module to run in the place of `plexus`. Node loads each one only once. */
  readonly program?: string;
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly cwd: string;
  readonly mark: string;
}

interface Runner extends TestProcess {
  /** What stays as its first command had it: `--wide`, and the variables other than those of Plexus and vitest, which Node may read only once. */
  readonly kind: string;
  /** The test file that has left traces in it. No other file gets it. */
  owner?: string | undefined;
}

const idle: Runner[] = [];

/** Commands that run a project, and modules of the user's: what they do to a process stays. */
const LEAVES_TRACES =
  /^(?:init|dev|demo|crew|gateway|mcp|console|monitor|autoscale|deploy)$|\.[cm]?[jt]s\b/;

export function leavesTraces({ program, args }: Pick<Job, "program" | "args">): boolean {
  return program !== undefined || args.some((arg) => LEAVES_TRACES.test(arg));
}

/**
 * Starts a command in a process that an earlier one has left idle, or else in a new one. No command waits for another.
 * Signals go to the runner, and `exited` settles as the command's own process would. The runner serves further commands if this one ends in order.
 */
export function startInRunner(job: Omit<Job, "mark">): WatchedProcess {
  const { testPath } = expect.getState();
  const runner = take(job, testPath);
  if (leavesTraces(job)) runner.owner = testPath;
  const { child } = runner;
  const mark = `\0${randomUUID()}`;
  const [stdout, stderr] = [new PassThrough(), new PassThrough()];
  let ended = false;
  let killed = false;
  hold(runner, "ref");
  child.send({ ...job, mark });
  const marks = Promise.all([
    passUntil(child.stdout as Socket, mark, stdout),
    passUntil(child.stderr as Socket, mark, stderr),
  ]);
  const exited = marks.then(async ([code]): Promise<Exit> => {
    ended = true;
    if (code === undefined || killed) return runner.exited;
    hold(runner, "unref");
    if (idle.push(runner) > MOST_IDLE) void idle.shift()!.kill();
    return { code, signal: null };
  });
  const kill = (signal: NodeJS.Signals): void => {
    killed ||= signal === "SIGKILL";
    if (!ended) child.kill(signal);
  };
  const name = [job.program ?? "plexus", ...job.args].join(" ");
  return watchProcess(name, { child: { pid: runner.pid, stdout, stderr, kill }, exited });
}

function take({ args, env }: Omit<Job, "mark">, file: string | undefined): Runner {
  const variables = Object.entries(env).filter(([name]) => !/^(?:PLEXUS|VITEST)_/.test(name));
  const kind = JSON.stringify([args.includes("--wide"), variables]);
  const at = idle.findLastIndex(
    (one) => one.kind === kind && (one.owner ?? file) === file && one.child.connected,
  );
  if (at >= 0) return idle.splice(at, 1)[0]!;
  const started = startProcess([...NODE_ON_SOURCES, SCRIPT], { env, ipc: true });
  started.stdin.end();
  return { ...started, kind };
}

/** An idle runner does not keep this process alive, and ends with it. */
function hold({ child }: Runner, how: "ref" | "unref"): void {
  for (const handle of [child, child.channel, child.stdout as Socket, child.stderr as Socket])
    handle?.[how]();
}

/** Passes on what is written before the mark. @returns the exit code behind it; none if the process has ended instead */
function passUntil(output: Socket, mark: string, to: PassThrough): Promise<number | undefined> {
  return new Promise((resolve) => {
    let held = ""; // what may be the beginning of the mark
    const onEnd = () => {
      to.end(held);
      resolve(undefined);
    };
    const onData = (more: string) => {
      const all = held + more;
      const at = all.lastIndexOf(mark[0]!);
      held = at >= 0 && mark.startsWith(all.slice(at, at + mark.length)) ? all.slice(at) : "";
      to.write(all.slice(0, all.length - held.length));
      if (!held.endsWith("\n")) return;
      output.off("data", onData).off("end", onEnd);
      to.end();
      resolve(Number.parseInt(held.slice(mark.length)));
    };
    output.setEncoding("utf8").on("data", onData).on("end", onEnd);
  });
}
