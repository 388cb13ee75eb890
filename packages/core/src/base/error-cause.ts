import { types } from "node:util";
import type { Outage } from "../outages/failure-facts.ts";
import { isUnclear, outageOf } from "../outages/outage.ts";
import { describeResponse } from "../outages/read-signs.ts";
import { truncate } from "./truncate.ts";
import { withoutSecrets } from "./secrets.ts";

/** The serialized form of one cause of an error. It has only texts and a retry delay: no stack, and no other property. */
export interface WireCause {
  readonly name?: string;
  readonly message: string;
  /** The error's code, such as `ECONNREFUSED` or the code of a Plexus error. */
  readonly code?: string;
  /**
   * The `details.retryAfterMs` of a retryable Plexus error, kept so that a temporary refusal is still recognized when a handler wraps it.
   */
  readonly retryAfterMs?: number;
  /** The outage that this cause or a deeper one states. Only the first cause has it. @internal */
  readonly outage?: Outage;
  /** Set if this cause or a deeper one is a 500, a timeout or the like. Only the first cause has it. @internal */
  readonly unclear?: true;
  readonly cause?: WireCause;
  /** The members of an AggregateError. */
  readonly errors?: readonly WireCause[];
}

// These limits keep a chain of causes below about 4 KB, so that an error with its causes still fits wherever the bare error did.
const MAX_DEPTH = 8;
const MAX_LINKS = 12;
const MAX_ERRORS = 4; // per AggregateError
const MAX_TEXT = 1_000;
const MAX_ALL_TEXT = 3_000;
const MAX_NAME = 60;
const MAX_KEYS = 8;

interface Budget {
  links: number;
  text: number;
  readonly seen: Set<unknown>;
}

/** Serializes an error's chain of causes. Returns undefined if the error has no cause. Never throws. */
export function describeCause(error: object): WireCause | undefined {
  const budget = newBudget();
  budget.seen.add(error);
  const cause = property(error, "cause");
  return cause === undefined ? undefined : describe(cause, budget, 1);
}

/** Rebuilds errors from a received chain of causes, dropping malformed and excess parts. `make` builds one error of the chain. */
export function reviveCause(
  wire: unknown,
  make: (link: WireCause & { readonly name: string }) => Error,
): Error | undefined {
  const read = describe(wire, newBudget(), 1); // a peer's chain gets the same limits as a local one
  return read && revive(read, make);
}

/** True for any error, including errors from another realm. */
export function isError(value: unknown): value is Error {
  try {
    return types.isNativeError(value) || value instanceof Error;
  } catch {
    return false; // a proxy that was revoked
  }
}

/**
 * Formats the causes of an error for terminals and logs, one per line. Skips a cause that only repeats the line before.
 * @param error a MeshError, or the result of its `toJSON`
 */
export function causeLines(error: {
  readonly message: string;
  readonly cause?: unknown;
}): string[] {
  const lines: string[] = [];
  let above = error.message;
  const add = (cause: WireCause, indent: string): void => {
    const text = lineOf(cause);
    if (text !== "" && !repeats(cause, above)) {
      lines.push(indent + text);
      above = text;
    }
    if (cause.cause !== undefined) add(cause.cause, indent);
    for (const one of cause.errors ?? []) add(one, `${indent}- `);
  };
  const cause = describeCause(error);
  if (cause !== undefined) add(cause, "");
  return lines;
}

/**
 * Formats an error's message as one line, and appends the root cause and the outage if they add information: "fetch failed" alone helps nobody.
 * @param error a MeshError, or the result of its `toJSON`
 * @param most the maximum length in characters; a long message is cut to make room for the cause
 */
export function withRootCause(
  error: { readonly message: string; readonly cause?: unknown },
  most = 300,
): string {
  const line = rootCauseLine(error, most);
  const evidence = outageOf(error)?.text;
  if (evidence === undefined || line.includes(evidence)) return line;
  const suffix = ` (${flat(evidence).slice(0, most / 2)})`;
  return line.slice(0, most - suffix.length) + suffix;
}

function rootCauseLine(error: { readonly message: string }, most: number): string {
  const message = flat(withoutSecrets(error.message.slice(0, 4 * most)));
  let root: WireCause | undefined;
  for (let link = describeCause(error); link; link = link.cause ?? link.errors?.[0])
    if (lineOf(link) !== "") root = link;
  const cut = message.slice(0, most);
  if (root === undefined || repeats({ ...root, message: flat(root.message) }, cut)) return cut;
  // Omit a root cause that is just the wrapped error itself, and differs from the message only by truncation or a code.
  const begun = flat(root.message).slice(0, 40);
  if (begun !== "" && cut.includes(begun)) return cut;
  const cause = ` (caused by ${flat(lineOf(root)).slice(0, Math.floor(most / 2))})`;
  return message.slice(0, most - cause.length) + cause;
}

function flat(text: string): string {
  return text.replace(/\s+/g, " ");
}

