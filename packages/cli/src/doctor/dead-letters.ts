import { isMeshError, raceSignal } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { notChecked, type Check } from "./check.ts";

const check = "dead letters";
const MOST_READ = 1_000;
const MOST_NAMED = 5;
const WITHIN_MS = 3_000;

/** Warns of work that has failed for good, with its most frequent causes. */
export async function deadLetterChecks(mesh: Mesh): Promise<Check[]> {
  const signal = AbortSignal.timeout(WITHIN_MS);
  const partial: Check[] = [];
  const onPartial = (agents: readonly string[]): void => {
    const why = `This user may read the dead letters and listeners only of ${agents.join(", ")}.`;
    partial.push(notChecked("other agents", why));
  };
  let letters;
  try {
    letters = await raceSignal(
      mesh.tasks.deadLetters.list({ limit: MOST_READ, signal, onPartial }),
      signal,
    );
  } catch (error) {
    // The list of listeners leaves out, without an error, the agents whose tasks are refused.
    return [notChecked(isMeshError(error, "UNAUTHORIZED") ? `${check}, listeners` : check, error)];
  }
  if (letters.length === 0) return partial;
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
    ...partial,
  ];
}
