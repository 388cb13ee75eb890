import { cascadeOf, type Cascade } from "@plexus/core";
import { currentScope } from "../../runtime/handler-context.ts";

/** The part of a cascade that leads from a question back to a listener's event. */
export type EventTrail = Pick<Cascade, "id" | "way" | "latest">;

/** The running handler's trail, from the latest event that it names. Undefined without a listener. */
export function currentTrail(): EventTrail | undefined {
  const cascade = cascadeOf(currentScope()?.lineage);
  if (cascade === undefined) return undefined;
  const { id, way, latest } = cascade;
  return latest === undefined ? { id, way } : { id: latest, way: way.slice(-1) };
}
