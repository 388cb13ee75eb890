import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { randomUUID, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { hostname } from "node:os";
import { MeshError } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import { writeError } from "../server/exchange.ts";
import type { ForwardOptions } from "./options.ts";

/** Longer than clients keep an idle connection, so that they never send on a closed one. */
const KEEP_ALIVE_MS = 120_000;
/** A port that cannot be opened is no fault of the work, which therefore waits. */
const PORT_TAKEN = { retryAfterMs: 1_000 };
/** Keeps a server out of the scope of the handler that happens to start it. */
const outsideHandlers = AsyncLocalStorage.snapshot();

/** Answers a request that has the right token. `path` follows the address. */
type Serve = (path: string, request: IncomingMessage, response: ServerResponse) => void;

interface Opened {
  readonly token: string;
  readonly serve: Serve;
  /** The handler's async context. Binding `serve` to it would cost each event several times more. */
  readonly scope: AsyncResource;
}

/** Where the service reaches its host during one request. Disposing ends the address. */
export interface Address extends Disposable {
  readonly url: string;
  readonly token: string;
}

/** The refusal after which a service can only end its handler. Clients do not retry a 410. */
export function ended(why: string): Refusal {
  return new Refusal(
    410,
    "CANCELED",
    `${why} The host will call the handler again if it is needed.`,
  );
}

/** One port with the addresses of all running executions. It does not keep the process alive. */
export class Addresses {
  static readonly #ports = new Map<string, Promise<Addresses>>();
  readonly #open = new Map<string, Opened>();
  readonly #url: string;

  /** Returns the process's server for these options, which starts at the first call. */
  static on({ host = "127.0.0.1", port = 0, url }: ForwardOptions["listen"] = {}) {
    const name = `${host} ${port} ${url}`;
    const listen = async (): Promise<Addresses> => {
      const server = createServer({ keepAliveTimeout: KEEP_ALIVE_MS }).unref();
      await once(server.listen({ host, port, backlog: 4_096 }), "listening").catch(
        (cause: Error) => {
          Addresses.#ports.delete(name);
          const text = `forward() cannot listen on ${host}: ${cause.message}`;
          throw new MeshError("CONFLICT", text, { retryable: true, details: PORT_TAKEN });
        },
      );
      const own = `http://${nameOf(host)}:${(server.address() as AddressInfo).port}`;
      const addresses = new Addresses(url?.replace(/\/$/, "") ?? own);
      server.on("connection", (socket) => socket.unref());
      server.on("request", (request, response) => addresses.#take(request, response));
      return addresses;
    };
    return Addresses.#ports.getOrInsertComputed(name, () => outsideHandlers(listen));
  }

  private constructor(url: string) {
    this.#url = url;
  }

  /** Opens an address, whose requests run in the async context of the calling handler. */
  open(serve: Serve): Address {
    // Clients log URLs, so the path alone admits nobody.
    const [id, token] = [randomUUID(), randomUUID()];
    this.#open.set(id, { token, serve, scope: new AsyncResource("forward") });
    return { url: `${this.#url}/${id}`, token, [Symbol.dispose]: () => void this.#open.delete(id) };
  }

  #take(request: IncomingMessage, response: ServerResponse): void {
    const [, id = "", path = ""] = /^\/([^/?]*)([^?]*)/.exec(request.url!) ?? [];
    const address = this.#open.get(id);
    response.setHeader("x-should-retry", "false"); // the host has made all retries that can help
    if (!address) return writeError(response, ended("No running execution has this address."));
    const { authorization = request.headers["x-api-key"] } = request.headers;
    const token = Buffer.from(String(authorization).replace(/^Bearer /i, ""));
    if (token.length === address.token.length && timingSafeEqual(token, Buffer.from(address.token)))
      return address.scope.runInAsyncScope(address.serve, undefined, path, request, response);
    const text = 'Send the token of this execution as "Authorization: Bearer <token>".';
    writeError(response, new Refusal(401, "UNAUTHORIZED", text));
  }
}

function nameOf(host: string): string {
  if (host === "0.0.0.0" || host === "::") return hostname();
  return host.includes(":") ? `[${host}]` : host;
}
