import { randomUUID } from "node:crypto";
import {
  RECORDS,
  fingerprint,
  readName,
  writeName,
  type EffectRecord,
  type FollowUp,
} from "@plexus/core";
import { printOf, type SendEntry } from "./send-group.ts";

/** The stored form of a send. A later one with the same id replaces it. */
interface StoredSend extends SendEntry {
  readonly group: string;
  readonly intent: SendEntry["intent"] & { readonly at: number };
  isWaived?: boolean;
  /** The encoded result. */
  result?: Uint8Array | undefined;
  readonly encrypted?: unknown;
}

/** A send in the memory of an execution. Its hashes are computed only if they are needed. */
export interface KeptEntry extends Omit<StoredSend, "group"> {
  /** The operation, the target and the effect, before they are hashed. */
  key: string;
  /** True if a stored record says that the send has taken effect, or may have. */
  isStoredAsSent?: boolean;
  cipher?: FollowUp<unknown>["cipher"];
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
    const { key, intent, state, isWaived = false, result, cipher } = entry;
    entry.isStoredAsSent = state !== "unsent";
    const send = { group: fingerprint(key), intent: { ...intent, value: printOf(intent) } };
    const encrypted = entry.encrypted ?? (result && (await cipher?.())?.encrypt(result));
    return { ...send, state, isWaived, ...(cipher || encrypted ? { encrypted } : { result }) };
  });
  return [writeName({ kind: "keptSends", id: randomUUID() }), await Promise.all(stored)];
}

/** Reads the sends of earlier executions, by the hash of their group. */
export function entriesIn(records: readonly EffectRecord[]): Map<string, StoredSend[]> {
  const sends = new Map<string, StoredSend>();
  for (const record of records) {
    if (readName(record.name).kind === "keptSends")
      for (const one of record.value() as StoredSend[]) sends.set(one.intent.id, one);
    else if (record.name === RECORDS.waived)
      for (const [id, one] of sends) sends.set(id, { ...one, isWaived: true });
  }
  // A send finds an equal one that has taken effect before one that was refused or has only read.
  const rank = ({ state }: StoredSend) => Number(state === "unsent");
  const entries = [...sends.values()].toSorted((a, b) => rank(a) - rank(b));
  return Map.groupBy(entries, ({ group }) => group);
}
