import { isMeshError, raceSignal } from "@plexus/core";
import { storageReader, type Mesh } from "@plexus/mesh";
import { NEEDS_INSPECT, notChecked, type Check } from "./check.ts";

const check = "store";
const WITHIN_MS = 6_000;

/** Says when the store will be full. It only warns, because scripts rely on the exit code. */
export async function storageChecks(mesh: Mesh, limit: number | undefined): Promise<Check[]> {
  const read = storageReader(mesh, limit);
  try {
    const { detail, advice, command, effect } = await raceSignal(
      read(),
      AbortSignal.timeout(WITHIN_MS),
    );
    const lead = advice ?? `Prune only if the store is full. ${effect}`;
    const remedy = command ? `${lead} This asks before it deletes: ${command}` : advice;
    return [{ check, status: advice ? "warn" : "ok", detail, ...(remedy && { remedy }) }];
  } catch (error) {
    const unknown = notChecked(check, error);
    return [isMeshError(error, "UNAUTHORIZED") ? { ...unknown, remedy: NEEDS_INSPECT } : unknown];
  }
}
