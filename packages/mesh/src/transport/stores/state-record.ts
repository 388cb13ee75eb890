import { MeshError, decodePayload, encodePayload, isMeshError } from "@plexus/core";
import type { PersonalKey } from "../../base/personal-key.ts";

/** One process's last write to a key, before the current record. */
export interface PastWrite {
  readonly by: string;
  readonly op: number;
  readonly revision: number;
}

/**
 * The stored record of a key in a shared state. Each write carries over the list of earlier writers, so that a writer whose confirmation
 * was lost can find out whether its write was applied, even after later writes.
 */
export interface StateRecord {
  readonly key: string;
  /** The value, or undefined if the key was removed. */
  readonly value: unknown;
  /** The `mesh.client` id of the connection that wrote the record. */
  readonly by: string;
  /** The write's serial number among that connection's writes. */
  readonly op: number;
  /** The highest fencing token that any write to the key has carried, or 0. */
  readonly fence: number;
  /** The value's time to live in ms, or 0 for none. */
  readonly ttlMs: number;
  /** The last write of each other writer, newest first. */
  readonly past: readonly PastWrite[];
}

/** A record and the sequence of the write that put it there. */
export interface StoredState {
  readonly record: StateRecord;
  readonly revision: number;
  /** When the record was stored, in milliseconds since the epoch by the broker's clock. */
  readonly storedAt: number;
}

/** The outcome of an unconfirmed write: its revision, `false` if it was not applied, or `unknown` after too many other writers. */
export type WriteOutcome = number | false | "unknown";

const VERSION = 1;
const MAX_PAST = 32; // counts writers, not writes; each takes about 25 bytes

/** The list of past writes that a write on top of `base` must carry. */
export function carriedOver(base: StoredState | undefined, by: string): PastWrite[] {
  if (base === undefined) return [];
  const { record, revision } = base;
  const writes = [{ by: record.by, op: record.op, revision }, ...record.past];
  return writes.filter((write) => write.by !== by).slice(0, MAX_PAST);
}

/**
 * Determines from a later record whether the write `op` of the writer `by` was applied.
 * @param expected the revision on which that write was conditional
 */
export function writeOutcomeOf(
  { record, revision }: StoredState,
  by: string,
  op: number,
  expected = 0,
): WriteOutcome {
  const own = [{ ...record, revision }, ...record.past].find((write) => write.by === by);
  if (own !== undefined) return own.op > op ? "unknown" : own.op === op && own.revision;
  const oldest = record.past[MAX_PAST - 1];
  return oldest !== undefined && oldest.revision > expected ? "unknown" : false;
}

export function encodeState({ key, value, by, op, fence, ttlMs, past }: StateRecord): Uint8Array {
  const kept = value === undefined ? [] : [value];
  const writes = past.map((write) => [write.by, write.op, write.revision]);
  // Copy the bytes, because the next encoding overwrites the codec's buffer.
  return encodePayload([VERSION, key, kept, by, op, fence, ttlMs, writes]).slice();
}

/** Decodes a state record. Throws `BAD_MESSAGE` if the data is not one. */
export function decodeState(data: Uint8Array): StateRecord {
  const fields = decodePayload(data);
  if (!Array.isArray(fields) || fields[0] !== VERSION) {
    throw new MeshError("BAD_MESSAGE", "This is no record of a shared state.");
  }
  const [, key, kept, by, op, fence, ttlMs, writes] = fields as [
    number,
    string,
    unknown[],
    string,
    number,
    number,
    number,
    [string, number, number][],
  ];
  const past = writes.map(([who, what, revision]) => ({ by: who, op: what, revision }));
  return { key, value: kept[0], by, op, fence, ttlMs, past };
}

/** Like {@link decodeState}, but an untrusted record gets the error as its value, so that it is never mistaken for a missing one. */
export function readState(data: Uint8Array, keyOf: () => string | undefined): StateRecord {
  try {
    return decodeState(data);
  } catch (error) {
    const key = keyOf();
    if (key === undefined || !isMeshError(error, "UNTRUSTED")) throw error;
    return { key, value: error, by: "", op: 0, fence: 0, ttlMs: 0, past: [] };
  }
}

const ENCRYPTED = "=encrypted";

/** The encrypted form in which a forgettable state's record stores its value. */
export function encryptedValue(key: PersonalKey, value: unknown): unknown {
  return { [ENCRYPTED]: key.encryptValue(value) };
}

/** The bytes of an {@link encryptedValue}; undefined if the record has another value. */
export function ciphertextIn({ value }: StateRecord): Uint8Array | undefined {
  const bytes = (value as Record<string, unknown> | null | undefined)?.[ENCRYPTED];
  return bytes instanceof Uint8Array ? bytes : undefined;
}
