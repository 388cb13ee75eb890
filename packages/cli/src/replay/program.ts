import { subscribe } from "node:diagnostics_channel";
import { dirname } from "node:path";
import { raceSignal, toTimerMs, type Duration } from "@plexus/core";
import { loadModule } from "../arguments/load-module.ts";
import { assertFile } from "../arguments/read-text.ts";
import { freePort, isListening, startService } from "../services/command.ts";
import { hostService, openService, type StockHostOptions } from "../services/stock-host.ts";

interface Entry {
  readonly module?: string | undefined;
  readonly command?: readonly string[] | undefined;
  readonly host?: StockHostOptions | undefined;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** The code that a replay tries: a module, a service, or both. Disposing it stops the service. */
export class Program implements AsyncDisposable {
  readonly #entry: Entry;
  readonly #meshFile: string;
  readonly #signal: AbortSignal;
  readonly #running = new AsyncDisposableStack();
  /** The addresses that the module has given to `forward()`. */
  readonly #urls: URL[] = [];

  static async open(entry: Entry, meshFile: string | undefined, signal: AbortSignal) {
    if (entry.module !== undefined) await assertFile(entry.module);
    return new Program(entry, meshFile ?? ".", signal);
  }

  private constructor(entry: Entry, meshFile: string, signal: AbortSignal) {
    this.#entry = entry;
    this.#meshFile = meshFile;
    this.#signal = signal;
  }

  /**
   * Loads the module, or else starts the service and its host.
   * @param withCommand gives the module a port of its own, for {@link startCommand}
   */
  async load({ withCommand = false } = {}): Promise<unknown> {
    const { module, command, host, env } = this.#entry;
    // The invalid address keeps child processes and other copies of Plexus from finding the broker.
    Object.assign(process.env, env, { PLEXUS_SERVERS: "replay://" });
    if (module === undefined) {
      const service = await openService(this.#entry, this.#meshFile, this.#signal);
      return raceSignal(hostService(this.#running.use(service), host), this.#signal);
    }
    if (withCommand && command) {
      process.env["SERVICE_PORT"] = await freePort();
      subscribe("plexus:forward", (url) => this.#urls.push(new URL(url as string)));
    }
    return raceSignal(loadModule(module), this.#signal);
  }

  /**
   * Starts the command to which the loaded module forwards. If the module's requests would reach
   * other code, it returns the reason instead.
   */
  async startCommand(timeout: Duration): Promise<string | undefined> {
    const { module, command } = this.#entry;
    if (module === undefined || command === undefined) return undefined;
    if (this.#urls.length === 0)
      return "The module calls no forward() while it loads, so its command was not run.";
    for (const url of this.#urls)
      if (await isListening(url))
        return `This has tried the service that already runs at ${url.host}, and not the command. Stop it, or let both sides take the port from SERVICE_PORT.`;
    const signal = AbortSignal.any([this.#signal, AbortSignal.timeout(toTimerMs(timeout))]);
    const cwd = dirname(this.#meshFile);
    this.#running.use(await startService({ command, cwd }, this.#urls, signal));
    return undefined;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#running.disposeAsync();
  }
}
