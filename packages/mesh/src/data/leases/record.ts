import { DEFAULT_TTL_MS, isTtl } from "./expiry.ts";

/** The value in the bucket while a lease is held. A free lease has an empty value. */
export interface LeaseRecord {
  /** The holder's connection: `mesh.client`. */
  readonly holder: string;
  /** The holder's name, as given to `connect`. */
  readonly name: string;
  /** A unique id that distinguishes separate acquisitions by the same process. */
  readonly nonce: string;
  /** How long the record stays valid after a process has seen it written. */
  readonly ttlMs: number;
  /** The sequence of the write that acquired the lease. Absent in that write itself, where it is not yet known. */
  readonly token?: number;
  /** Set if the lease backs a lock. */
  readonly lock?: LockRecord;
}

/** The extra fields in the lease record of a lock. */
export interface LockRecord {
  readonly name: string;
  /** Why the holder needs the lock, shown to waiting callers. */
  readonly intent: string;
  /** When the lock was acquired, in milliseconds since the epoch by the holder's clock. */
  readonly since: number;
}

/** The holder of a lease or the leader of an election, as far as this process knows. */
export interface Leader {
  /** The `mesh.client` id of the holder's connection. */
  readonly holder: string;
  /** The holder's name, as given to `connect`. */
  readonly name: string;
  /** The holder's fencing token. */
  readonly token: number;
}

/** The record of a free lease. */
export const FREE = new Uint8Array(0);

/** Stands in for an unreadable record. A newer version may have written it, so the lease counts as held while it is renewed. */
const UNREADABLE: LeaseRecord = {
  holder: "unknown",
  name: "unknown",
  nonce: "",
  ttlMs: DEFAULT_TTL_MS,
};

export function encodeRecord(record: LeaseRecord): Uint8Array {
  return Buffer.from(JSON.stringify(record));
}

/** The record, or undefined if it says that the lease is free. */
export function decodeRecord(value: Uint8Array): LeaseRecord | undefined {
  if (value.length === 0) return undefined;
  try {
    const record = JSON.parse(Buffer.from(value).toString("utf8")) as LeaseRecord;
    const { holder, name, nonce, ttlMs, token, lock } = record;
    const valid =
      [holder, name, nonce].every((text) => typeof text === "string") &&
      typeof ttlMs === "number" &&
      isTtl(ttlMs) &&
      (token === undefined || Number.isSafeInteger(token)) &&
      (lock === undefined || (typeof lock.name === "string" && typeof lock.intent === "string"));
    return valid ? record : UNREADABLE;
  } catch {
    return UNREADABLE;
  }
}