function repeats({ name, message, code }: WireCause, above: string): boolean {
  const coded = code === undefined || name === "MeshError" || above.includes(code);
  return message !== "" && coded && above.includes(message);
}

export function lineOf({ name, message, code }: WireCause): string {
  const text = message === "" ? (code ?? "") : message;
  const told = name === undefined || name === "Error" || text === "" ? text : `${name}: ${text}`;
  return code === undefined || told.includes(code) ? told : `${told} (${code})`;
}

function describe(cause: unknown, budget: Budget, depth: number): WireCause | undefined {
  if (cause === undefined || cause === null || depth > MAX_DEPTH) return undefined;
  if (budget.links === 0 || budget.text <= 0) return undefined;
  budget.links--;
  if (typeof cause !== "object" && typeof cause !== "function") {
    // oxlint-disable-next-line no-base-to-string -- only primitives get here, including symbols
    return { message: take(budget, String(cause), MAX_TEXT) };
  }
  if (budget.seen.has(cause)) return undefined;
  budget.seen.add(cause);
  const name = property(cause, "name");
  const message = property(cause, "message");
  const code = property(cause, "code");
  const told = typeof message === "string" ? message : isError(cause) ? "" : keysOf(cause);
  const outage = depth === 1 && outageOf(cause);
  const link = {
    ...(typeof name === "string" && name !== "" ? { name: take(budget, name, MAX_NAME) } : {}),
    message: take(budget, told, MAX_TEXT),
    ...(typeof code === "string" || typeof code === "number"
      ? { code: take(budget, String(code), MAX_NAME) }
      : {}),
    ...(name === "MeshError" && waitOf(cause)),
    ...(outage && { outage }),
    ...(depth === 1 && isUnclear(cause) && { unclear: true as const }),
  };
  const next = describe(property(cause, "cause"), budget, depth + 1);
  const errors = describeAll(property(cause, "errors"), budget, depth + 1);
  return { ...link, ...(next && { cause: next }), ...(errors.length > 0 && { errors }) };
}

/** Reads `retryAfterMs` from a Plexus error or from its serialized form. */
function waitOf(cause: object): Pick<WireCause, "retryAfterMs"> {
  const holder = property(cause, "retryable") === true ? property(cause, "details") : cause;
  const ms = property(holder as object, "retryAfterMs");
  return typeof ms === "number" && Number.isFinite(ms) ? { retryAfterMs: ms } : {};
}

function describeAll(errors: unknown, budget: Budget, depth: number): WireCause[] {
  const described: WireCause[] = [];
  try {
    if (!Array.isArray(errors)) return described;
    for (let i = 0; i < Math.min(errors.length, MAX_ERRORS); i++) {
      const one = describe(errors[i], budget, depth);
      if (one !== undefined) described.push(one);
    }
  } catch {
    // Ignore a list that throws when it is read.
  }
  return described;
}

function revive(
  { name = "Error", cause, errors, outage, unclear, ...link }: WireCause,
  make: Parameters<typeof reviveCause>[1],
): Error {
  const { message } = link;
  const error = make({ name, ...link });
  // Replace the stack trace, which would show where the error was rebuilt instead of where it was thrown.
  define(error, "stack", message === "" ? name : `${name}: ${message}`);
  if (outage !== undefined) define(error, "outage", outage);
  if (unclear) define(error, "unclear", unclear);
  if (cause !== undefined) define(error, "cause", revive(cause, make));
  if (errors !== undefined) {
    define(
      error,
      "errors",
      errors.map((one) => revive(one, make)),
    );
  }
  return error;
}

function define(error: Error, name: string, value: unknown): void {
  Object.defineProperty(error, name, { value, writable: true, configurable: true });
}

function newBudget(): Budget {
  return { links: MAX_LINKS, text: MAX_ALL_TEXT, seen: new Set() };
}

function take(budget: Budget, text: string, most: number): string {
  // Redact before truncating, because half a secret would not be recognized. Text far beyond the limit is not scanned.
  const clean = withoutSecrets(text.slice(0, 4 * most));
  const length = Math.min(most, Math.max(0, budget.text));
  budget.text -= Math.min(clean.length, length);
  return truncate(clean, length);
}

/** Reads a property of a thrown value. Returns undefined if its getter throws. */
export function property(from: object, name: string): unknown {
  try {
    return (from as Record<string, unknown>)[name];
  } catch {
    return undefined;
  }
}

/** Describes a non-error object by its keys alone, because its values may be secret or unbounded. */
function keysOf(value: object): string {
  try {
    if (value instanceof Response) return describeResponse(value.status, value.url);
    if (Array.isArray(value)) return `a list of ${value.length}`;
    const keys = Object.keys(value);
    const more = keys.length > MAX_KEYS ? ", …" : "";
    return `an object with ${keys.slice(0, MAX_KEYS).join(", ") || "no keys"}${more}`;
  } catch {
    return "an object";
  }
}
