import { tryParseJson, type ResponseHeaders } from "@plexus/core";

/** The details of a failure, collected from anywhere in a provider's response body. */
export interface ErrorBody {
  /** The provider's messages, innermost first, because a gateway's "Provider returned error" explains nothing. */
  readonly messages: readonly string[];
  /** Every code, type, status and reason in the body, verbatim. */
  readonly codes: readonly string[];
  /** Names of the request's settings that the provider objects to. */
  readonly params: readonly string[];
  /** An HTTP status inside the body, from an error sent with status 200 or from the provider behind a gateway. */
  readonly status: number | undefined;
  /** The retry delay that the provider asks for. */
  readonly wait: string | number | undefined;
  /** Headers that the provider repeats in the body, as OpenRouter does with its rate limit headers. */
  readonly headers: ResponseHeaders;
  /** True if the body is an HTML page, which comes from a proxy or a login and not from the API. */
  readonly html: boolean;
}

/** Groq's message for an object that the output limit has truncated. */
export const TOKENS_USED_UP = /^max completion tokens reached/m;

const MAX_DEPTH = 6;
const MAX_PARTS = 200;
const MAX_PARSED = 64 * 1024;

/** Field names that hold messages, codes and nested errors, across all providers and gateways in `table.ts`. */
const MESSAGES = [
  "message",
  "Message",
  "error_description",
  "msg",
  "detail",
  "title",
  "reason_message",
];
const CODES = [
  "code",
  "type",
  "status",
  "reason",
  "error_code",
  "error_type",
  "limit_source",
  "statusCode",
];
const LAYERS = [
  "error",
  "errors",
  "message",
  "details",
  "detail",
  "metadata",
  "raw",
  "innererror",
  "body",
  "response",
];
const PARAMS = ["param", "loc"];
const WAITS = ["retryDelay", "retry_after", "retry_after_seconds", "retryAfter"];
/** Fields that say when a rate limit resets. The first is relative, so clock skew does not affect it. */
const RESETS = ["resets_in_seconds", "resets_at", "reset_at"];

/** Parses the body of an error response, which may be any JSON, plain text or HTML. Never throws. */
export function readErrorBody(body: unknown): ErrorBody {
  const found = new Found();
  const html =
    typeof body === "string" && /^\s*<(?:!doctype|!--|html|head|title|body|h1|\?xml)/i.test(body);
  if (html) found.messages.push(pageText(body));
  else found.visit(body, 0);
  return {
    messages: found.messages.toReversed(),
    codes: found.codes,
    params: found.params,
    status: found.status,
    wait: found.wait,
    headers: found.headers,
    html,
  };
}

/** Whether the body of a successful response reports an error. */
export function holdsError(body: unknown): boolean {
  if (typeof body !== "object" || body === null) return false;
  if (Array.isArray(body)) return body.some(holdsError);
  const { error, object, type } = body as Record<string, unknown>;
  const told = error !== undefined && error !== null && error !== false && error !== "";
  return told || object === "error" || type === "error";
}

class Found {
  readonly messages: string[] = [];
  readonly codes: string[] = [];
  readonly params: string[] = [];
  status: number | undefined;
  wait: string | number | undefined;
  readonly headers: Record<string, string> = {};
  #parts = 0;

  /** Collects the error fields of this level, then those of the nested levels. */
  visit(value: unknown, depth: number): void {
    if (depth > MAX_DEPTH || ++this.#parts > MAX_PARTS) return;
    if (typeof value === "string") return this.#text(value, depth);
    if (Array.isArray(value)) {
      for (const one of value) this.visit(one, depth + 1);
      return;
    }
    if (typeof value !== "object" || value === null) return;
    const own = value as Record<string, unknown>;
    // Pydantic's "Field required" is useless without the field's path.
    const place = Array.isArray(own["loc"]) ? ` (at ${own["loc"].filter(isValue).join(".")})` : "";
    for (const name of MESSAGES) {
      if (typeof own[name] === "string") this.#text(own[name] + place, depth + 1);
    }
    for (const name of CODES) this.#code(own[name]);
    for (const name of PARAMS) this.#param(own[name]);
    if ("flagged_input" in own) this.codes.push("content_filter"); // OpenRouter's moderation
    // Groq's field holds either the model's own output, which must not affect the classification, or the `TOKENS_USED_UP` sentence.
    const generated = own["failed_generation"];
    if (typeof generated === "string" && TOKENS_USED_UP.test(generated))
      this.messages.push(generated);
    for (const name of WAITS) if (isValue(own[name])) this.wait ??= own[name];
    for (const [name, header] of Object.entries(own["headers"] ?? {})) this.#header(name, header);
    for (const name of RESETS) this.#header("x-ratelimit-reset", own[name]);
    for (const name of LAYERS) {
      const layer = own[name];
      if (typeof layer === "object" || (typeof layer === "string" && !MESSAGES.includes(name))) {
        this.visit(layer, depth + 1);
      }
    }
  }

  /** Records a message, or descends into it if it is JSON: gateways forward the upstream provider's error as a string. */
  #text(text: string, depth: number): void {
    const trimmed = text.trim();
    if (/^[[{]/.test(trimmed) && trimmed.length <= MAX_PARSED) {
      const parsed = tryParseJson(trimmed);
      if (parsed !== undefined) return this.visit(parsed, depth + 1);
    }
    if (trimmed !== "" && !this.messages.includes(trimmed)) this.messages.push(trimmed);
  }

  #code(code: unknown): void {
    if (typeof code !== "string" && typeof code !== "number") return;
    const number = Number(code);
    if (Number.isInteger(number) && number >= 400 && number < 600) this.status = number;
    else if (code !== "") this.codes.push(String(code));
  }

  #header(name: string, value: unknown): void {
    if (isValue(value)) this.headers[name.toLowerCase()] ??= String(value);
  }

  #param(param: unknown): void {
    // Pydantic's `loc` is a path: ["body", "seed"].
    const name: unknown = Array.isArray(param) ? param.findLast((one) => one !== "body") : param;
    if (typeof name === "string" && name !== "") this.params.push(name);
  }
}

function isValue(value: unknown): value is string | number {
  return typeof value === "string" || typeof value === "number";
}

/** The title or visible text of an HTML page, on one line. */
function pageText(html: string): string {
  const start = html.slice(0, MAX_PARSED);
  const title = /<title[^<>]*>([^<]*)/i.exec(start)?.[1] ?? "";
  const text = title.trim() === "" ? start.replace(/<[^<>]*>/g, " ") : title;
  return text.replace(/\s+/g, " ").trim();
}
