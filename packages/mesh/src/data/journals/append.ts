import {
  MeshError,
  encodeChecked,
  escapeKey,
  ofOperation,
  packEvent,
  toMs,
  unpackEvent,
  type Duration,
  type Journal,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { validateKey } from "../../base/key.ts";
import type { EventId } from "./record.ts";
import { DEDUPE_MS } from "../../transport/stores/journal-store.ts";
import { newId } from "../../runtime/runtime.ts";
import { ENCRYPTION_BYTES } from "../../base/personal-key.ts";

/** The condition for an append: the sequence of the key's last append, "none" if the key must be empty, or "any" for no check. */
export type Expected = number | "none" | "any";

/** Options of an append. */
export interface AppendOptions {
  /** The key's expected last append. Default "any". With any other value, a retry with the same `id` is recognized however late. */
  readonly expected?: Expected;
  /**
   * The ids of the events or messages that caused these events. Default: the key's last event that this process has appended or read, and
   * the event or message whose handler is running.
   */
  readonly parents?: readonly EventId[];
  /**
   * Idempotency key, unique within the journal key: an append that is retried with the same id is not stored again. Readers see it
   * escaped or hashed unless it is 1 to 128 printable ASCII characters without spaces. Default: a new id.
   */
  readonly id?: EventId;
  /** How long to keep trying to store the append. Default 30 s, at most 2 min. */
  readonly timeout?: Duration;
  readonly signal?: AbortSignal;
}

/** One of several appends that are stored atomically. */
export interface AppendOf<Event> extends Pick<AppendOptions, "expected" | "parents" | "id"> {
  readonly key: string;
  readonly events: Event | readonly Event[];
}

/** The result of a successful append. */
export interface Appended {
  readonly key: string;
  /** The sequence shared by all events of this append. Pass it as `expected` in the key's next append. */
  readonly sequence: number;
  /** The ids of the appended events. */
  readonly ids: readonly EventId[];
}

/** A validated and encoded append that is ready to be written. */
export interface Append {
  readonly key: string;
  /** The key, escaped for use as a subject token. */
  readonly token: string;
  readonly id: EventId;
  readonly count: number;
  /** The key's expected last sequence. Undefined means no check, and 0 means that the key must be empty. */
  readonly expected: number | undefined;
  readonly parents: readonly EventId[] | undefined;
  /** The chain of messages that has caused the append, which its followers continue. */
  readonly lineage: Uint8Array | undefined;
  readonly trace: string | undefined;
  /** The encoded events. */
  readonly payload: Uint8Array;
  /** True if the writer must encrypt the events, so that their key can be forgotten. */
  readonly forgettable: boolean;
  /** An upper estimate of the message's size in bytes. */
  readonly bytes: number;
}

const DEFAULT_TIMEOUT_MS = 30_000;
const ID = /^[!-~]{1,128}$/;
const OVERHEAD = 1_024; // bytes for the envelope and headers, not counting key, id and parents

/** Checks and encodes an append. Throws `INVALID_INPUT`, `INVALID_CONTRACT`, `UNENCODABLE` or `MESSAGE_TOO_LARGE`. */
export function prepareAppend(
  { name, types, forgettable = false }: Journal,
  maxPayload: number,
  {
    key,
    events,
    expected = "any",
    parents,
    id: given = newId(),
  }: AppendOf<{ type: string; data: unknown }>,
  { lineage, trace }: Pick<Append, "lineage" | "trace">,
): Append {
  validateKey(key);
  const list = Array.isArray(events) ? events : [events];
  const ensure = (condition: boolean, text: string): void => {
    if (!condition) throw ofOperation(new MeshError("INVALID_INPUT", `Journal ${name}: ${text}.`));
  };
  ensure(list.length > 0, "an append has at least one event");
  ensure(typeof given === "string" && given !== "", "an id is a non-empty string");
  const id = ID.test(given) ? given : escapeKey(given);
  const known = expected === "none" || expected === "any";
  ensure(
    known || (Number.isSafeInteger(expected) && expected >= 1),
    'expected is a sequence, "none" or "any"',
  );
  const packed = list.map(({ type, data }) => packEvent(types.record(type, data)));
  const check = (sent: unknown): void => {
    if (sent === packed) return;
    // Encoding changed some values, so validate the events in the form that readers will decode.
    for (const [type, data] of (sent as unknown[]).map(unpackEvent)) types.record(type, data);
  };
  const payload = Buffer.from(encodeChecked(packed, check)); // copy, because the encoder reuses its buffer
  const extra = [...(parents ?? []), id, id, key, key, key];
  const encryption = forgettable ? list.length * ENCRYPTION_BYTES : 0;
  const bytes =
    payload.length + encryption + OVERHEAD + extra.reduce((sum, text) => sum + text.length + 4, 0);
  if (bytes > maxPayload) {
    throw new MeshError(
      "MESSAGE_TOO_LARGE",
      `Journal ${name}: ${list.length} events of ${bytes} bytes do not fit the broker's limit of ${maxPayload}. Append fewer at a time, or raise max_payload.`,
    );
  }
  const sequence = expected === "none" ? 0 : expected === "any" ? undefined : expected;
  const token = escapeKey(key);
  return {
    key,
    token,
    id,
    count: list.length,
    expected: sequence,
    parents,
    lineage: bytes + (lineage?.length ?? 0) <= maxPayload ? lineage : undefined,
    trace,
    payload,
    forgettable,
    bytes,
  };
}

/** The monotonic time (ms) until which an append may be retried. It is capped at the broker's deduplication window. */
export function appendDeadline(timeout: Duration | undefined): number {
  const timeoutMs = timeout === undefined ? DEFAULT_TIMEOUT_MS : toMs(timeout);
  return nowMs() + Math.min(timeoutMs, DEDUPE_MS);
}
