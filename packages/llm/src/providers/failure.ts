import { resetMs, retryAfterMs, truncate, tryParseJson, type ResponseHeaders } from "@plexus/core";
import {
  APICallError,
  EmptyResponseBodyError,
  InvalidArgumentError,
  InvalidPromptError,
  InvalidResponseDataError,
  JSONParseError,
  LoadAPIKeyError,
  LoadSettingError,
  NoContentGeneratedError,
  TypeValidationError,
  UnsupportedFunctionalityError,
} from "@ai-sdk/provider";
import { OVERLOADED, waitInMessage } from "./families/answer-texts.ts";
import { holdsError, readErrorBody, type ErrorBody } from "../base/error-body.ts";
import { mapValues } from "../base/fields.ts";
import { Failure } from "../base/failure.ts";
import type { ProviderFamily } from "./families/family.ts";
import { unlessProven, verdict } from "./verdict.ts";
import { OTHER_API } from "./wires/api-choice.ts";

/** The provider that failed, and the function that removes secrets from its messages. */
export interface FailureContext {
  readonly family: ProviderFamily;
  readonly redact: (text: string) => string;
}

const NO_RESPONSES =
  " (This needs the Responses API, which the address, the key and the deployment's `api` must allow.)";
/** Matches a URL in which the baseUrl already ends in an operation's path, before the path that Plexus appends. */
const TWO_OPERATIONS =
  /(\/(?:responses|(?:chat\/)?completions|messages|embeddings))\/(?:chat\/completions$|messages$|models\/)/;
const UNREACHED =
  /^(?:ECONNREFUSED|ENOTFOUND|EAI_AGAIN|E(?:HOST|NET)UNREACH)$|CONNECT_TIMEOUT|CERT/;
const MAX_TEXT = 500;
const MAX_BODY = 2_000; // characters of the response body that an error's `cause` keeps

/** Classifies any error from the AI SDK as a `Failure`. */
export function toFailure(error: unknown, context: FailureContext): Failure {
  if (error instanceof Failure) return error;
  if (APICallError.isInstance(error)) return ofCall(error, context);
  if (LoadAPIKeyError.isInstance(error)) {
    const variable = /\b[A-Z]+(?:_[A-Z]+)+\b/.exec(error.message)?.[0];
    const text = `there is no API key${variable === undefined ? "" : `: set ${variable}`}.`;
    return new Failure("auth", text, { cause: error, general: true });
  }
  if (LoadSettingError.isInstance(error))
    return new Failure("auth", clip(error.message), { general: true });
  if (InvalidArgumentError.isInstance(error)) {
    const why = TypeValidationError.isInstance(error.cause) ? issuesOf(error.cause) : "";
    return new Failure("request", clip(context.redact(`${error.message}${why}`)));
  }
  if (InvalidPromptError.isInstance(error) || UnsupportedFunctionalityError.isInstance(error)) {
    return new Failure("request", clip(context.redact(error.message)), { cause: error });
  }
  if (
    EmptyResponseBodyError.isInstance(error) ||
    InvalidResponseDataError.isInstance(error) ||
    JSONParseError.isInstance(error) ||
    NoContentGeneratedError.isInstance(error) ||
    TypeValidationError.isInstance(error)
  ) {
    return malformed(withoutKeys(error, context));
  }
  if (!isBroken(error)) return malformed(withoutKeys(error, context));
  return broken(error, withoutKeys(error, context), context);
}

function broken(error: unknown, cause: unknown, { redact }: FailureContext): Failure {
  const root = rootOf(error);
  return new Failure("network", `the connection broke (${redact(root)}).`, {
    cause,
    general: UNREACHED.test(root),
  });
}

/** Which provider options a schema has refused, and why. */
function issuesOf({ cause }: TypeValidationError): string {
  const { issues = [] } = Object(cause) as { issues?: { path: unknown[]; message: string }[] };
  return issues.map(({ path, message }) => ` – ${path.join(".")}: ${message}`).join("");
}

/** Details of the HTTP response that carried an error, if the error was a response of its own. */
interface ErrorResponse {
  readonly status?: number;
  readonly headers?: ResponseHeaders;
  readonly cause?: unknown;
  readonly url?: string;
}

/** Classifies an error object that arrived as a response body or inside a stream. */
export function failureOfErrorObject(
  body: unknown,
  context: FailureContext,
  { status = 200, headers, cause, url }: ErrorResponse = {},
): Failure {
  const aws = headers?.["x-amzn-errortype"]?.split(":")[0];
  const read = readErrorBody(body);
  const told = aws === undefined ? read : { ...read, codes: [...read.codes, aws] };
  const words = clip(context.redact(errorTextOf(told)));
  const all = { ...told.headers, ...headers };
  const statedMs = retryAfterMs(all, Date.now(), told.wait);
  const askedMs = statedMs ?? retryAfterMs({}, Date.now(), waitInMessage(words));
  const kind = verdict(context.family, status, told, askedMs !== undefined);
  const waitMs = askedMs ?? (kind === "rateLimit" ? resetMs(all, Date.now()) : undefined);
  const shown = status === 200 ? told.status : status;
  const asked = url && (status === 404 || status === 405) ? addressOf(url, context) : undefined;
  const at = asked === undefined ? "" : ` at ${asked.address}`;
  const http = shown === undefined ? "" : `HTTP ${shown}${at}: `;
  const busyBy = (texts: readonly string[], ms: number | undefined) =>
    kind === "server" &&
    (shown === 503 || shown === 529 || ms !== undefined || OVERLOADED.test(texts.join(" ")));
  const busy = busyBy([...told.codes, ...told.messages], askedMs);
  const otherwise =
    unlessProven(kind, context.family, status, told) ??
    (busy && !busyBy(told.codes, statedMs) ? kind : undefined);
  const hint = OTHER_API.test(words) ? NO_RESPONSES : (asked?.hint ?? "");
  return new Failure(kind, `${http}${words || "the provider does not say why."}${hint}`, {
    cause: cause ?? new Error(words),
    status: shown,
    retryAfterMs: waitMs,
    busy,
    otherwise,
  });
}

