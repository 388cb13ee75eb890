import { mergeLines } from "@plexus/workspace";
import type { Attempt, Commit, Workplace } from "../places/workplace.ts";

class StandsOnIt extends Error {}

/** The id prefix of commits that revert the given commit. */
export function undoId({ id }: Pick<Commit, "id">): string {
  return `integrator/undo/${id}#`;
}

/**
 * Reverts one commit and keeps the later commits.
 * @param attempt makes the id of each revert attempt unique
 * @returns the new version, or undefined if later commits changed the same lines or another agent is changing them
 */
export function takeBack(
  place: Workplace,
  bad: Commit,
  attempt: number,
): Promise<number | undefined> {
  const title = `revert "${bad.title}" of ${bad.agent}`;
  return revert(place, [bad], { id: undoId(bad) + attempt, title }, mergeLines);
}

/**
 * Reverts `commits`, which must be the newest commits of the history.
 * @returns the new version, or undefined if another commit has changed their files meanwhile
 */
export function takeAllBack(
  place: Workplace,
  commits: readonly Commit[],
): Promise<number | undefined> {
  const title = `revert ${commits.length} commits, back to version ${commits[0]!.version - 1}`;
  return revert(place, commits, { id: `${undoId(commits[0]!)}all`, title }, () => undefined);
}

/**
 * Tries to commit the revert of consecutive commits. Returns the new version, or undefined if the revert was not committed.
 * @param merge merges the revert into a file that later commits have changed; undefined gives up
 */
async function revert(
  place: Workplace,
  commits: readonly Commit[],
  about: Pick<Attempt, "id" | "title">,
  merge: (base: string, ours: string, theirs: string) => string | undefined,
): Promise<number | undefined> {
  const history = place.history!;
  const [before, after] = await Promise.all([
    history.tree(commits[0]!.version - 1),
    history.tree(commits.at(-1)!.version),
  ]);

  /** Returns a file's text with the commits undone. Throws `StandsOnIt` if later changes depend on those commits. */
  function without(path: string, now: string | undefined): string | null {
    const [old, bad] = [before.get(path), after.get(path)];
    if (now === bad) return old ?? null;
    if (old === undefined || bad === undefined || now === undefined) throw new StandsOnIt();
    const merged = merge(bad, old, now);
    if (merged === undefined) throw new StandsOnIt();
    return merged;
  }

  try {
    const attempt = { ...about, agent: place.agent, vote: false };
    const { landed, version } = await place.attempt(attempt, async (draft) => {
      for (const path of new Set(commits.flatMap(({ paths }) => paths))) {
        // Reading adds the file to the transaction's read set.
        const now = await draft.read(path);
        const text = without(path, now);
        if (text !== (now ?? null)) draft.write(path, text);
      }
    });
    return landed ? version : undefined;
  } catch (error) {
    if (error instanceof StandsOnIt) return undefined;
    throw error;
  }
}
