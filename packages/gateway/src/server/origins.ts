import type { IncomingMessage, ServerResponse } from "node:http";
import { quote } from "@plexus/core";
import { isLoopback } from "../base/addresses.ts";
import { Refusal } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";
import { deliversEvent } from "./event-paths.ts";

const DNS_NAME = /^[\w-]+(\.[\w-]+)+$/;
const FORWARDING =
  /^(forwarded|via|x-forwarded-.*|(x-real|x-client|true-client|cf-connecting)-ip)$/;

/** Refuses a request that a proxy has passed on. For a gateway that trusts whoever reaches it. */
export function assertNotForwarded(headerNames: readonly string[]): void {
  const header = headerNames.find((name) => FORWARDING.test(name));
  if (header === undefined) return;
  const text = `A gateway without callers serves only its own machine, and the header ${header} says that this request was forwarded. Its operator can admit callers with the option callers.`;
  throw new Refusal(403, "UNAUTHORIZED", text);
}

/** Checks the Host and Origin headers, which keeps out unlisted web pages, including those that use DNS rebinding. */
export class Origins {
  readonly #hosts: ReadonlySet<string>;
  readonly #origins: ReadonlySet<string>;
  readonly #scheme: string;
  readonly #trustsAll: boolean;
  #lastHost = "localhost";

  constructor({ url, hosts, cors, tls, callers }: Settings) {
    this.#hosts = new Set(url === undefined ? hosts : [...hosts, new URL(url).hostname]);
    this.#origins = new Set(url === undefined ? cors : [...cors, url]);
    this.#trustsAll = callers === undefined;
    this.#scheme = tls ? "https" : "http";
  }

  /** Checks a request, and throws a `Refusal` if it is not allowed. Returns false for a CORS preflight, which it has answered. */
  admit(request: IncomingMessage, response: ServerResponse): boolean {
    const { headers, method } = request;
    const { host = "", origin } = headers;
    if (this.#trustsAll) assertNotForwarded(Object.keys(headers));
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
    // CloudEvents' Web Hooks 1.0 (section 2.1) has the sender's DNS name here, and 1.0.1 in another
    // header. A browser's origin has a scheme.
    if (DNS_NAME.test(origin) && deliversEvent(request)) return true;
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
