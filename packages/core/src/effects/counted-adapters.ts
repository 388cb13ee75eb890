// The adapters for other frameworks repeat names themselves. In the counted records of 0.9.0, these
// functions find the repeats whose count is exact even though other work ran in parallel or failed.
import type { StoredEffect } from "./record.ts";

/** The names of a run's effects begin with its agent's name and a random id. */
const OF_RUN = /^((.+) [\w-]{8})\//;

const NUMBERED = [
  // A call of a run, or of a recording without runs. It is repeated after its recorded failure.
  /^.+ [\w-]{8}\/.+ \d+$/,
  /\/(?:model|(?:tool|rule|approval) .+) \d+$/,
  // A request of `languageModel`. Identical ones are interchangeable.
  /^model .+ [\da-f]{16}$/,
];

/** Whether an adapter has made up this name, and has numbered its calls exactly. */
export function isNumberedName(name: string): boolean {
  return NUMBERED.some((form) => form.test(name));
}

/**
 * Whether the calls of a name have started runs of an agent one after the other: each run has
 * recorded something before the next start, and nothing after it.
 * @param starts the records of the name within one enclosing effect
 */
export function ranInARow(
  agent: string,
  starts: readonly StoredEffect[],
  effects: readonly StoredEffect[],
): boolean {
  const ranks = starts.flatMap(({ origin }) => origin?.rank ?? []).toSorted((a, b) => a - b);
  const runs = runsOf(agent, effects);
  const hasEndedAlone = (start: number, next: number): boolean => {
    const begun = runs.filter(({ first }) => start < first && first < next);
    return begun.length > 0 && begun.every(({ last }) => last < next);
  };
  return ranks.length > 1 && ranks.slice(1).every((next, at) => hasEndedAlone(ranks[at]!, next));
}

/** The ranks of the first and the last result of each run of an agent. */
function runsOf(agent: string, effects: readonly StoredEffect[]) {
  const runs = new Map<string | undefined, { first: number; last: number }>();
  for (const { id, origin: { rank, name = id } = {} } of effects) {
    const [, run, owner] = OF_RUN.exec(name) ?? [];
    if (owner !== agent || rank === undefined) continue;
    const { first = rank, last = rank } = runs.get(run) ?? {};
    runs.set(run, { first: Math.min(first, rank), last: Math.max(last, rank) });
  }
  return [...runs.values()];
}
