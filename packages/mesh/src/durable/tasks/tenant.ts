import { namedTenant, readLineage, unescapeKey, type Envelope } from "@plexus/core";
import { OWN_LANE } from "./placement.ts";

/**
 * Returns a task's tenant, or undefined if it has none. Tasks from earlier releases name their tenant only in the subject.
 * @param lane the tenant token in the task's subject
 */
export function tenantOfTask({ lineage }: Envelope, lane: string): string | undefined {
  const inherited = typeof lineage === "object" ? readLineage(lineage).tenant : undefined;
  if (inherited !== undefined || lane.startsWith(OWN_LANE)) return inherited;
  return namedTenant(unescapeKey(lane) ?? lane);
}
