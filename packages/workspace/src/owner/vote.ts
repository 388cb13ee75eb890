import {
  jsonDigest,
  rankedVoteWinner,
  type Clash,
  type Decision,
  type OpenConflict,
} from "@plexus/core";
import { rankedVoteTerms } from "@plexus/core/decisions";
import type { WorkspaceMesh } from "../base/mesh-port.ts";

/** Of a vote that is a tie: what is there stays. */
const CANDIDATES = ["theirs", "merged", "ours"];

/** Puts the ballots of a conflict to a decision of the mesh. Where the mesh can store none, the same count runs without a proof. */
export async function winnerOf(
  mesh: WorkspaceMesh,
  workspace: string,
  { id, ballots }: OpenConflict,
  contested: readonly Clash[],
): Promise<Decision["winner"]> {
  const candidates = CANDIDATES.filter(
    (name) => name !== "merged" || contested.every(({ merged }) => merged !== undefined),
  );
  const method = contested[0]?.strategy.method;
  const rankings = ballots.map(({ ranking }) =>
    [...new Set(ranking)].filter((name) => candidates.includes(name)),
  );
  const winner = await mesh.decide?.(`Which side wins conflict ${id} of workspace ${workspace}?`, {
    ...rankedVoteTerms(candidates, method),
    // A conflict is voted on again when more has been committed meanwhile.
    id: jsonDigest([workspace, id, contested, ballots]).slice(0, 26),
    voters: Object.fromEntries(ballots.map(({ by }, n) => [by, () => rankings[n]])),
    quorum: ballots.length,
  });
  return (winner ?? rankedVoteWinner(candidates, rankings, method)) as Decision["winner"];
}
