import type { IncomingMessage, ServerResponse } from "node:http";
import { quote } from "@plexus/core";
import { isLoopback } from "../base/addresses.ts";
import { Refusal } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";

/** Keeps web pages out that are not listed, also those that have pointed their own name at this machine. */
export class Origins {
  readonly #hosts: ReadonlySet<string>;
  readonly #origins: ReadonlySet<string>;
  readonly #scheme: string;
  #lastHost = "localhost";

  constructor({ url, hosts, cors, tls }: Settings) {
    this.#hosts = new Set(url === undefined ? hosts : [...hosts, new URL(url).hostname]);
    this.#origins = new Set(url === undefined ? cors : [...cors, url]);
    this.#scheme = tls ? "https" : "http";
  }

  /** Throws a `Refusal`. False: it was a browser's preflight, and is answered. */
  admit({ headers, method }: IncomingMessage, response: ServerResponse): boolean {
    const { host = "", origin } = headers;
    if (host !== this.#lastHost) {
      const name = host.replace(/:\d+$/, "").toLowerCase();
      if (!isLoopback(name) && !this.#hosts.has(name)) {
        throw new Refusal(
          403,
          "UNAUTHORIZED",
          `This gateway does not serve the host ${quote(name)}. Its operator can name it in url or hosts.`,
        );
      }
      this.#lastHost = host;
    }
    if (origin === undefined || origin === `${this.#scheme}://${host}`) return true;
    if (!this.#origins.has(origin)) {
      throw new Refusal(
        403,
        "UNAUTHORIZED",
        `Pages of ${quote(origin)} may not call this gateway. Its operator can list them in cors.`,
      );
    }
    response.setHeader("access-control-allow-origin", origin);
    response.setHeader("access-control-expose-headers", "*");
    response.setHeader("vary", "origin");
    if (method !== "OPTIONS") return true;
    response.writeHead(204, {
      "access-control-allow-methods": "GET, POST, PUT, DELETE",
      "access-control-allow-headers": "authorization, *",
      "access-control-max-age": "600",
    });
    response.end();
    return false;
  }
}
