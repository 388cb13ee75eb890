import { Refusal, quote } from "@plexus/core";

const SAFE_METHODS = new Set(["GET", "HEAD", "OPTIONS"]);
/** A page of any site can post these types without asking the server first. */
const FORM_TYPE = /^\s*(?:application\/x-www-form-urlencoded|multipart\/form-data|text\/plain)/i;

/**
 * Refuses with 403 a request that changes something, if a page of a foreign origin has sent it (cross-site request forgery).
 * @param origins the other origins that may. Without the list, the server's CORS policy decides, and only requests that bypass
 * CORS are refused: forms, beacons, `no-cors` fetches, and another site's posts with cookies that have had no preflight.
 */
export function assertOrigin(request: Request, origins: readonly string[] | undefined): void {
  if (SAFE_METHODS.has(request.method) || isOwn(request)) return;
  const origin = request.headers.get("origin") ?? "null";
  if (origins ? origins.includes(origin) : usesCors(request)) return;
  const text = `Pages of ${quote(origin)} may not change this chat. Its operator can list them in the option origins.`;
  throw new Refusal(403, "UNAUTHORIZED", text);
}

/** True for a page of the server's own origin, and for a client that is not a browser. */
function isOwn({ headers, url }: Request): boolean {
  // The browser's own verdict also holds behind a proxy that changes the host. Browsers send it only to HTTPS and localhost.
  const site = headers.get("sec-fetch-site");
  if (site !== null) return site === "same-origin" || site === "none";
  const origin = headers.get("origin");
  if (origin === null) return true;
  const forwarded = headers.get("x-forwarded-host")?.split(",")[0]!.trim();
  const hosts = [forwarded, headers.get("host"), new URL(url).host];
  return URL.canParse(origin) && hosts.includes(new URL(origin).host);
}

function usesCors({ method, headers }: Request): boolean {
  const [mode, type] = [headers.get("sec-fetch-mode"), headers.get("content-type")];
  const isTyped = type !== null && !FORM_TYPE.test(type);
  if (mode !== null) {
    // A script's bare POST has no preflight. CORS then hides only the response, and the user's cookie has already had its effect.
    const isPreflighted = method !== "POST" || isTyped || headers.has("authorization");
    const isForged = headers.get("sec-fetch-site") === "cross-site" && headers.has("cookie");
    return mode === "cors" && (isPreflighted || !isForged);
  }
  if (type !== null) return isTyped;
  // Over plain HTTP, a bare POST may come from the server's own page behind a proxy that hides the public host.
  return method !== "POST" || headers.get("sec-fetch-site") !== "cross-site";
}
