import { spawnNode, type NodeProcess } from "@plexus/testing";
import { freePort } from "../../support/free-port.ts";

/** What the processes are started with. */
export interface HostsOptions {
  readonly servers: string;
  readonly provider: string;
  readonly stallMs?: number;
  /** A file of `../agents`. Default `desk-host`. */
  readonly script?: string;
  /** The path of the credentials, on a secured mesh. */
  readonly creds?: string;
}

/** A line of a host's log. */
export interface Warning {
  readonly at: number;
  readonly host: string;
  readonly text: string;
}

const START_MS = 120_000;
const SCRAPE_MS = 5_000;
const REPEATS = /^plexus_repeats_total\{[^}]*kind="effect"[^}]*\} (\d+)/gm;
const REPEAT_WARNING = /^effect .* is executed again/;

/** One process that hosts the agents of a campaign. */
export class Host {
  readonly name: string;
  readonly process: NodeProcess;
  readonly warnings: Warning[] = [];
  readonly #port: number;
  #metric = 0;

  constructor(name: string, port: number, options: HostsOptions) {
    const { servers, provider, stallMs = 0, script = "desk-host", creds } = options;
    this.name = name;
    this.#port = port;
    this.process = spawnNode(new URL(`../agents/${script}.ts`, import.meta.url), {
      args: [`${provider}/${name}`, String(stallMs)],
      env: {
        PLEXUS_SERVERS: servers,
        PLEXUS_CREDS: creds,
        PLEXUS_LOG_LEVEL: "warn",
        PLEXUS_HTTP_PORT: `${this.#port}`,
      },
    });
    void this.#listen();
  }

  /** The repeats of effects that it has reported. Its metric ends with it, and its log does not. */
  get repeats(): number {
    const warned = this.warnings.filter(({ text }) => REPEAT_WARNING.test(text));
    return Math.max(this.#metric, warned.length);
  }

  /** Reads its metric, if it answers. */
  async scrape(): Promise<void> {
    const signal = AbortSignal.timeout(SCRAPE_MS);
    const text = await fetch(`http://127.0.0.1:${this.#port}/metrics`, { signal })
      .then((response) => response.text())
      .catch(() => "");
    const sum = [...text.matchAll(REPEATS)].reduce((total, [, value]) => total + Number(value), 0);
    this.#metric = Math.max(this.#metric, sum);
  }

  async #listen(): Promise<void> {
    for await (const line of this.process.lines("stderr")) {
      this.warnings.push({ at: Date.now(), host: this.name, text: readable(line) });
    }
  }
}

/** The message of a structured line, then its own fields; any other line as it is. */
function readable(line: string): string {
  try {
    const { msg, ...fields } = JSON.parse(line) as Record<string, unknown>;
    for (const common of ["level", "time", "pid", "hostname", "name", "mesh"])
      delete fields[common];
    return `${String(msg)} ${JSON.stringify(fields, (key, value: unknown) => (key === "stack" ? undefined : value))}`;
  } catch {
    return line;
  }
}

/** All hosts of a campaign. Disposing kills them. */
export class Hosts implements AsyncDisposable {
  /** Also those that have ended. */
  readonly all: Host[] = [];
  /** Those that are ready, and that no fault has ended. */
  readonly serving = new Set<Host>();
  /** Those that ended while they were serving. */
  readonly crashed: Host[] = [];
  readonly #options: HostsOptions;

  constructor(options: HostsOptions) {
    this.#options = options;
  }

  /** Starts one more, and resolves when it is ready. */
  async join(): Promise<Host> {
    const port = await freePort();
    const host = new Host(`host-${this.all.length + 1}`, port, this.#options);
    this.all.push(host);
    await host.process.waitForLine("ready", START_MS);
    this.serving.add(host);
    void host.process.exited.then(() => this.serving.delete(host) && this.crashed.push(host));
    return host;
  }

  async scrape(): Promise<void> {
    await Promise.all([...this.serving].map((host) => host.scrape()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.serving.clear();
    await Promise.all(this.all.map((host) => host.process.kill()));
  }
}
