import type { z } from "zod";
import type { Duration } from "../base/duration.ts";
import type { Agent } from "../contracts/agent.ts";
import type { VotingRule, VotingTerms } from "./count.ts";
import type { ClosedDecision, DecisionVote } from "./decision.ts";

/** The second argument of a voter function. */
export interface VoterContext {
  /** The id of the decision. */
  readonly id: string;
  readonly voter: string;
  /** Fires when the voter's answer is no longer needed. */
  readonly signal: AbortSignal;
  /** The votes of the other voters. Only a judge gets them. */
  readonly votes?: readonly DecisionVote[];
}

/** The model client that a model voter uses: the result of `openModels()`. */
export interface VotingModels {
  object(
    route: string,
    ask: { readonly system: string; readonly prompt: string; readonly schema: z.ZodType },
    options: { readonly signal: AbortSignal; readonly cache: boolean },
  ): Promise<{ readonly object: unknown; readonly model: string }>;
}

/** A voter: a function, agent, model or person. A function or agent returns its answer, `{ answer, why }`, or null to abstain. */
export type Voter<Question = unknown> =
  | ((question: Question, context: VoterContext) => unknown)
  | {
      readonly agent: Agent | string;
      readonly capability: string;
      /** The agent's `mesh.decisions.signer`. If set, the agent gets a `BallotPaper`, and answers with `mesh.decisions.cast()`. */
      readonly signer?: string;
    }
  | {
      readonly model: VotingModels;
      /** The route of the model call, which selects a group of models. Default: the voter's name. */
      readonly route?: string;
    }
  | { readonly person: string };

/** Options of `mesh.decide`. */
export interface DecideOptions<Value = unknown, Question = unknown> {
  /** The voters by name, at most 100. */
  readonly voters: Readonly<Record<string, Voter<Question>>>;
  /** The possible answers. `approval`, `borda` and `instantRunoff` need them. */
  readonly choices?: readonly Value[];
  /** Checks and normalises each answer. */
  readonly schema?: z.ZodType<Value>;
  /** The rule for counting the votes. Default `majority`. */
  readonly rule?: VotingRule;
  /** How many voters must answer or abstain. Default: more than half; for `unanimity`, all. */
  readonly quorum?: number;
  /** The time for voting, counted from the first call. Default 5 minutes, or a day if a person votes. A judge gets as long again. */
  readonly deadline?: Duration;
  /** How a tie is broken. `first`: the earlier choice wins or, without choices, the earlier voter's answer. Default `undecided`. */
  readonly tie?: VotingTerms["tie"];
  /** A voter that is asked only if no answer wins, and whose answer then decides. */
  readonly judge?: Voter<Question>;
  /** Whether to close the decision as soon as its result is certain. With false, it waits for all voters. */
  readonly early?: boolean;
  /** Asking again with this id, in the same topic, continues the decision or returns its result. */
  readonly id?: string;
  /** The topic of the decision. Voters' weights and roles' rights apply per topic. Default `general`. */
  readonly topic?: string;
  /** The minimum weight of a voter under the `weighted` rule. Default 0.05. */
  readonly floor?: number;
  /** The thread under which the decision is listed. */
  readonly thread?: string;
  /**
   * The id of the person that the decision is about. The question and ballots are then encrypted with a key that `mesh.forget` destroys.
   */
  readonly about?: string;
  /** Stops asking the voters. The decision stays open. */
  readonly signal?: AbortSignal | undefined;
}

/** An object that makes decisions, such as a mesh. */
export interface Decider {
  decide<const Value = unknown, Question = unknown>(
    question: Question,
    options: DecideOptions<Value, Question>,
  ): Promise<ClosedDecision<Value>>;
}
