import { join } from "node:path";
import { settledWithin } from "@plexus/core";
import { startProcess, type TestProcess } from "../support/processes.ts";

/** What a child process offers: named async functions over JSON values. */
export type Commands = Record<string, (...args: never[]) => Promise<unknown>>;

export interface Ask {
  readonly command: string;
  readonly args: readonly unknown[];
}

export type Answer = { readonly value: unknown } | { readonly error: string };

interface Setup {
  readonly env?: Readonly<Record<string, string>>;
  /** The folder of a released build, whose packages the process imports in place of today's. */
  readonly release?: string | undefined;
}

/** No single command takes longer than a 30 s load with its warm-up and drain. */
const COMMAND_TIMEOUT_MS = 90_000;

/**
 * A measured process: runs a script of `roles/`, and calls its {@link Commands} over Node's IPC channel.
 * It runs without the `source` condition, so the bench measures the built packages, as a user would have them.
 */
export class Remote<C extends Commands> implements AsyncDisposable {
  readonly #role: string;
  readonly #process: TestProcess;

  private constructor(role: string, { env, release }: Setup) {
    this.#role = role;
    const script = join(import.meta.dirname, "roles", `${role}.ts`);
    const hooks = release ? ["--import", import.meta.resolve("./use-release.ts")] : [];
    this.#process = startProcess([process.execPath, ...hooks, script], {
      env: { ...process.env, ...env, ...(release && { BENCH_RELEASE: release }) },
      stderr: process.stderr.fd,
      ipc: true,
    });
  }

  /** Starts `roles/<role>.ts`, which must {@link serve} the commands `C`. */
  static start<C extends Commands>(role: string, setup: Setup = {}): Remote<C> {
    return new Remote<C>(role, setup);
  }

  /** Runs one command; one at a time. */
  async ask<K extends keyof C & string>(
    command: K,
    ...args: Parameters<C[K]>
  ): Promise<Awaited<ReturnType<C[K]>>> {
    const ask: Ask = { command, args };
    const answer = (await this.#process.ask(ask, COMMAND_TIMEOUT_MS)) as Answer;
    if ("error" in answer) throw new Error(`${this.#role} ${command}: ${answer.error}`);
    return answer.value as Awaited<ReturnType<C[K]>>;
  }

  /** Lets the role exit by itself first, so that Node can write a profile that NODE_OPTIONS asks for. */
  async [Symbol.asyncDispose](): Promise<void> {
    const { child, exited } = this.#process;
    if (child.connected) child.disconnect();
    await settledWithin(exited, 2000);
    await this.#process.kill();
  }
}
