import { backoffMs, settledWithin, type Backoff } from "@plexus/core";
import { spawnGroup } from "./spawn-group.ts";
import { spawnNode, type NodeProcess } from "./spawn-node.ts";

/** A Node script or another program to keep running. */
export interface ProcessSpec {
  /** Unique among the processes of a supervisor. */
  readonly name: string;
  readonly script: string;
  /** True if `script` is a program that serves the scripts. It runs without Node, and stops last. */
  readonly isService?: boolean;
  readonly args?: readonly string[];
  /** Added to this process's environment; `undefined` removes a variable. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  readonly cwd?: string;
  /** Options for Node itself. */
  readonly execArgv?: readonly string[];
}

/** An event in the life of a supervised process. Events are reported in order. */
export type ProcessEvent = { readonly process: string } & (
  | { readonly event: "started"; readonly pid: number }
  | { readonly event: "line"; readonly stream: "stdout" | "stderr"; readonly line: string }
  /** The process exited after a request to stop. `signal` is SIGKILL if it did not stop in time. */
  | { readonly event: "stopped"; readonly code: number | null; readonly signal: string | null }
  /** The process exited by itself with code 0. Its work is done, so it is not restarted. */
  | { readonly event: "ended" }
  | { readonly event: "crashed"; readonly code: number | null; readonly signal: string | null }
  | { readonly event: "restarting"; readonly attempt: number; readonly inMs: number }
);

export interface SupervisorOptions {
  readonly onEvent: (event: ProcessEvent) => void;
  /** Called before each start or restart of a process. */
  readonly beforeStart?: (name: string) => void;
  /** The delay before a restart after a crash. Default: 250 ms, doubling up to 15 s. */
  readonly backoff?: Backoff;
  /** After running this long, a process counts as healthy again, and its back-off is reset. Default 10 s. */
  readonly stableMs?: number;
  /** The time until SIGKILL, counted from SIGTERM or from when the process was last seen draining. Default 10 s. */
  readonly stopTimeoutMs?: number;
  /** Polled while a process stops, to extend its timeout for as long as it drains. Must not reject. Default: always false. */
  readonly isDraining?: (name: string) => Promise<boolean>;
}

const DEFAULT_BACKOFF: Backoff = { firstMs: 250, maxMs: 15_000, factor: 2 };
const DEFAULT_STABLE_MS = 10_000;
const DEFAULT_STOP_TIMEOUT_MS = 10_000;
const LOOKS = 8; // how often `isDraining` is polled within the stop timeout
const LAST_WORDS_MS = 250;

/**
 * Keeps named processes running, and restarts them with back-off when they crash. Stops them with SIGTERM, so that they drain, and with
 * SIGKILL if that takes too long. No child outlives this process, even if it is SIGKILLed. Disposing stops all children.
 */
export class Supervisor implements AsyncDisposable {
  readonly #options: Required<SupervisorOptions>;
  readonly #processes = new Map<string, Supervised>();
  #closed = false;

