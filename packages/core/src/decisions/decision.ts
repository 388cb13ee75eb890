import type { VotingRule } from "./count.ts";
import { foldBallots, type Filled, type Folded } from "./fold.ts";
import { seatsOf, type DecisionProof, type Motion } from "./records.ts";

/** The state of one voter's vote in a decision. */
export interface DecisionVote {
  readonly voter: string;
  /** `absent`: the voter failed or missed the deadline. `unneeded`: the result was certain without this vote. */
  readonly state: "counted" | "abstained" | "absent" | "spoiled" | "unneeded" | "awaited";
  readonly weight: number;
  readonly answer?: unknown;
  /** The voter's reason, or why the vote does not count. */
  readonly why?: string | undefined;
  /** The model or person that has answered. */
  readonly by?: string | undefined;
  readonly signer?: string;
  readonly at?: number;
}

/** The current state of a decision. Times are milliseconds since the epoch. */
export interface DecisionRecord<Value = unknown> {
  readonly id: string;
  readonly topic: string;
  readonly question: unknown;
  readonly rule: VotingRule;
  readonly status: "open" | "decided" | "undecided";
  /** The winning answer. Undefined unless `status` is `decided`. */
  readonly value: Value | undefined;
  readonly reason: Folded["reason"] | undefined;
  readonly scores: Folded["scores"];
  readonly votes: readonly DecisionVote[];
  /** The work that asked for the decision: `trace`, `handled` (the id of a task or call), `thread`, `tenant` (`default` for none). */
  readonly origin: Readonly<Record<string, string>>;
  readonly openedAt: number;
  readonly deadline: number;
  readonly closedAt: number | undefined;
  readonly proof: DecisionProof | undefined;
}

/** A decision that has ended. */
export type ClosedDecision<Value = unknown> = DecisionRecord<Value> & {
  readonly proof: DecisionProof;
} & (
    | { readonly status: "decided"; readonly value: Value }
    | { readonly status: "undecided"; readonly value: undefined }
  );

export function filledBy({ ballots, closing }: DecisionProof): Filled {
  return new Map<string, DecisionProof["ballots"][number] | string>([
    ...closing.spoiled.map(({ voter, why }) => [voter, why] as const),
    ...ballots.map((ballot) => [ballot.voter, ballot] as const),
  ]);
}

export function closedDecision(proof: DecisionProof): ClosedDecision {
  return decisionOf(proof.motion, filledBy(proof), proof) as ClosedDecision;
}

/** @param proof undefined while the decision is open */
export function decisionOf(motion: Motion, filled: Filled, proof?: DecisionProof): DecisionRecord {
  const { id, topic, question, rule, origin, deadline } = motion;
  const { value, reason, scores } = foldBallots(motion, filled);
  const votes = seatsOf(motion)
    .filter((seat) => seat !== motion.judge || filled.has(seat.voter))
    .map(({ voter, weight }): DecisionVote => {
      const held = filled.get(voter);
      if (held === undefined) return { voter, weight, state: proof ? "unneeded" : "awaited" };
      if (typeof held === "string") return { voter, weight, state: "spoiled", why: held };
      const { answer, why, by, signer, at } = held;
      const state = answer === undefined ? "absent" : answer === null ? "abstained" : "counted";
      return { voter, weight, state, answer, why, by, signer, at };
    });
  const ended = value === undefined ? "undecided" : "decided";
  return {
    id,
    topic,
    question,
    rule,
    status: proof ? ended : "open",
    value: proof && value,
    reason: proof && reason,
    scores,
    votes,
    origin,
    openedAt: motion.at,
    deadline,
    closedAt: proof?.closing.at,
    proof,
  };
}
