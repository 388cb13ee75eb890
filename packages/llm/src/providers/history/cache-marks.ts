import { hash } from "node:crypto";
import type { Message, ModelRequest } from "../../base/model.ts";
import { WRITE_PRICE, type PromptCache } from "./cache-rules.ts";

/** How long the provider should cache a prompt. */
export type Ttl = NonNullable<Message["cacheMark"]>;

/** Anthropic rejects a request with more than four cache marks. */
const MAX_MARKS = 4;

/**
 * Whether a later request is likely to start with this one, so that a cache write pays off. That is so if the model may call a tool and get
 * its result, or if a user is talking to the model.
 */
function isLikelyContinued({ messages, tools = [], toolChoice = "auto" }: ModelRequest): boolean {
  if (tools.length > 0 && toolChoice === "auto") return true;
  const answered = messages.some(({ role }) => role === "assistant");
  return answered && (tools.length > 0 || messages.at(-1)?.role !== "tool");
}

/** Whether a request is to use the provider's cache. */
export function wantsCache(request: ModelRequest): boolean {
  const { promptCache, messages } = request;
  if (promptCache !== undefined) return promptCache !== false;
  return isLikelyContinued(request) || messages.some(({ cacheMark }) => cacheMark);
}

/** The most that a request's input can cost, as a multiple of the usual price: all of it may be written to the cache. */
export function writeFactor({ rule, wanted }: PromptCache, request: ModelRequest): number {
  if ((rule !== "marks" && rule !== "paid-key") || wanted === false || !wantsCache(request))
    return 1;
  const long =
    (request.promptCache ?? wanted) === "1h" ||
    request.messages.some((one) => one.cacheMark === "1h");
  return WRITE_PRICE[long && rule === "marks" ? "1h" : "5m"];
}

/** A conversation's cache key, which is the same for all its requests and different for most other conversations. */
export function cacheKey({ messages }: ModelRequest): string {
  const opening = messages.slice(0, messages.findIndex(({ role }) => role === "user") + 1);
  return hash("sha256", JSON.stringify(opening.map((one) => "text" in one && one.text))).slice(
    0,
    32,
  );
}

/** The prompt cache breakpoints to send, by message index: the caller's own `cacheMark`s, or else those that {@link places} chooses. */
export function marksOf(
  messages: readonly Message[],
  request: ModelRequest,
  ttl: Ttl,
): ReadonlyMap<number, Ttl> {
  const own = messages.flatMap(({ cacheMark }, at) => (cacheMark ? [at] : []));
  const chosen =
    own.length > 0 ? own.slice(-MAX_MARKS) : places(messages, isLikelyContinued(request));
  // Anthropic rejects a one-hour mark that follows a shorter mark.
  const lastLong = chosen.findLast((at) => (messages[at]!.cacheMark ?? ttl) === "1h") ?? -1;
  return new Map(chosen.map((at) => [at, at <= lastLong ? "1h" : "5m"]));
}

/**
 * Chooses where to put cache marks. The provider finds only prefixes that an earlier request marked, and searches at most 20 blocks back
 * from a mark. So marks go at:
 * - the end of the system prompt, which other conversations share, and which outlasts a summary;
 * - the end of this request and of the previous request, since a step may have many calls;
 * - the ends of earlier turns, since the facts and tools that were added to a user's request are gone in the next turn.
 */
function places(messages: readonly Message[], continues: boolean): number[] {
  const last = messages.length - 1;
  const system = messages.findIndex(({ role }) => role !== "system") - 1;
  if (!continues) return [system < 0 ? last : system];
  const turns = messages.flatMap(({ role }, at) =>
    role === "assistant" && /user|system/.test(messages[at + 1]?.role ?? "") ? [at] : [],
  );
  const answer = messages.findLastIndex(({ role }) => role === "assistant");
  const before = turns.includes(answer) ? [] : [answer - 1];
  const later = [...turns, ...before, last].filter((at) => at > system && at >= 0);
  return [...(system < 0 ? [] : [system]), ...later.slice(1 - MAX_MARKS)];
}
