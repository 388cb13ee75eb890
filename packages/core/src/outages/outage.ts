import { at, isObject, readSigns, statusOf, type Fields } from "./read-signs.ts";
import { WRAPPED } from "./signs.ts";
import { failureFacts, type Outage } from "./failure-facts.ts";

const KINDS = ["down", "rate-limit", "trial", "lone-failure"] as const;
const MAX_ERRORS = 24;
const MAX_TEXT = 100;

/** Reads an outage from the fields of an error and its causes, and never from a message. */
export function outageOf(error: unknown, nowMs = Date.now()): Outage | undefined {
  let byBreaker: Outage | undefined;
  try {
    for (const one of chainOf(error)) {
      const ofRun = received(detailsOfRun(one)?.["outage"]);
      if (ofRun) return ofRun;
      if (isJudged(one)) continue;
      byBreaker ??= failureFacts(one).outage;
      const found = received(one["outage"]) ?? stated(one, nowMs);
      if (found) return behind(byBreaker, found);
    }
  } catch {
    // An error whose getters throw states nothing.
  }
  return byBreaker;
}

/**
 * Says whether a service has stated an outage, or has failed in a way that leaves open who is at
 * fault. `received` is an unclear failure that another process has met. A breaker has no say here.
 */
export function evidenceOf(error: unknown): "stated" | "unclear" | "received" | undefined {
  let evidence: "unclear" | undefined;
  try {
    for (const one of chainOf(error)) {
      const sent = detailsOfRun(one) ?? (isJudged(one) ? undefined : one);
      if (sent?.["unclear"] === true) return "received";
      if (received(sent?.["outage"])) return "stated";
      const kind = sent === one ? readSigns(one, 0)?.kind : undefined;
      if (kind === "down" || kind === "rate-limit") return "stated";
      if (kind === "unclear") evidence = kind;
    }
  } catch {
    // An error whose getters throw states nothing.
  }
  return evidence;
}

/** True for a 500, a 504, a timeout, a reset connection and their like. */
export function isUnclear(error: unknown): boolean {
  const evidence = evidenceOf(error);
  return evidence === "unclear" || evidence === "received";
}

/** Adds what a breaker knows to the outage that its function's error states. */
function behind(breaker: Outage | undefined, own: Outage): Outage {
  const text = breaker?.service ? `${breaker.service}: ${own.text}` : own.text;
  return { ...own, text, kind: breaker?.kind === "trial" ? "trial" : own.kind };
}

/** True if a service has refused the request itself, and has not stated a rate limit. */
export function isBadRequest(error: unknown, statuses: "content" | "any 4xx" = "content"): boolean {
  const refuses = (one: Fields) =>
    readSigns(one, 0)?.kind === "bad-request" || (statuses === "any 4xx" && isOwn4xx(one));
  try {
    return [...chainOf(error)].some(refuses) && outageOf(error) === undefined;
  } catch {
    return false; // an error whose getters throw states nothing
  }
}

/** A refused login and a timeout concern all requests, so they are not a request's own fault. */
function isOwn4xx(error: Fields): boolean {
  const status = statusOf(error) ?? 0;
  return status >= 400 && status < 500 && ![401, 407, 408].includes(status);
}

/** Yields an error and its causes, the nearest first. */
export function* chainOf(error: unknown): Generator<Fields> {
  const errors = [error].filter(isObject);
  for (let i = 0; i < Math.min(errors.length, MAX_ERRORS); i++) {
    const one = errors[i]!;
    yield one;
    if (!isJudged(one)) errors.push(...causesOf(one).filter(isObject));
  }
}

/** The errors that an error wraps. The AI SDK also lists earlier tries, which no longer matter. */
function causesOf(error: Fields): unknown[] {
  if (error["lastError"]) return [error["lastError"]];
  return WRAPPED.flatMap((path) => at(error, path));
}

/**
 * True for a Plexus error whose causes no longer matter: it is final, the router of models has
 * decided about it, or it is the recorded result of a task or run.
 */
function isJudged({ name, code, retryable, details }: Fields): boolean {
  if (name !== "MeshError") return false;
  // An imported agent reports the outage of its remote side as the cause of an `AGENT_LOST`.
  if (retryable === false && code !== "AGENT_FAILED" && code !== "AGENT_LOST") return true;
  return isObject(details) && ["model", "group", "task", "run"].some((field) => field in details);
}

/** A failed run names its outage if its caller can try again without repeating a step. */
function detailsOfRun({ details }: Fields): Fields | undefined {
  const isOfRun = isObject(details) && "run" in details && !("task" in details);
  return isOfRun ? details : undefined;
}

function stated(error: Fields, nowMs: number): Outage | undefined {
  const found = readSigns(error, nowMs);
  if (found?.kind !== "down" && found?.kind !== "rate-limit") return undefined;
  return { ...found, kind: found.kind };
}

function received(sent: unknown): Outage | undefined {
  if (!isObject(sent)) return undefined;
  const { text, afterMs } = sent;
  const kind = KINDS.find((known) => known === sent["kind"]);
  if (kind === undefined || typeof text !== "string") return undefined;
  const pause = Number.isFinite(afterMs) && { afterMs: Math.max(0, afterMs as number) };
  return { text: text.slice(0, MAX_TEXT), kind, ...pause, received: true };
}
