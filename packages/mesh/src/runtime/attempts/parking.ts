// Work is parked if only a host of 0.9.0 can match its records to the handler's calls. It then
// waits under the row `parked` of `decide.ts`.
import {
  ambiguousName,
  readName,
  writeName,
  type EffectRecord,
  type ResultRecords,
} from "@plexus/core";
import type { Peer } from "../directory.ts";
import type { Runtime } from "../runtime.ts";

/** The name of the effect because of which work with these records is parked, if it is. */
export function parkedEffect(records: readonly EffectRecord[]): string | undefined {
  return markedEffect(records) ?? ambiguousName(records);
}

/** The name of the effect because of which a host has parked the work before. */
export function markedEffect(records: readonly Pick<EffectRecord, "name">[]): string | undefined {
  const names = records.map(({ name }) => readName(name));
  return names.flatMap((name) => (name.kind === "parked" ? name.id : []))[0];
}

/**
 * Stores a marker among the records, which a host of 0.9.0 ignores. If the doubt has shown only
 * while the handler ran, the marker keeps it from starting again, and tells `plexus doctor`.
 */
export async function markParked(records: ResultRecords, effect: string): Promise<void> {
  if (markedEffect(await records.earlier()) === undefined)
    await records.keepFirst(writeName({ kind: "parked", id: effect }), true);
}

/** The hosts of a capability or command that can continue parked work. */
export function earlierHosts({ directory }: Runtime, agent: string, capability: string): Peer[] {
  // A host without Plexus announces no features.
  return directory
    .candidates(agent, capability)
    .filter(({ info }) => info.features?.includes("exact-effects") === false);
}
