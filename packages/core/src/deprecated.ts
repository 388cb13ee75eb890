import { assertCommit } from "./workspace/commit-check.ts";
import {
  decideCommit,
  rebasedRequest,
  renewConflict,
  resolveConflict,
} from "./workspace/machine.ts";
import { normalizePath } from "./workspace/path.ts";
import { rankedVoteWinner } from "./decisions/ranked-vote.ts";
import { assertStrategy } from "./workspace/strategy.ts";

/** @deprecated Use {@link rankedVoteWinner}. */
export const elect = rankedVoteWinner;

/** @deprecated Use {@link assertCommit}. */
export const demandCommit = assertCommit;

/** @deprecated Use {@link normalizePath}. */
export const demandPath = normalizePath;

/** @deprecated Use {@link assertStrategy}. */
export const demandStrategy = assertStrategy;

/** @deprecated Use {@link decideCommit}. */
export const judge = decideCommit;

/** @deprecated Use {@link rebasedRequest}. */
export const rebased = rebasedRequest;

/** @deprecated Use {@link renewConflict}. */
export const renew = renewConflict;

/** @deprecated Use {@link resolveConflict}. */
export const settle = resolveConflict;
