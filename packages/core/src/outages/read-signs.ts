import { resetMs, retryAfterMs, type ResponseHeaders } from "./retry-after.ts";
import { SIGNS, type Meaning, type Sign } from "./signs.ts";

export type Fields = Record<string, unknown>;

/** The meaning of one error, without its causes. */
export interface Reading {
  readonly kind: Meaning;
  /** The evidence, for people: `HTTP 503 from api.example`, or `ECONNREFUSED`. */
  readonly text: string;
  /** The pause that the service has asked for, in ms. */
  readonly afterMs?: number;
}

const MAX_MEMBERS = 24;

/** Looks an error up in {@link SIGNS}. Throws what the error's getters throw. */
export function readSigns(error: Fields, nowMs: number): Reading | undefined {
  const response = isObject(error["response"]) ? error["response"] : error;
  const status = statusOf(error);
  const headers = lowerCased(
    response["headers"] ??
      error["headers"] ??
      error["responseHeaders"] ??
      at(error, "$response.headers")[0],
  );
  const valuesOf = (path: string) =>
    at(/^(status|headers)\b/.test(path) ? { status, headers } : error, path);
  const sign = SIGNS.find(([, fields]) =>
    Object.entries(fields).every(([path, wanted]) => valuesOf(path).some(matcherOf(wanted))),
  );
  if (sign === undefined) return undefined;
  const [kind, fields] = sign;
  const [path, wanted] = Object.entries(fields)[0]!;
  const whole = String(valuesOf(path).find(matcherOf(wanted)));
  const value = wanted instanceof RegExp ? wanted.exec(whole)![0] : whole;
  const named = "metadata" in fields ? `gRPC ${value}` : value;
  const text = path === "status" ? describeResponse(status!, response["url"]) : named;
  const afterMs = askedPauseMs(error, headers, nowMs);
  return { kind, text, ...(afterMs !== undefined && { afterMs: Math.ceil(afterMs) }) };
}

/** The HTTP status of an error or a response. */
export function statusOf(error: Fields): number | undefined {
  const places = [error["status"], error["statusCode"], ...at(error, "$metadata.httpStatusCode")];
  return places.find((one) => typeof one === "number");
}

/** Describes a response by its status and host. The rest of its URL may hold a secret. */
export function describeResponse(status: number, url: unknown): string {
  const host = typeof url === "string" && URL.parse(url)?.host;
  return host ? `HTTP ${status} from ${host}` : `HTTP ${status}`;
}

export function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}

/** Slack's client has the seconds of `Retry-After` in a field, and GitHub names a time of reset. */
function askedPauseMs({ code, retryAfter }: Fields, headers: ResponseHeaders, nowMs: number) {
  const seconds = code === "slack_webapi_rate_limited_error" ? Number(retryAfter) : undefined;
  const isUsedUp = headers["x-ratelimit-remaining"] === "0";
  return retryAfterMs(headers, nowMs, seconds) ?? (isUsedUp ? resetMs(headers, nowMs) : undefined);
}

function matcherOf(wanted: Sign[1][string]): (value: unknown) => boolean {
  if (wanted === true) return () => true;
  if (wanted instanceof RegExp) return (value) => typeof value === "string" && wanted.test(value);
  return (value) => wanted.includes(value as string);
}

/** Returns the values at a path that are neither undefined nor null. */
export function at(root: unknown, path: string): unknown[] {
  let values = [root];
  for (const name of path.split(".")) {
    values = values
      .flatMap((one) => (name === "*" ? membersOf(one) : [(one as Fields)[name]]))
      .filter((one) => one !== undefined && one !== null);
  }
  return values;
}

function membersOf(list: unknown): unknown[] {
  return Array.isArray(list) ? list.slice(0, MAX_MEMBERS) : [];
}

function lowerCased(headers: unknown): ResponseHeaders {
  if (!isObject(headers)) return {};
  const entries =
    Symbol.iterator in headers
      ? [...(headers as Iterable<[string, unknown]>)]
      : Object.entries(headers);
  return Object.fromEntries(entries.map(([name, value]) => [name.toLowerCase(), String(value)]));
}
