import { MeshError, isAssistantContract, isIsolated, type Entity } from "@plexus/core";
import { sharedHistory } from "../../transport/stores/entity-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";

/**
 * What the first host of an entity records for all later ones. Isolation is a part of the number of partitions, since versions that
 * know nothing of it compare only that: they refuse to host the entity, rather than begin with an empty journal.
 */
export function layoutOf({ isolated }: Runtime, contract: Entity): Uint8Array {
  const { name, partitions } = contract;
  const told = isIsolated(isolated, name) ? `${partitions} isolated` : partitions;
  const assistant = isAssistantContract(contract) || undefined;
  return Buffer.from(JSON.stringify({ partitions: told, assistant }));
}

/** Whether the keys of a recorded layout are conversations. The name does not tell: any entity's may begin with `assistant-`. */
export function isOfAssistant(layout: Uint8Array): boolean {
  return (JSON.parse(Buffer.from(layout).toString()) as { assistant?: unknown }).assistant === true;
}

/** The number of partitions in a recorded layout. Throws `INVALID_CONTRACT` if this process would look in the wrong journal. */
export function partitionsIn({ isolated }: Runtime, name: string, layout: Uint8Array): number {
  const { partitions } = JSON.parse(Buffer.from(layout).toString()) as { partitions?: unknown };
  const there = typeof partitions === "string";
  if (there === isIsolated(isolated, name)) return Number.parseInt(String(partitions), 10);
  if (!there) throw sharedHistory([name], isolated);
  const text = `The history of ${name} is in a journal of its own, and this process would use the shared one. Connect with \`isolated\` (PLEXUS_ISOLATED), without ${name} in \`except\`.`;
  throw new MeshError("INVALID_CONTRACT", text);
}
