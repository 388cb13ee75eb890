import { lookup } from "node:dns";
import { request as plainRequest, type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import { request as tlsRequest } from "node:https";
import { isIP, type LookupFunction } from "node:net";
import { MeshError, isMeshError, ofOperation, quote } from "@plexus/core";
import { isLoopback, isPublicAddress } from "./addresses.ts";
import type { Settings } from "./settings.ts";

export interface OutgoingRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  readonly signal?: AbortSignal | undefined;
  /** Timeout of the whole request. Default 10 s. */
  readonly timeoutMs?: number;
  /** Size limit of the response body, beyond which it is truncated. Default 64 KiB. */
  readonly maxBytes?: number;
}

export interface OutgoingAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

const MAX_URL = 2_048;

/** Sends requests to URLs that callers choose. It guards against SSRF: callers must not reach the gateway's private network. */
export class Outgoing {
  readonly #rules: Settings["outgoing"];

  constructor(rules: Settings["outgoing"]) {
    this.#rules = rules;
  }

  /** Validates a URL as far as possible without DNS. Throws `INVALID_INPUT`. */
  check(address: string): URL {
    const url = address.length > MAX_URL ? null : URL.parse(address);
    if (url === null)
      throw refused("that address", `it is no URL of at most ${MAX_URL} characters`);
    const no = (why: string) => refused(quote(url.host), why);
    if (url.username !== "" || url.password !== "") throw no("the URL holds a user or password");
    const { allow, trust } = this.#rules;
    if (url.protocol.startsWith("http") && trust.includes(url.origin)) return url;
    if (url.protocol !== "https:") throw no("the URL must begin with https://");
    const host = url.hostname.replaceAll(/^\[|[\].]$/g, "");
    if (isIP(host) ? !isPublicAddress(host) : isLoopback(host))
      throw no("it has no public address");
    const covers = (one: string) =>
      one.startsWith("*.") ? host.endsWith(one.slice(1)) : host === one;
    if (allow !== undefined && !allow.some(covers)) throw no("outgoing.allow does not list it");
    return url;
  }

  /** Sends a request without following redirects. Rejects with `INVALID_INPUT` (URL refused), `TIMEOUT`, `CANCELED` or `AGENT_LOST`. */
  async request(address: string, options: OutgoingRequest = {}): Promise<OutgoingAnswer> {
    const url = this.check(address);
    const { method = "GET", headers = {}, body, timeoutMs = 10_000, maxBytes = 65_536 } = options;
    const late = AbortSignal.timeout(timeoutMs);
    const signal = options.signal ? AbortSignal.any([late, options.signal]) : late;
    const send = url.protocol === "https:" ? tlsRequest : plainRequest;
    const guard = this.#rules.trust.includes(url.origin) ? {} : { lookup: publicLookup };
    try {
      const answer = await new Promise<IncomingMessage>((resolve, reject) => {
        // Bypass the shared agent, whose open connections and proxy have not passed the address check.
        send(url, { method, headers, signal, agent: false, ...guard }, resolve)
          .on("error", reject)
          .end(body);
      });
      return {
        status: answer.statusCode!,
        headers: answer.headers,
        body: await firstBytes(answer, maxBytes),
      };
    } catch (cause) {
      if (isMeshError(cause)) throw cause;
      const code = late.aborted ? "TIMEOUT" : signal.aborted ? "CANCELED" : "AGENT_LOST";
      throw ofOperation(
        new MeshError(code, `${url.origin} has not answered.`, { cause, retryable: true }),
      );
    }
  }
}

/** A DNS lookup that allows only public addresses. The socket connects to exactly the checked addresses, which defeats DNS rebinding. */
export const publicLookup: LookupFunction = (host, options, done) => {
  lookup(host, { ...options, all: true }, (error, found) => {
    if (error) done(error, []);
    else if (!found.every(({ address }) => isPublicAddress(address)))
      done(refused(quote(host), "it has no public address"), []);
    else if (options.all) done(null, found);
    else done(null, found[0]!.address, found[0]!.family);
  });
};

async function firstBytes(answer: AsyncIterable<Buffer>, most: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of answer) {
    chunks.push(chunk);
    if ((size += chunk.length) >= most) break;
  }
  return Buffer.concat(chunks, Math.min(size, most));
}

function refused(where: string, why: string): MeshError {
  return new MeshError(
    "INVALID_INPUT",
    `The gateway sends nothing to ${where}: ${why}. Its operator can name exceptions in outgoing.trust.`,
  );
}
