/** Response headers, their names in lower case. */
export type ResponseHeaders = Readonly<Record<string, string>>;

/** The longest pause that a provider can request, so that a wrong clock cannot disable a deployment for good. */
const MAX_WAIT_MS = 3_600_000;
/** Go's duration format, as in OpenAI's and Groq's headers (`6m0s`, `2m59.56s`, `12ms`), and Google's `34.07s`. */
const DURATION = /^(?:\d+(?:\.\d+)?(?:ms|s|m|h|d))+$/;
const UNIT_MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const DATE_NAMES = /^[A-Za-z]{3,9}, \d|^\d{4}-\d\d-\d\dT/;
const EPOCH_S = 1e9; // about 30 years in seconds: a larger number is a Unix time, not a delay
const EPOCH_MS = 1e12;

/**
 * Returns how long a server, such as a provider or a webhook receiver, asks clients to wait, in ms, or undefined if it does not say. Uses
 * the first readable of `retry-after-ms`, `Retry-After` (seconds or a date, RFC 9110, 10.2.3) and `body` ({@link readWait}).
 */
export function retryAfterMs(
  headers: ResponseHeaders | undefined,
  nowMs: number,
  body?: string | number,
): number | undefined {
  const own = headers ?? {};
  const clockMs = clockOf(own, nowMs);
  const exact = own["retry-after-ms"];
  const wait =
    (exact === undefined ? undefined : readWait(`${exact.trim()}ms`, clockMs)) ??
    readWait(own["retry-after"], clockMs) ??
    readWait(body, clockMs);
  return wait === undefined ? undefined : Math.min(Math.max(0, wait), MAX_WAIT_MS);
}

/** Returns the server's time from its `Date` header, if any. Comparing its dates with that makes clock skew irrelevant. */
function clockOf(headers: ResponseHeaders, nowMs: number): number {
  const sentMs = Date.parse(headers["date"] ?? "");
  return Number.isNaN(sentMs) ? nowMs : sentMs;
}

/** Parses a delay into ms. Accepts seconds, a duration such as `6m0s`, a date, or a Unix time. */
function readWait(told: string | number | undefined, nowMs: number): number | undefined {
  const text = String(told ?? "").trim();
  if (text === "") return undefined;
  const number = Number(text);
  if (Number.isFinite(number)) {
    if (number >= EPOCH_MS) return number - nowMs;
    return number >= EPOCH_S ? number * 1_000 - nowMs : number * 1_000;
  }
  if (DURATION.test(text)) {
    let sum = 0;
    for (const [, amount, unit] of text.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h|d)/g)) {
      sum += Number(amount) * UNIT_MS[unit as keyof typeof UNIT_MS];
    }
    return sum;
  }
  // `Date.parse` reads nearly anything as some date.
  const date = DATE_NAMES.test(text) ? Date.parse(text) : Number.NaN;
  return Number.isNaN(date) ? undefined : date - nowMs;
}

/**
 * Returns the ms until the exhausted rate limits reset (`x-ratelimit-reset-*`, `anthropic-ratelimit-*-reset`). If the headers do not say
 * which are exhausted, uses the earliest reset. Call it only for responses that report a reached limit, as all have these headers.
 */
export function resetMs(headers: ResponseHeaders, nowMs: number): number | undefined {
  const clockMs = clockOf(headers, nowMs);
  const usedUp: number[] = [];
  const others: number[] = [];
  for (const [name, value] of Object.entries(headers)) {
    if (!name.includes("ratelimit") || !name.includes("reset")) continue;
    const wait = readWait(value, clockMs);
    if (wait === undefined || wait <= 0) continue;
    const left = headers[name.replace("reset", "remaining")];
    if (left === undefined) others.push(wait);
    else if (Number(left) <= 0) usedUp.push(wait);
  }
  if (usedUp.length === 0 && others.length === 0) return undefined;
  return Math.min(usedUp.length > 0 ? Math.max(...usedUp) : Math.min(...others), MAX_WAIT_MS);
}
