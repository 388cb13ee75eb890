import {
  Agent,
  request,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type RequestOptions,
} from "node:http";
import { Agent as TlsAgent, request as tlsRequest } from "node:https";
import { urlToHttpOptions } from "node:url";
import {
  MeshError,
  defined,
  isBadRequest,
  isOfOperation,
  isUnclear,
  outageOf,
  truncate,
  withFacts,
} from "@plexus/core";
import { z } from "zod";
import { Refusal } from "../base/errors.ts";
import { parseBody, readBody, stringify } from "./bodies.ts";
import { Failed, codedErrorIn, errorOf } from "./handler-errors.ts";
import { problemsOf } from "./options.ts";

/** Below the idle time of common servers (gunicorn: 2 s), which would reset the next request. */
const IDLE_MS = 1_000;
const PROBE_MS = 2_000;
const EXCERPT = 500;
/** A service sends this header before it starts the handler, and the body after the handler's end. */
const PROTOCOL = "plexus-protocol";

const Answer = z.strictObject({
  output: z.unknown().optional(),
  emit: z
    .array(z.strictObject({ topic: z.string(), value: z.unknown(), key: z.string().nullish() }))
    .nullish(),
});
/** The body of a service's successful response. */
export type Answer = z.output<typeof Answer>;

/** The connection has failed before the response was complete. */
class Unanswered extends Error {}

/** A request that is under way. */
export interface Posted {
  readonly answer: Promise<Answer>;
  readonly service: Service;
  /** Closes the connection, unless the response is complete. */
  close(): void;
}

/** The HTTP service that executes a forwarded handler. */
export class Service {
  /** Names the service in errors. The rest of its URL may hold a secret. */
  readonly name: string;
  /** True while the service is known to send `Plexus-Protocol`, and to cancel through `/watch`. */
  reportsEnds = false;
  readonly #url: URL;
  readonly #target: RequestOptions;
  readonly #request: typeof request;
  readonly #headers: OutgoingHttpHeaders;

  constructor(url: string, secret: string | undefined) {
    this.#url = new URL(url);
    this.name = `The service at ${this.#url.origin}${this.#url.pathname}`;
    const isTls = this.#url.protocol === "https:";
    const agent = new (isTls ? TlsAgent : Agent)({ keepAlive: true, timeout: IDLE_MS });
    this.#target = { ...urlToHttpOptions(this.#url), method: "POST", agent };
    this.#request = isTls ? tlsRequest : request;
    this.#headers = {
      "content-type": "application/json",
      ...(secret !== undefined && { authorization: `Bearer ${secret}` }),
    };
  }

  post(body: object, traceparent: string | undefined): Posted {
    const headers = { ...this.#headers, ...(traceparent && { traceparent }) };
    const sent = this.#request({ ...this.#target, headers });
    const responded = new Promise<IncomingMessage>((resolve, reject) => {
      sent.on("response", resolve).on("error", reject).end(stringify(body));
    });
    return { answer: this.#answer(responded), service: this, close: () => void sent.destroy() };
  }

  /** The error for an answer outside the protocol or the contract. It uses an attempt, as a bug does. */
  invalid(problem: string): MeshError {
    const text = `${this.name} gave an unusable answer. ${problem}`;
    return new MeshError("INVALID_OUTPUT", text, { retryable: true });
  }

  async #answer(responded: Promise<IncomingMessage>): Promise<Answer> {
    let hasBegun = false;
    try {
      const response = await responded.catch(this.#unanswered);
      hasBegun = PROTOCOL in response.headers;
      this.reportsEnds ||= hasBegun;
      const answer = this.#answerIn(response, await readBody(response).catch(this.#unanswered));
      this.reportsEnds = hasBegun; // a rollback may have brought a plain service back
      return answer;
    } catch (error) {
      if (!hasBegun) throw await this.#withoutHeader(error as Error);
      throw error instanceof Unanswered ? withFacts(error, { service: "died" }) : error;
    }
  }

  /** Marks a failure that says nothing about the work, because no handler has got the request. */
  async #withoutHeader(error: Error & { status?: number }): Promise<Error> {
    if (this.reportsEnds) {
      // A proxy may also refuse this one request, or give up on a handler that has begun. An error
      // with a code of Plexus comes from a plain service.
      const isOwnFault = isBadRequest(error) || isUnclear(error) || isOfOperation(error);
      const isAway = error instanceof Unanswered || !isOwnFault;
      return isAway ? withFacts(error, { service: "away" }) : error;
    }
    if (error.status !== 404 || !(await this.#lacksRoute())) return error;
    return Object.assign(error, {
      outage: { kind: "down", text: `HTTP 404 from ${this.#url.host}` },
    });
  }

  /** Tells a proxy's 404 from that of a handler, which a request with another method never reaches. */
  #lacksRoute(): Promise<boolean> {
    const signal = AbortSignal.timeout(PROBE_MS);
    return new Promise((resolve) => {
      this.#request({ ...this.#target, method: "OPTIONS", signal })
        .on("response", (response) => resolve(response.resume().statusCode === 404))
        .on("error", () => resolve(false))
        .end();
    });
  }

  readonly #unanswered = (cause: NodeJS.ErrnoException): never => {
    if (cause instanceof Refusal) throw this.invalid(cause.message);
    throw new Unanswered(`${this.name} gave no answer: ${cause.code ?? cause.message}`, { cause });
  };

  #answerIn(response: IncomingMessage, bytes: Buffer): Answer {
    const status = response.statusCode!;
    if (status >= 300) throw this.#failure(response, bytes);
    // With another status, an empty body may be that of a service that has died after its headers.
    if (status === 204) return {};
    if (bytes.length === 0) throw this.invalid("The body is empty. Send {}, or the status 204.");
    let json: unknown;
    try {
      json = parseBody(bytes);
    } catch (error) {
      throw this.invalid(`${(error as Error).message} It is ${describe(response, bytes)}`);
    }
    const { data, error } = Answer.safeParse(json ?? {});
    const failed = error && PROTOCOL in response.headers && Failed.safeParse(json).data;
    if (failed) throw errorOf(failed, this.name);
    if (error) throw this.invalid(`It must be { "output", "emit" }: ${problemsOf(error)}`);
    return data;
  }

  /** Makes an error with the fields from which Plexus reads an outage and its `Retry-After`. */
  #failure(response: IncomingMessage, bytes: Buffer): Error {
    const { statusCode: status, headers } = response;
    const said = headers.location ? `a redirect to ${headers.location}` : describe(response, bytes);
    const error = Object.assign(new Error(`${this.name} has answered ${status} with ${said}`), {
      status,
      headers: defined({ "retry-after": headers["retry-after"] }),
      url: this.#url.origin,
    });
    return outageOf(error) ? error : (codedErrorIn(bytes) ?? error);
  }
}

/** Quotes the beginning of a body, and of an HTML page only its text. */
function describe({ headers }: IncomingMessage, bytes: Buffer): string {
  const text = bytes.toString("utf8", 0, 16 * EXCERPT).trim();
  if (text === "") return "an empty body.";
  const isPage = /^<[^]*<\//.test(text) || headers["content-type"]?.includes("html");
  const words = isPage ? text.replaceAll(/<(style|script)[^]*?(<\/\1>|$)|<[^<>]*>/gi, " ") : text;
  const excerpt = truncate(words.replaceAll(/\s+/g, " ").trim(), EXCERPT);
  return `${isPage ? "an HTML page" : "this body"}: ${excerpt}`;
}
