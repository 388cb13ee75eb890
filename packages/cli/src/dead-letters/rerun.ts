import { didYouMean, loopEffectOf, loopNames, mapConcurrently, quote } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, oneLine, plural } from "../terminal/output.ts";

const AT_ONCE = 16;

type Planned = Awaited<ReturnType<Mesh["tasks"]["planRerun"]>>[number];

/**
 * Lists what `--run` keeps and what it runs, and returns the fields for the JSON output. Throws if
 * a name is wrong, or if `--yes` is needed.
 */
export async function confirmRerun(
  mesh: Mesh,
  letters: readonly string[],
  names: readonly string[],
  isConfirmed: boolean,
): Promise<object> {
  const plans = await mapConcurrently(letters, AT_ONCE, (id) => mesh.tasks.planRerun(id, names));
  const records = plans.filter((plan) => plan.some(({ runs }) => runs)).flat();
  const known = [...new Set(plans.flat().flatMap(({ choice }) => choice || []))];
  for (const name of names) {
    if (records.some((one) => one.runs && [one.choice, one.name].includes(name))) continue;
    if (known.includes(name)) {
      note(
        oneLine(
          `Each answer of ${quote(name)} has led to a tool that has run, so all are kept. To ask again from a step, name it: --run ${loopNames(name).model(1)}`,
        ),
      );
      continue;
    }
    const others =
      known.length > 0
        ? `${didYouMean(name, known)} The recorded effects are: ${known.join(", ")}.`
        : " Only the recorded effects of tasks and listeners can run again.";
    throw new UsageError(oneLine(`--run: there is no record of ${quote(name)}.${others}`));
  }
  for (const [line, { length }] of Map.groupBy(records, lineOf))
    note(line + (length > 1 ? ` (${length} records)` : ""));
  if (records.some(({ name, runs }) => runs && loopEffectOf(name)?.phase === "model"))
    note("A tool that the model calls again with another input runs as a new call.");
  const plain = plans.filter((plan) => !plan.some(({ runs }) => runs)).length;
  if (plain > 0)
    note(`Without such a record, and retried as usual: ${plural(plain, "dead letter")}.`);
  const unsure = [...new Set(records.filter((one) => one.mayRunAgain).map(({ name }) => name))];
  if (unsure.length === 0) return {};
  if (isConfirmed) return { mayRunAgain: unsure };
  throw new UsageError("An effect that may have taken place may run again. Add --yes to confirm.");
}

function lineOf({ name, runs, isLater, mayRunAgain }: Planned): string {
  const effect = oneLine(name);
  if (runs) return `runs again: ${effect}`;
  if (isLater)
    return `kept:       ${effect}, although it may rest on the old answer. It may run again ${mayRunAgain}`;
  return mayRunAgain ? `may run again: ${effect}, ${mayRunAgain}` : `kept:       ${effect}`;
}
