import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type BrokerConfig, mergeConfig, renderConfig } from "./broker-config.ts";
import { BrokerProcess, PortTaken } from "./broker-process.ts";
import { brokerCache } from "../binary/broker-cache.ts";
import { checkBroker } from "../binary/broker-version.ts";
import { findBroker } from "../binary/find-broker.ts";
import { reservePort } from "./port.ts";
import { assertPosix } from "../processes/platform.ts";

export type BrokerOptions = {
  /** Whether to enable JetStream. Default true. */
  jetstream?: boolean;
  /** Client port. Default: a free one, kept over restarts. */
  port?: number;
  /** The host to listen on. Default "127.0.0.1". */
  host?: string;
  /** JetStream's directory, kept on dispose. Default: a temporary one, removed on dispose. */
  storeDir?: string;
  /** Largest message in bytes. Default: nats-server's own (1 MiB). */
  maxPayload?: number;
  /** Added to the generated configuration. An object is merged into it, and a string is appended verbatim. */
  config?: BrokerConfig | string;
  /** Path of a nats-server. Default: the binary that `findBroker()` finds. */
  binary?: string;
  serverName?: string;
};

/** A nats-server process that this process has started. Disposing it kills the server and removes its temporary files. */
export type Broker = AsyncDisposable & {
  /** The URL for clients: `nats://host:port`. All ports stay the same across restarts. */
  readonly url: string;
  readonly port: number;
  /** The HTTP monitoring endpoint (`/varz`, `/jsz`, `/healthz`, …), without a slash at the end. */
  readonly monitorUrl: string;
  /** Version of the server, such as "2.15.1". */
  readonly version: string;
  /** Process id of nats-server itself; undefined while it is down. */
  readonly pid: number | undefined;
  /** The last lines of the server's log (default 40), over all its restarts. */
  log(lines?: number): string;
  /** Sends SIGKILL and waits for the exit. This is like a power loss, except that writes buffered by the kernel are kept. */
  kill(): Promise<void>;
  /** Sends SIGTERM and waits for the exit. The server closes its streams and connections, and is killed if that takes over 5 s. */
  stop(): Promise<void>;
  /** Sends SIGSTOP and waits until the server is frozen. Its connections stay open and time out. */
  pause(): Promise<void>;
  /** SIGCONT: ends a pause. */
  resume(): void;
  /**
   * Stops the server if it is running (default SIGTERM), waits `downMs` (default 0), and starts it with the same ports and store. It also
   * starts a server that was killed, stopped or has crashed. A `config` object is merged into the original one, and a string replaces it.
   * @throws Error with the end of the log if the server does not start
   */
  restart(options?: {
    signal?: "SIGTERM" | "SIGKILL";
    downMs?: number;
    config?: BrokerConfig | string;
  }): Promise<void>;
};

/**
 * Starts a nats-server and waits until it accepts clients and JetStream is up (some 30 ms). The server dies with this
 * process, even if that is SIGKILLed.
 * @throws Error with the log's tail when it does not come up; the Error of `findBroker` when there is no binary
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { startBroker } from "plexus/testing";
 *
 * await using broker = await startBroker();
 * await using mesh = await connect({ servers: broker.url });
 * ```
 */
export async function startBroker(options: BrokerOptions = {}): Promise<Broker> {
  assertPosix();
  const { path: binary, version } =
    options.binary === undefined
      ? await findBroker()
      : {
          path: options.binary,
          version: await checkBroker(options.binary, brokerCache(process.env)),
        };
  const host = options.host ?? "127.0.0.1";
  const directory = await mkdtemp(join(tmpdir(), "plexus-broker-"));
  const server = new BrokerProcess(binary, directory);
  const removeFiles = () => rm(directory, { recursive: true, force: true, maxRetries: 3 });

  let port: number;
  let monitorPort: number;
  let reserved: AsyncDisposable;
  try {
    [port, monitorPort, reserved] = await startOnFreePorts(server, directory, host, options);
  } catch (error) {
    await server.dispose();
    await removeFiles();
    throw error;
  }

  let disposed: Promise<void> | undefined;
  const dispose = async () => {
    // Shut down cleanly if the store is kept. A temporary store does not need that.
    await server.end(options.storeDir === undefined ? "SIGKILL" : "SIGTERM");
    await reserved[Symbol.asyncDispose]();
    await removeFiles();
    await server.dispose();
  };
  return {
    url: `nats://${host}:${port}`,
    port,
    monitorUrl: `http://${host}:${monitorPort}`,
    version,
    get pid() {
      return server.pid;
    },
    log: (lines = 40) => server.log(lines),
    kill: () => server.end("SIGKILL"),
    stop: () => server.end("SIGTERM"),
    pause: () => server.pause(),
    resume: () => server.signal("SIGCONT"),
    restart: async ({ signal = "SIGTERM", downMs = 0, config } = {}) => {
      await server.end(signal);
      if (downMs > 0) await sleep(downMs);
      if (config !== undefined) {
        const { config: first = {} } = options;
        const next =
          typeof first === "string" || typeof config === "string"
            ? config
            : mergeConfig(first, config);
        server.configure(
          configText({ ...options, config: next }, { directory, host, port, monitorPort }),
        );
      }
      await server.start();
    },
    [Symbol.asyncDispose]: () => (disposed ??= dispose()),
  };
}

async function startOnFreePorts(
  server: BrokerProcess,
  directory: string,
  host: string,
  options: BrokerOptions,
): Promise<[port: number, monitorPort: number, reserved: AsyncDisposable]> {
  for (let attempt = 1; ; attempt += 1) {
    await using reserved = new AsyncDisposableStack();
    const port = options.port ?? reserved.use(await reservePort()).port;
    const monitorPort = reserved.use(await reservePort()).port;
    server.configure(configText(options, { directory, host, port, monitorPort }));
    try {
      // Retry with other ports only if a port is taken.
      await server.start();
      return [port, monitorPort, reserved.move()];
    } catch (error) {
      if (!(error instanceof PortTaken) || attempt === 10) throw error;
    }
  }
}

type Place = { directory: string; host: string; port: number; monitorPort: number };

function configText(options: BrokerOptions, { directory, host, port, monitorPort }: Place): string {
  const base: BrokerConfig = {
    listen: `${host}:${port}`,
    http: `${host}:${monitorPort}`,
    server_name: options.serverName,
    max_payload: options.maxPayload,
    // nats-server creates a "jetstream" subdirectory in `store_dir`.
    ...(options.jetstream !== false && {
      jetstream: { store_dir: options.storeDir ?? directory },
    }),
  };
  const { config = {} } = options;
  return typeof config === "string"
    ? `${renderConfig(base)}${config}\n`
    : renderConfig(mergeConfig(base, config));
}
