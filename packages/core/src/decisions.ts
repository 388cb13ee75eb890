// The internal building blocks with which the mesh implements decisions. Not public.
export { TIE_RULES, VOTING_RULES, countVotes, fitsTerms, takesLists } from "./decisions/count.ts";
export { closedDecision, decisionOf } from "./decisions/decision.ts";
export { flawOf, foldBallots, ownSigner, termsFor } from "./decisions/fold.ts";
export { checkProof } from "./decisions/proof.ts";
export { rankedVoteTerms } from "./decisions/ranked-vote.ts";
export {
  Closing,
  JUDGE,
  MAX_CHOICES,
  MAX_VOTERS,
  Motion,
  OutcomeReport,
  SIGNER,
  SignedBallot,
  Takeover,
  seatsOf,
  type Seat,
} from "./decisions/records.ts";
export {
  isBareKey,
  isSigned,
  newSigner,
  signRecord,
  signTogether,
  type RecordSigner,
  type Signed,
} from "./decisions/signatures.ts";
export { marksOf, updateStanding, weightOf, type Standing } from "./decisions/weights.ts";
