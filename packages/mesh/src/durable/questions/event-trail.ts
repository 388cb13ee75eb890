import { cascadeOf, type Cascade, type Work } from "@plexus/core";

/** The part of a cascade that leads from a question back to a listener's event. */
export type EventTrail = Pick<Cascade, "id" | "way" | "latest">;

/** The work's trail, from the latest event that it names. Undefined without a listener. */
export function trailOf(work: Work): EventTrail | undefined {
  const cascade = cascadeOf(work.lineage);
  if (cascade === undefined) return undefined;
  const { id, way, latest } = cascade;
  return latest === undefined ? { id, way } : { id: latest, way: way.slice(-1) };
}