  constructor(options: SupervisorOptions) {
    this.#options = {
      beforeStart: () => undefined,
      backoff: DEFAULT_BACKOFF,
      stableMs: DEFAULT_STABLE_MS,
      stopTimeoutMs: DEFAULT_STOP_TIMEOUT_MS,
      isDraining: async () => false,
      ...options,
    };
  }

  /** Starts a process. If a process of that name is already running, it uses the new specification at its next start. */
  start(spec: ProcessSpec): void {
    if (this.#closed) return;
    const known = this.#processes.get(spec.name);
    if (known) known.spec = spec;
    else this.#processes.set(spec.name, new Supervised(spec, this.#options));
    this.#processes.get(spec.name)!.start();
  }

  /** Stops a process and starts it again. A process that is waiting for a restart after a crash starts at once. */
  async restart(name: string): Promise<void> {
    const supervised = this.#processes.get(name);
    await supervised?.stop();
    if (!this.#closed) supervised?.start();
  }

  /** Stops a process. Resolves when it is gone. */
  async stop(name: string): Promise<void> {
    await this.#processes.get(name)?.stop();
  }

  /** Kills a process with SIGKILL to simulate a crash, after which it is restarted. Returns false if it is not running. */
  kill(name: string): boolean {
    return this.#processes.get(name)?.kill() ?? false;
  }

  /** Pauses a process for `forMs` to simulate a hang. Returns false if it is not running. */
  freeze(name: string, forMs: number): boolean {
    return this.#processes.get(name)?.freeze(forMs) ?? false;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    const all = [...this.#processes.values()];
    await Promise.all(all.filter(({ spec }) => !spec.isService).map((one) => one.stop()));
    await Promise.all(all.map((one) => one.stop()));
  }
}

type State =
  | { readonly is: "down" }
  | { readonly is: "up"; readonly child: NodeProcess }
  | { readonly is: "stopping"; readonly child: NodeProcess; readonly stopped: Promise<void> }
  /** The process has crashed, and waits for its restart. */
  | { readonly is: "waiting"; readonly timer: NodeJS.Timeout };

/** One supervised process, across its restarts. */
class Supervised {
  spec: ProcessSpec;
  readonly #options: Required<SupervisorOptions>;
  #state: State = { is: "down" };
  #crashes = 0;
  /** Settles when the latest child has exited and its last line of output has been reported. */
  #ended: Promise<void> = Promise.resolve();

  constructor(spec: ProcessSpec, options: Required<SupervisorOptions>) {
    this.spec = spec;
    this.#options = options;
  }

  start(): void {
    const state = this.#state;
    if (state.is === "up" || state.is === "stopping") return;
    if (state.is === "waiting") clearTimeout(state.timer);
    this.#crashes = 0;
    this.#spawn();
  }

  kill(): boolean {
    if (this.#state.is !== "up") return false;
    void this.#state.child.kill();
    return true;
  }

  freeze(forMs: number): boolean {
    if (this.#state.is !== "up") return false;
    const { child } = this.#state;
    void child.pause().then(() => setTimeout(() => child.resume(), forMs));
    return true;
  }

  async stop(): Promise<void> {
    const state = this.#state;
    if (state.is === "waiting") {
      clearTimeout(state.timer);
      this.#state = { is: "down" };
    } else if (state.is === "up") {
      const { promise: stopped, resolve } = Promise.withResolvers<void>();
      const { child } = state;
      this.#state = { is: "stopping", child, stopped };
      await this.#terminate(child);
      await this.#ended;
      resolve();
    } else if (state.is === "stopping") await state.stopped;
  }

  /** Sends SIGTERM, and SIGKILL after the timeout. Draining extends the timeout, as a drain has its own, which only the child knows. */
  async #terminate(child: NodeProcess): Promise<void> {
    const { stopTimeoutMs, isDraining } = this.#options;
    const exited = child.kill("SIGTERM");
    const timer = setTimeout(() => void child.kill(), stopTimeoutMs);
    const looks = setInterval(() => {
      void isDraining(this.spec.name).then((draining) => draining && timer.refresh());
    }, stopTimeoutMs / LOOKS);
    await exited;
    clearInterval(looks);
    clearTimeout(timer);
  }

  #spawn(): void {
    const { name, script, args = [], env = {}, cwd, execArgv = [], isService } = this.spec;
    this.#options.beforeStart(name);
    const child = (isService ? spawnGroup : spawnNode)(script, {
      args: [...args],
      env,
      execArgv: [...execArgv],
      ...(cwd === undefined ? {} : { cwd }),
    });
    this.#state = { is: "up", child };
    this.#options.onEvent({ event: "started", process: name, pid: child.pid });
    const told = Promise.all([
      this.#forwardOutput(child, "stdout"),
      this.#forwardOutput(child, "stderr"),
    ]);
    this.#ended = this.#follow(child, told);
  }

  async #follow(child: NodeProcess, told: Promise<unknown>): Promise<void> {
    const startedMs = performance.now();
    const exit = await child.exited;
    const ranMs = performance.now() - startedMs;
    await settledWithin(told, LAST_WORDS_MS); // a grandchild may hold the pipe
    this.#gone(exit, ranMs);
  }

  async #forwardOutput(child: NodeProcess, stream: "stdout" | "stderr"): Promise<void> {
    for await (const line of child.lines(stream)) {
      this.#options.onEvent({ event: "line", process: this.spec.name, stream, line });
    }
  }

  #gone({ code, signal }: { code: number | null; signal: string | null }, ranMs: number): void {
    const { onEvent, stableMs, backoff } = this.#options;
    const process = this.spec.name;
    const asked = this.#state.is === "stopping";
    this.#state = { is: "down" };
    if (asked) {
      onEvent({ event: "stopped", process, code, signal });
      return;
    }
    if (code === 0) {
      onEvent({ event: "ended", process });
      return;
    }
    onEvent({ event: "crashed", process, code, signal });
    this.#crashes = ranMs >= stableMs ? 1 : this.#crashes + 1;
    const inMs = backoffMs(backoff, this.#crashes); // no jitter: there are no other restarts to spread out
    const timer = setTimeout(() => this.#spawn(), inMs);
    this.#state = { is: "waiting", timer };
    onEvent({ event: "restarting", process, attempt: this.#crashes, inMs });
  }
}
