import { MeshError, isAssistantContract, isIsolated, type Entity } from "@plexus/core";
import { sharedHistory } from "../../transport/stores/entity-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";

/**
 * The layout that an entity's first host records for all later hosts. Isolation is stored in the partition count, as in
 * `"16 isolated"`. A host that differs refuses the entity, instead of starting with an empty journal.
 */
export function layoutOf({ isolated }: Runtime, contract: Entity): Uint8Array {
  const { name, partitions, forgettable } = contract;
  const stored = isIsolated(isolated, name) ? `${partitions} isolated` : partitions;
  const assistant = isAssistantContract(contract) || undefined;
  return Buffer.from(JSON.stringify({ partitions: stored, assistant, forgettable }));
}

const fieldsOf = (layout: Uint8Array) =>
  JSON.parse(Buffer.from(layout).toString()) as Record<string, unknown>;

/** Tells a caller without the contract that it must encrypt the answers that it records. */
export const isForgettable = (layout: Uint8Array): boolean =>
  fieldsOf(layout)["forgettable"] === true;

/** Whether a recorded layout belongs to an assistant. The name cannot show this: any entity's name may start with `assistant-`. */
export function isOfAssistant(layout: Uint8Array): boolean {
  return fieldsOf(layout)["assistant"] === true;
}

/** The number of partitions in a recorded layout. Throws `INVALID_CONTRACT` if this process would look in the wrong journal. */
export function partitionsIn({ isolated }: Runtime, name: string, layout: Uint8Array): number {
  const { partitions } = fieldsOf(layout);
  const there = typeof partitions === "string";
  if (there === isIsolated(isolated, name)) return Number.parseInt(String(partitions), 10);
  if (!there) throw sharedHistory([name], isolated);
  const text = `The history of ${name} is in a journal of its own, and this process would use the shared one. Connect with \`isolated\` (PLEXUS_ISOLATED), without ${name} in \`except\`.`;
  throw new MeshError("INVALID_CONTRACT", text);
}
