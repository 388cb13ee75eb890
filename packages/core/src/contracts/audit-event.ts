import { MeshError, quote } from "../base/errors.ts";

/** Something that was done or refused. The trail keeps it for ever: it holds no payload, no secret and no id of a person. */
export interface AuditEvent {
  /** Names with dots between them, the general one first: `task.cancel`. */
  readonly action: string;
  /** What it was done to. */
  readonly target: string;
  /** `ok` (the default), `refused`, or an error code. */
  readonly outcome?: string | undefined;
  /** Who did it. Default: the process that records it. */
  readonly actor?: string | undefined;
  /** The connection or address that it came from. Default: that of the process that records it. */
  readonly from?: string | undefined;
  /** The first 16 are kept. */
  readonly details?: Readonly<Record<string, string | number | boolean | undefined>> | undefined;
}

/** An event of bounded size, with its time in milliseconds since the epoch. */
export interface TimedEvent extends AuditEvent {
  readonly at: number;
  readonly outcome: string;
}

const ACTION = /^[\w-]{1,40}(?:\.[\w-]{1,40}){0,3}$/;
const MAX_TEXT = 256;
const MAX_DETAILS = 16;

/** Throws `INVALID_INPUT` for what is no event. */
export function checkAuditEvent(event: AuditEvent): void {
  if (typeof event?.action !== "string" || !ACTION.test(event.action)) {
    throw invalid(`an action such as "invoice.approve", not ${quote(event?.action)}`);
  }
  const { target, outcome = "", actor = "", from = "", details = {} } = event;
  for (const [name, text] of Object.entries({ target, outcome, actor, from })) {
    if (typeof text !== "string") throw invalid(`a text as its ${name}`);
  }
  if (typeof details !== "object" || details === null || !Object.values(details).every(isDetail)) {
    throw invalid("details that are texts, numbers or booleans by name; payloads stay out");
  }
}

/** A copy of an event as the trail keeps it: long texts are cut. */
export function timedEvent(event: AuditEvent, at: number): TimedEvent {
  const { action, target, outcome = "ok", actor, from } = event;
  const details = Object.entries(event.details ?? {})
    .filter(([, value]) => value !== undefined)
    .slice(0, MAX_DETAILS)
    .map(([name, value]) => {
      const plain = typeof value === "boolean" || Number.isFinite(value);
      return [cut(name), plain ? value : cut(value)] as const;
    });
  return {
    at,
    action,
    target: cut(target),
    outcome: cut(outcome),
    ...(actor === undefined ? {} : { actor: cut(actor) }),
    ...(from === undefined ? {} : { from: cut(from) }),
    ...(details.length === 0 ? {} : { details: Object.fromEntries(details) }),
  };
}

function cut(value: unknown): string {
  const text = isDetail(value) ? String(value) : "?"; // from a message, it may be anything
  // By way of bytes, as a slice would keep the whole text in memory.
  return text.length <= MAX_TEXT ? text : `${Buffer.from(text.slice(0, MAX_TEXT - 1)).toString()}…`;
}

function isDetail(value: unknown): boolean {
  return ["string", "number", "boolean", "undefined"].includes(typeof value);
}

function invalid(needed: string): MeshError {
  return new MeshError("INVALID_INPUT", `An entry of the audit trail needs ${needed}.`);
}
