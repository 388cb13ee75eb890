import { didYouMean, mapConcurrently, quote } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, oneLine, plural } from "../terminal/output.ts";

const AT_ONCE = 16;

/** Lists what `--run` keeps and what it runs. Throws if a name is wrong, or if `--yes` is needed. */
export async function confirmRerun(
  mesh: Mesh,
  letters: readonly string[],
  names: readonly string[],
  isConfirmed: boolean,
): Promise<void> {
  const plans = await mapConcurrently(letters, AT_ONCE, (id) => mesh.tasks.planRerun(id, names));
  const records = plans.filter((plan) => plan.some(({ runs }) => runs)).flat();
  const known = [...new Set(plans.flat().flatMap(({ choice }) => choice || []))];
  for (const name of names) {
    if (records.some((one) => one.runs && [one.choice, one.name].includes(name))) continue;
    const others =
      known.length > 0
        ? `${didYouMean(name, known)} The recorded effects are: ${known.join(", ")}.`
        : " Only the recorded effects of tasks and listeners can run again.";
    throw new UsageError(oneLine(`--run: there is no record of ${quote(name)}.${others}`));
  }
  const lines = records.map(({ name, runs, isLater }) =>
    runs
      ? `runs again: ${name}`
      : `kept:       ${name}${isLater ? ", although it may rest on the old answer" : ""}`,
  );
  for (const [line, { length }] of Map.groupBy(lines, (one) => one))
    note(line.slice(0, 12) + oneLine(line.slice(12)) + (length > 1 ? ` (${length} records)` : ""));
  const plain = plans.filter((plan) => !plan.some(({ runs }) => runs)).length;
  if (plain > 0)
    note(`Without such a record, and retried as usual: ${plural(plain, "dead letter")}.`);
  if (!isConfirmed && records.some(({ isLater }) => isLater))
    throw new UsageError(
      "A kept effect was recorded after one that runs again. Add --yes to confirm.",
    );
}
