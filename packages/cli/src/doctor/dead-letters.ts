import { isMeshError, raceSignal, toMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Check } from "./check.ts";

const check = "dead letters";
const MOST_READ = 1_000;
const MOST_NAMED = 5;
const WITHIN_MS = 3_000;

/** Warns of work that has failed for good, with its most frequent causes. Says nothing to a user who may not read dead letters. */
export async function deadLetterChecks(mesh: Mesh): Promise<Check[]> {
  const signal = AbortSignal.timeout(WITHIN_MS);
  let letters;
  try {
    letters = await raceSignal(mesh.tasks.deadLetters.list({ limit: MOST_READ, signal }), signal);
  } catch (error) {
    if (isMeshError(error, "UNAUTHORIZED")) return [];
    const detail = `They were not counted. ${toMeshError(error).message}`;
    return [{ check, status: "unknown", detail }];
  }
  if (letters.length === 0) return [];
  const causes = [
    ...Map.groupBy(letters, (one) => `${one.agent}.${one.capability} (${one.reason})`),
  ]
    .toSorted(([, a], [, b]) => b.length - a.length)
    .map(([cause, { length }]) => `${length} of ${cause}`);
  const more = causes.length > MOST_NAMED || letters.length === MOST_READ ? ", and more" : "";
  return [
    {
      check,
      status: "warn",
      detail: `Work has failed for good: ${causes.slice(0, MOST_NAMED).join(", ")}${more}`,
      remedy:
        "Read the errors with plexus dlq ls. Mend their cause, and run: plexus dlq retry --all --yes",
    },
  ];
}