function ofCall(error: APICallError, context: FailureContext): Failure {
  if (error.cause instanceof Failure) return error.cause; // the parser of events has refused the stream
  const { statusCode: status, responseHeaders: headers, responseBody } = error;
  // For a Responses API error sent with status 200, the SDK invents a status and leaves the body parsed.
  const answer: unknown = responseBody;
  if (typeof answer === "object" && answer !== null) {
    return "error" in answer && holdsError(answer)
      ? failureOfErrorObject({ error: answer.error }, context, { headers: headers ?? {} })
      : malformed(undefined);
  }
  const cause = presentable(error, context.redact);
  if (status === undefined) return broken(error, cause, context);
  const body =
    responseBody === undefined ? undefined : (tryParseJson(responseBody) ?? responseBody);
  if (status < 400) {
    if (holdsError(body))
      return failureOfErrorObject(body, context, { headers: headers ?? {}, cause });
    // The status reported success, but the body was cut off or malformed.
    return isBroken(error.cause)
      ? new Failure("network", `the answer broke off (${rootOf(error)}).`, { cause, begun: true })
      : typeof body === "string"
        ? notAnAnswer(body, cause, context)
        : malformed(cause);
  }
  const told = body === undefined || body === "" ? error.message : body;
  return failureOfErrorObject(told, context, {
    status,
    headers: headers ?? {},
    cause,
    url: error.url,
  });
}

/** The requested URL without its query, which may hold a key, and a hint about a likely mistake in `baseUrl`. */
function addressOf(url: string, { family, redact }: FailureContext) {
  const address = clip(redact(url.replace(/[?#].*$/s, "")));
  const other = TWO_OPERATIONS.exec(address)?.[1];
  if (other !== undefined) {
    return {
      address,
      hint: ` (Take ${other} off baseUrl: Plexus does not use that API with this provider.)`,
    };
  }
  const version = /\/v\d\w*$/.exec(family.baseUrl ?? "")?.[0];
  const complete = version === undefined || url.includes(`${version}/`);
  return { address, hint: complete ? "" : ` (Should baseUrl end in ${version}?)` };
}

/** Removes API keys from an error, because the SDK's errors quote the input that they could not parse. */
function withoutKeys(error: unknown, { redact }: FailureContext): unknown {
  for (let one = error; one instanceof Error; one = one.cause) {
    if (redact(one.message) !== one.message) return new Error(clip(redact(one.message)));
  }
  return error;
}

/** The error text of a response body. The upstream provider's messages come before a gateway's. */
function errorTextOf({ messages, codes, params, html }: ErrorBody): string {
  const said = messages.join(" – ") || codes.join(", ");
  const unnamed = params.filter((name) => !said.includes(name));
  const text = unnamed.length === 0 ? said : `${said} (${unnamed.join(", ")})`;
  return html ? `a page instead of an answer: “${text}”` : text;
}

/** The SDK's error without the request, which holds the whole conversation, and without keys. */
function presentable(error: APICallError, redact: (text: string) => string): APICallError {
  const { statusCode, responseHeaders, responseBody, cause, isRetryable } = error;
  return new APICallError({
    message: clip(redact(error.message)),
    url: redact(error.url),
    requestBodyValues: {},
    cause: cause instanceof Error && isBroken(cause) ? cause : undefined,
    isRetryable,
    ...(statusCode === undefined ? {} : { statusCode }),
    ...(responseHeaders && { responseHeaders: mapValues(responseHeaders, redact) }),
    ...(responseBody === undefined
      ? {}
      : { responseBody: redact(responseBody).slice(0, MAX_BODY) }),
  });
}

/** The failure for a response whose body is text instead of an answer. */
export function notAnAnswer(body: string, cause: unknown, context: FailureContext): Failure {
  return malformed(withoutKeys(cause, context), context.redact(pageOf(body)));
}

function malformed(cause: unknown, page = ""): Failure {
  const seen = page === "" ? "" : ` It is a page: “${clip(page)}”.`;
  const text = `the answer does not have the format of this provider's API.${seen}`;
  return new Failure("malformed", text, { cause });
}

function pageOf(body: string): string {
  const { html, messages } = readErrorBody(body);
  return html ? messages.join(" ") : "";
}

/** Whether an error means a broken connection: fetch's TypeError ("fetch failed", "terminated"), or a socket error. */
function isBroken(error: unknown): boolean {
  for (let one = error; one instanceof Error; one = one.cause) {
    if (one instanceof TypeError || ("code" in one && typeof one.code === "string")) return true;
  }
  return false;
}

/** The code or message of an error's root cause, such as `ECONNRESET`. */
function rootOf(error: unknown): string {
  let root = error;
  while (root instanceof Error && root.cause !== undefined) root = root.cause;
  if (!(root instanceof Error)) return String(root);
  return "code" in root ? String(root.code) : clip(root.message);
}

/** Shortens a provider's message to one line without control characters. */
function clip(text: string): string {
  const line = text.replace(/[\s\p{Cc}]+/gu, " ").trim();
  return truncate(line, MAX_TEXT);
}
