import { randomUUID } from "node:crypto";
import { RESULT, decodeCopy, fingerprint, type EffectRecord, type Intent } from "@plexus/core";
import type { FollowUp } from "./follow-up.ts";
import { WAIVED } from "./refused-send.ts";
import type { SendEntry } from "./send-group.ts";

/** Named like the copy of a result, which every release knows to be no effect. */
const RECORD = `${RESULT}0 @sent-`;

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

/** Returns the name and the value of a record with these entries. */
export async function recordOf(entries: readonly KeptEntry[]): Promise<[string, StoredSend[]]> {
  const stored = entries.map(async (entry): Promise<StoredSend> => {
    const { key, state, isWaived = false, result, cipher } = entry;
    const send = { group: fingerprint(key), intent: { ...entry.intent, value: printOf(entry) } };
    if (cipher === undefined) return { ...send, state, isWaived, result };
    const encrypted = result && (await cipher())?.encrypt(result);
    return { ...send, state, isWaived, encrypted: encrypted ?? entry.encrypted };
  });
  return [RECORD + randomUUID(), await Promise.all(stored)];
}

/** Reads the sends of earlier executions, by the hash of their group. */
export function entriesIn(records: readonly EffectRecord[]): Map<string, KeptEntry[]> {
  const sends = new Map<string, StoredSend>();
  for (const record of records) {
    if (record.name.startsWith(RECORD))
      for (const one of record.value() as StoredSend[]) sends.set(one.intent.id, one);
    else if (record.name === WAIVED)
      for (const [id, one] of sends) sends.set(id, { ...one, isWaived: true });
  }
  const groups = Map.groupBy(sends.values(), ({ group }) => group);
  return new Map(Array.from(groups, ([group, all]) => [group, all.map(entryOf)]));
}

function entryOf(stored: StoredSend): KeptEntry {
  const { intent, state, isWaived } = stored;
  const blocks = state !== "unsent" && !isWaived;
  return { ...stored, key: "", value: intent.value, blocks, isInDoubt: state === "open" };
}
