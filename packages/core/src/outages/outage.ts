import { resetMs, retryAfterMs, type ResponseHeaders } from "./retry-after.ts";

/** An error's statement that a service takes no requests for now. */
export interface Outage {
  /** The evidence, for people: `HTTP 503 from api.example`, or `ECONNREFUSED`. */
  readonly text: string;
  /** `trial` and `lone-failure` come from a breaker. A lone failure has followed a success. */
  readonly kind: "down" | "rate-limit" | "trial" | "lone-failure";
  /** The pause that the service has asked for, in ms. */
  readonly afterMs?: number;
  /** True if another process has met the outage, and has sent it with its error. */
  readonly received?: true;
  /** The name of the shared `breaker()` that has declared the outage. */
  readonly service?: string | undefined;
}

type Fields = Record<string, unknown>;

/** A 500 or a 504 may be the request's own fault, and may have been billed. */
const UNAVAILABLE: ReadonlySet<unknown> = new Set([502, 503, 529]);
const BAD_REQUEST = {
  content: (status: number) => [400, 413, 422].includes(status),
  // A refused login and a timeout concern all requests.
  "any 4xx": (status: number) => status >= 400 && status < 500 && ![401, 407, 408].includes(status),
};
/** The codes of Node.js and undici for a connection that could not be made. */
const UNREACHABLE: ReadonlySet<unknown> = new Set([
  "ECONNREFUSED",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "UND_ERR_CONNECT_TIMEOUT",
]);
const KINDS = ["down", "rate-limit", "trial", "lone-failure"] as const;
const MAX_ERRORS = 24;
const MAX_TEXT = 100;

const declared = new WeakMap<object, Outage>();

/** Makes an error count as an outage without changing it, so that its catchers see it as it was. */
export function declareOutage(error: unknown, outage: Outage): void {
  if (isObject(error)) declared.set(error, outage);
}

/** Reads an outage from the fields of an error and its causes, and never from a message. */
export function outageOf(error: unknown, nowMs = Date.now()): Outage | undefined {
  let byBreaker: Outage | undefined;
  try {
    for (const one of chainOf(error)) {
      const ofRun = outageOfRun(one);
      if (ofRun) return ofRun;
      if (isJudged(one)) continue;
      byBreaker ??= declared.get(one);
      const found = received(one["outage"]) ?? refused(one, nowMs) ?? unreachable(one);
      if (found) return behind(byBreaker, found);
    }
  } catch {
    // An error whose getters throw states nothing.
  }
  return byBreaker;
}

/** Adds what a breaker knows to the outage that its function's error states. */
function behind(breaker: Outage | undefined, stated: Outage): Outage {
  const text = breaker?.service ? `${breaker.service}: ${stated.text}` : stated.text;
  return { ...stated, text, kind: breaker?.kind === "trial" ? "trial" : stated.kind };
}

/** True if a service has refused the request itself, and has not stated a rate limit. */
export function isBadRequest(error: unknown, statuses: "content" | "any 4xx" = "content"): boolean {
  try {
    const hasStatus = [...chainOf(error)].some((one) => BAD_REQUEST[statuses](statusOf(one) ?? 0));
    return hasStatus && outageOf(error) === undefined;
  } catch {
    return false; // an error whose getters throw states nothing
  }
}

/** Describes a response by its status and host. The rest of its URL may hold a secret. */
export function describeResponse(status: number, url: unknown): string {
  const host = typeof url === "string" && URL.parse(url)?.host;
  return host ? `HTTP ${status} from ${host}` : `HTTP ${status}`;
}

/** Yields an error and its causes, the nearest first. */
function* chainOf(error: unknown): Generator<Fields> {
  const errors = [error].filter(isObject);
  for (let i = 0; i < Math.min(errors.length, MAX_ERRORS); i++) {
    const one = errors[i]!;
    yield one;
    if (!isJudged(one)) errors.push(...causesOf(one).filter(isObject));
  }
}

/** Besides `cause`, the AI SDK has `lastError`, Stripe `detail`, and Octokit `response`. */
function causesOf({ cause, lastError, detail, response, errors }: Fields): unknown[] {
  if (lastError) return [lastError];
  const members: unknown[] = Array.isArray(errors) ? errors.slice(0, MAX_ERRORS) : [];
  return [cause, detail, response, ...members];
}

/**
 * True for a Plexus error whose causes no longer matter: it is final, the router of models has
 * decided about it, or it is the recorded result of a task or run.
 */
function isJudged({ name, code, retryable, details }: Fields): boolean {
  if (name !== "MeshError") return false;
  if (retryable === false && code !== "AGENT_FAILED") return true;
  return isObject(details) && ["model", "group", "task", "run"].some((field) => field in details);
}

/** A failed run names its outage if its caller can try again without repeating a step. */
function outageOfRun({ details }: Fields): Outage | undefined {
  const isOfRun = isObject(details) && "run" in details && !("task" in details);
  return isOfRun ? received(details["outage"]) : undefined;
}

function statusOf({ status, statusCode }: Fields): number | undefined {
  return [status, statusCode].find((one) => typeof one === "number");
}

function refused(error: Fields, nowMs: number): Outage | undefined {
  const status = statusOf(error);
  if (status === undefined) return undefined;
  const response = isObject(error["response"]) ? error["response"] : error;
  const headers = lowerCased(response["headers"] ?? error["headers"] ?? error["responseHeaders"]);
  const toldMs = retryAfterMs(headers, nowMs);
  // GitHub reports a rate limit as 403, with one of these two headers.
  const isUsedUp = headers["x-ratelimit-remaining"] === "0";
  const isLimit = status === 429 || (status === 403 && (isUsedUp || toldMs !== undefined));
  if (!isLimit && !UNAVAILABLE.has(status)) return undefined;
  const afterMs = toldMs ?? (isUsedUp ? resetMs(headers, nowMs) : undefined);
  return {
    text: describeResponse(status, response["url"]),
    kind: isLimit ? "rate-limit" : "down",
    ...(afterMs !== undefined && { afterMs: Math.ceil(afterMs) }),
  };
}

function unreachable({ code, syscall }: Fields): Outage | undefined {
  const isUnreachable = UNREACHABLE.has(code) || (code === "ETIMEDOUT" && syscall === "connect");
  return isUnreachable ? { text: code as string, kind: "down" } : undefined;
}

function received(sent: unknown): Outage | undefined {
  if (!isObject(sent)) return undefined;
  const { text, afterMs } = sent;
  const kind = KINDS.find((known) => known === sent["kind"]);
  if (kind === undefined || typeof text !== "string") return undefined;
  const pause = Number.isFinite(afterMs) && { afterMs: Math.max(0, afterMs as number) };
  return { text: text.slice(0, MAX_TEXT), kind, ...pause, received: true };
}

function lowerCased(headers: unknown): ResponseHeaders {
  if (!isObject(headers)) return {};
  const entries =
    Symbol.iterator in headers
      ? [...(headers as Iterable<[string, unknown]>)]
      : Object.entries(headers);
  return Object.fromEntries(entries.map(([name, value]) => [name.toLowerCase(), String(value)]));
}

function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}
