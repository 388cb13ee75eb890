import { isMeshError, mapConcurrently } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { note, oneLine } from "../terminal/output.ts";

const AT_ONCE = 16;
const MAX_LINES = 20;

/** Names the failures that these dead letters would get again. Returns the fields for the JSON output. */
export async function noteKeptFailures(
  mesh: Mesh,
  letters: readonly string[],
  drops: boolean,
): Promise<object> {
  const retried = new Set(letters);
  const lists = await mapConcurrently(letters, AT_ONCE, async (letter) => {
    // The retry itself reports a letter that is gone or may not be read.
    const found = await mesh.tasks
      .keptFailures(letter)
      .catch((error: unknown) => (isMeshError(error) ? [] : Promise.reject(error)));
    return found.filter(({ id }) => drops || !retried.has(id)).map((task) => ({ letter, task }));
  });
  const failures = lists.flat();
  if (failures.length === 0) {
    if (drops) note("No kept failure was found. Only those of tasks and listeners can be dropped.");
    return {};
  }
  for (const { letter, task } of failures.slice(0, MAX_LINES)) {
    const what = `failure of task ${task.id} (${oneLine(task.name)})`;
    if (drops) note(`${letter}: the retry drops ${task.isCertain ? "the" : "any"} kept ${what}.`);
    else note(`${letter}: a kept ${what} ${task.isCertain ? "decides" : "may decide"} the retry.`);
  }
  if (failures.length > MAX_LINES) note(`There are ${failures.length - MAX_LINES} more.`);
  if (!drops)
    note(
      "To run such a task again, retry with --drop-failures, unless the handler has done its work in another way.",
    );
  const ids = [...new Set(failures.map(({ task }) => task.id))];
  return { [drops ? "droppedFailures" : "keptFailures"]: ids };
}
