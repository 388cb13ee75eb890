import type { Server, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { hostname } from "node:os";
import { collectDefaultMetrics, Gauge, Registry } from "prom-client";
import { MeshError } from "@plexus/core";
import { hasExemplars, openMetrics } from "./open-metrics.ts";

/** Where a process serves /metrics, /livez and /readyz. */
export interface HttpOptions {
  /** Default 0, which picks any free port. The registry shows the chosen port. */
  readonly port?: number;
  /** Default 127.0.0.1. */
  readonly host?: string;
}

/** The answer of /readyz: whether the process should get traffic, and the conditions behind that. */
export interface Readiness {
  readonly ready: boolean;
  readonly connected: boolean;
  readonly registered: boolean;
  readonly draining: boolean;
  /** The reasons why the process makes no progress although it is connected. Absent if the process is not stalled. */
  readonly stalled?: readonly string[];
}

/** The HTTP server for health probes and Prometheus scrapes. */
export interface ObservabilityServer {
  readonly url: string;
  readonly server: Server;
  close(): Promise<unknown>;
}

export async function serveObservability(
  options: HttpOptions,
  registry: Registry,
  readiness: () => Readiness,
): Promise<ObservabilityServer> {
  const { port = 0, host = "127.0.0.1" } = options;
  ofProcess();
  // Avoid `import`: importing node:http loads all its exports, including undici, which takes 60 ms.
  const { createServer } = process.getBuiltinModule("node:http");
  const server = createServer((request, response) => {
    void answer(request.url ?? "/", response, registry, readiness);
  });
  await new Promise<void>((resolve, reject) => {
    server.once("error", (cause: Error) =>
      reject(
        new MeshError(
          "INVALID_CONTRACT",
          `Cannot serve /metrics on ${host}:${port}: ${cause.message}. Without a port (http.port, PLEXUS_HTTP_PORT), each process takes a free one.`,
          {
            cause,
          },
        ),
      ),
    );
    // Without a host, Node.js listens on IPv6 and IPv4, or on IPv4 alone if the machine has no IPv6.
    server.listen({ port, ...(host !== "::" && { host }) }, resolve);
  });
  server.unref();
  const { port: taken } = server.address() as AddressInfo;
  const reachable = host === "0.0.0.0" || host === "::" ? hostname() : host;
  return {
    url: `http://${reachable.includes(":") ? `[${reachable}]` : reachable}:${taken}`,
    server,
    close: () => new Promise((resolve) => server.close(resolve).closeAllConnections()),
  };
}

let processMetrics: Registry | undefined;

/** Returns Node's default metrics. They are created once per process, because their observers can never be removed. */
function ofProcess(): Registry {
  if (processMetrics === undefined) {
    processMetrics = new Registry();
    collectDefaultMetrics({ register: processMetrics });
    new Gauge({
      name: "plexus_process_start_time_seconds",
      help: "When the process started, by the name of its container or machine",
      labelNames: ["hostname"],
      registers: [processMetrics],
    }).set({ hostname: hostname() }, Math.round(Date.now() / 1_000 - process.uptime()));
  }
  return processMetrics;
}

async function scrape(registry: Registry): Promise<string> {
  return (await registry.metrics()) + (await ofProcess().metrics());
}

async function answer(
  url: string,
  response: ServerResponse,
  registry: Registry,
  readiness: () => Readiness,
): Promise<void> {
  const send = (status: number, type: string, body: string): void => {
    response.writeHead(status, { "content-type": type }).end(body);
  };
  try {
    switch (url.split("?", 1)[0]) {
      case "/metrics":
        if (response.req.headers.accept?.includes("openmetrics-text") && hasExemplars(registry)) {
          send(200, Registry.OPENMETRICS_CONTENT_TYPE, await openMetrics(registry, ofProcess()));
        } else send(200, registry.contentType, await scrape(registry));
        return;
      case "/livez":
        send(200, "text/plain", "ok\n"); // liveness only means that the event loop responds
        return;
      case "/readyz": {
        const state = readiness();
        send(state.ready ? 200 : 503, "application/json", `${JSON.stringify(state)}\n`);
        return;
      }
      default:
        send(404, "text/plain", "/metrics /livez /readyz\n");
    }
  } catch (error) {
    send(500, "text/plain", `${String(error)}\n`);
  }
}
