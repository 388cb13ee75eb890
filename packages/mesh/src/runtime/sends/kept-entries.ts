import { randomUUID } from "node:crypto";
import {
  RECORDS,
  decodeCopy,
  fingerprint,
  readName,
  writeName,
  type EffectRecord,
  type Intent,
} from "@plexus/core";
import type { FollowUp } from "./follow-up.ts";
import type { SendEntry } from "./send-group.ts";

/** The stored form of a send. A later one with the same id replaces it. */
interface StoredSend {
  readonly group: string;
  readonly intent: Intent;
  readonly state: "open" | "sent" | "unsent";
  readonly isWaived?: boolean;
  readonly result?: Uint8Array | undefined;
  readonly encrypted?: unknown;
}

/** A send in the memory of an execution. Its hashes are computed only if they are needed. */
export interface KeptEntry extends SendEntry {
  /** The operation, the target and the effect, before they are hashed. */
  key: string;
  readonly intent: Omit<Intent, "value">;
  /** The encoded value, or its fingerprint. */
  value: Uint8Array | string;
  state: StoredSend["state"];
  /** True if a stored record says that the send has taken effect, or may have. */
  isStoredAsSent?: boolean;
  isWaived?: boolean;
  /** The encoded result. */
  result?: Uint8Array | undefined;
  encrypted?: unknown;
  cipher?: FollowUp<unknown>["cipher"];
}

export function printOf(one: Pick<KeptEntry, "value">): string {
  if (typeof one.value !== "string") one.value = fingerprint(decodeCopy(one.value));
  return one.value;
}

/**
 * Selects the entries that a later execution needs. It needs a send without effect only to replace
 * a stored one, or so that another send to its target does not block it.
 */
export function worthStoring(entries: readonly KeptEntry[]): KeptEntry[] {
  const changed = entries.filter((one) => one.state !== "unsent" || one.isStoredAsSent);
  const keys = new Set(changed.map(({ key }) => key));
  return entries.filter(({ key }) => keys.has(key));
}

/** Returns the name and the value of a record with these entries. */
export async function recordOf(entries: readonly KeptEntry[]): Promise<[string, StoredSend[]]> {
  const stored = entries.map(async (entry): Promise<StoredSend> => {
    const { key, state, isWaived = false, result, cipher } = entry;
    entry.isStoredAsSent = state !== "unsent";
    const send = { group: fingerprint(key), intent: { ...entry.intent, value: printOf(entry) } };
    if (cipher === undefined) return { ...send, state, isWaived, result };
    const encrypted = result && (await cipher())?.encrypt(result);
    return { ...send, state, isWaived, encrypted: encrypted ?? entry.encrypted };
  });
  return [writeName({ kind: "keptSends", id: randomUUID() }), await Promise.all(stored)];
}

/**
 * Reads the sends of earlier executions, by the hash of their group.
 * @param isAutomatic true if the waivers do not count, because no operator has asked for the retry
 */
export function entriesIn(
  records: readonly EffectRecord[],
  isAutomatic = false,
): Map<string, KeptEntry[]> {
  const sends = new Map<string, StoredSend>();
  for (const record of records) {
    if (readName(record.name).kind === "keptSends")
      for (const one of record.value() as StoredSend[]) sends.set(one.intent.id, one);
    else if (record.name === RECORDS.waived)
      for (const [id, one] of sends) sends.set(id, { ...one, isWaived: true });
  }
  // A send finds an equal one that has taken effect before one that was refused or has only read.
  const entries = Array.from(sends.values(), (one) => entryOf(one, isAutomatic)).toSorted(
    (a, b) => Number(b.isStoredAsSent) - Number(a.isStoredAsSent),
  );
  return Map.groupBy(entries, ({ group }) => group);
}

function entryOf(stored: StoredSend, isAutomatic: boolean) {
  const { intent, state, isWaived } = stored;
  const isStoredAsSent = state !== "unsent";
  const blocks = isStoredAsSent && (isAutomatic || !isWaived);
  const isInDoubt = state === "open";
  return { ...stored, key: "", value: intent.value, blocks, isInDoubt, isStoredAsSent };
}
