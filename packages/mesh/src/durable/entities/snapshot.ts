import { decodePayload, type Entity } from "@plexus/core";
import type { Logger } from "../../base/log.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import { snapshotPrints } from "../../data/journals/fold-print.ts";
import { readCommand } from "../../data/partitions/record.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";

/** The state of a key, folded up to one of its records. */
export interface Snapshot {
  /** Identifies the code that has folded the state. Other code ignores the snapshot, and folds anew. */
  readonly contract: string;
  readonly version: number;
  readonly state: unknown;
  readonly remembered: readonly (readonly [id: string, sequence: number])[];
  readonly lastDurable?: { readonly id: string; readonly sequence: number } | undefined;
}

const prints = new WeakMap<Entity, (key: string) => string>();

/** The `contract` of a snapshot that this code has folded. */
export function printOf(contract: Entity, key: string): string {
  return prints.getOrInsertComputed(contract, () => snapshotPrints(contract, key))(key);
}

/** Returns undefined if other code has folded the snapshot, or if it is unreadable. */
export function readSnapshot(
  contract: Entity,
  key: string,
  data: Uint8Array,
  personal: PersonalKey | undefined,
  log: Logger,
): Snapshot | undefined {
  try {
    const snapshot = decodePayload(personal?.decrypt(data) ?? data) as Snapshot;
    const state = contract.state.safeParse(snapshot.state);
    if (snapshot.contract !== printOf(contract, key) || !state.success) return undefined;
    return { ...snapshot, state: state.data, remembered: [...new Map(snapshot.remembered)] };
  } catch (error) {
    log.warn({ err: error, key }, "unreadable snapshot ignored");
    return undefined;
  }
}

/** Whether this is the snapshot's last record. A power cut can lose the record and keep the snapshot. */
export function endsWith({ version, remembered }: Snapshot, record: StoredMessage | undefined) {
  return record?.sequence === version && readCommand(record.data).id === remembered.at(-1)?.[0];
}
