import { MeshError, didYouMean, quote, toMs, toTimerMs, type Duration } from "@plexus/core";
import type { MessageMetadata } from "./message-metadata.ts";
import { PAGE_HISTORIES } from "./ui-request.ts";

/** The signed-in user. A missing `user` means that nobody is signed in. */
export type ChatOwner =
  | { readonly user: string | null | undefined; readonly tenant?: string | null | undefined }
  | null
  | undefined;

/** The options of `chatHandler`. */
export interface ChatHandlerOptions<Context = unknown> {
  /**
   * Returns the signed-in user, whose conversations the request may access. Without a user the response is 401. Do not read the body. While
   * a stream is open, the function is called again every 10 s, and the stream ends unless the user and tenant are the same.
   */
  readonly owner: (request: Request) => ChatOwner | Promise<ChatOwner>;
  /** Returns the `context` of a message that the user sends or regenerates, such as their plan. Do not read the body. */
  readonly context?: (
    request: Request,
    owner: { readonly user: string; readonly tenant: string | undefined },
  ) => Context | Promise<Context>;
  /** Adds fields to the `metadata` of a turn's message, at the turn's start and at its end. It runs again for each reload. */
  readonly messageMetadata?: MessageMetadata;
  /**
   * A page whose messages differ from the stored ones gets `CONFLICT`. The default, `"strict"`, also refuses what may come from a
   * cleared page or a stale tab. `"recent"` accepts that, so an edit may abandon messages unseen. `"ignored"` compares nothing.
   */
  readonly pageHistory?: "strict" | "recent" | "ignored";
  /** Maximum request body size in bytes. `useChat` sends all of its messages each time, with their files. Default 16 MiB. */
  readonly maxBodyBytes?: number;
  /**
   * Maximum duration of a response. Set it below the time limit of a serverless function. The turn continues, and `followChat` resumes its
   * answer. Default 1 hour. An event stream ends within 20 s in any case.
   */
  readonly maxStreamTime?: Duration;
  /**
   * The other origins whose pages may send, stop and delete, such as `["https://app.example.com"]`. `[]` allows only the route's own.
   * Default: your server's CORS policy decides, and requests that bypass CORS, such as forms, are refused. It sets no CORS headers.
   */
  readonly origins?: readonly string[];
  /** Rate limit for each user of this handler. `per` is 1 s unless given. Default 3,000 requests a minute. */
  readonly rate?: { readonly requests: number; readonly per?: Duration };
  /** Maximum number of requests and streams that one user may have open at this handler. Default 1,000. */
  readonly maxOpen?: number;
}

const OPTIONS = [
  "owner",
  "context",
  "messageMetadata",
  "pageHistory",
  "maxBodyBytes",
  "maxStreamTime",
  "origins",
  "rate",
  "maxOpen",
];
const RATE = { requests: 3_000, per: "1m" } as const;
const MAX_OPEN = 1_000;
const MAX_BODY_BYTES = 16 * 1_048_576;
/** A shorter stream could end before it has delivered anything. */
const MIN_STREAM_MS = 1_000;

/** Fills in the defaults. Throws `INVALID_INPUT` for an option that cannot be used. */
export function checkHandlerOptions(options: ChatHandlerOptions) {
  if (typeof options?.owner !== "function") {
    throw invalid(
      "chatHandler needs { owner: (request) => ({ user }) }, so that each person reaches only their own conversations.",
    );
  }
  checkKeys("chatHandler", options, OPTIONS);
  const { owner, maxBodyBytes = MAX_BODY_BYTES, maxStreamTime = "1h" } = options;
  const { context, origins, rate = RATE, maxOpen = MAX_OPEN } = options;
  const { messageMetadata, pageHistory = "strict" } = options;
  if (!PAGE_HISTORIES.includes(pageHistory)) {
    throw invalid(`pageHistory is one of ${PAGE_HISTORIES.join(", ")}, not ${quote(pageHistory)}.`);
  }
  if (messageMetadata !== undefined && typeof messageMetadata !== "function") {
    throw invalid("messageMetadata is a function, such as ({ at }) => ({ at }).");
  }
  if (context !== undefined && typeof context !== "function") {
    throw invalid(
      "context is a function, such as (request, { user }) => ({ plan: planOf(user) }).",
    );
  }
  for (const [name, value] of Object.entries({
    maxBodyBytes,
    maxOpen,
    "rate.requests": rate?.requests,
  })) {
    if (!(value >= 1)) throw invalid(`${name} is a number of 1 or more, not ${quote(value)}.`);
  }
  checkKeys("The rate of chatHandler", rate, ["requests", "per"]);
  const per = toMs(rate.per ?? "1s");
  if (per === 0) throw invalid("rate.per is a duration above 0.");
  if (origins !== undefined && !(Array.isArray(origins) && origins.every(isOrigin))) {
    throw invalid(
      `origins is a list such as ["https://app.example.com"], without paths or wildcards, not ${quote(origins)}.`,
    );
  }
  const maxStreamMs = toTimerMs(maxStreamTime);
  if (maxStreamMs < MIN_STREAM_MS) {
    throw invalid(`maxStreamTime is a duration of "1s" or more, not ${quote(maxStreamTime)}.`);
  }
  return {
    owner,
    context,
    messageMetadata,
    pageHistory,
    maxBodyBytes,
    maxStreamMs,
    origins,
    rate: { requests: rate.requests, per },
    maxOpen,
  };
}

/** Apps in a web view have origins with schemes of their own, such as `capacitor://localhost`. */
function isOrigin(text: string): boolean {
  const url = URL.parse(text);
  return url !== null && text === `${url.protocol}//${url.host}` && !text.includes("*");
}

function checkKeys(subject: string, given: object, known: readonly string[]): void {
  const key = Object.keys(given).find((one) => !known.includes(one));
  if (key === undefined) return;
  const advice = didYouMean(key, known) || ` It takes ${known.join(", ")}.`;
  throw invalid(`${subject} has no option ${quote(key)}.${advice}`);
}

function invalid(text: string): MeshError {
  return new MeshError("INVALID_INPUT", text);
}
