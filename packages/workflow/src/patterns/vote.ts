import { toJson, tryParseJson, type Decider } from "@plexus/core";
import { decideOnce, type NodeTerms } from "../remote/decide-node.ts";
import type { Agents, PatternGraph, PatternOptions } from "./agent.ts";
import type { AgentAnswer } from "./answers.ts";
import { concurrent, type ConcurrentChannels } from "./concurrent.ts";

/** Options of {@link vote}. */
export interface VoteOptions extends PatternOptions {
  readonly mesh: Decider;
  readonly agents: Agents;
  /** The terms of the vote, as in `mesh.decide`. An agent gives lists and objects as JSON, and its `timeout` is its deadline. */
  readonly terms?: Omit<NodeTerms<unknown, string>, "voters" | "early" | "deadline">;
  /** The reply if no answer wins. Default: "No decision", and the reason. */
  readonly undecided?: string;
}

/**
 * Builds a graph in which all agents answer at once, and a decision of the mesh counts their answers as votes. No agent sees
 * the answer of another. An agent that fails counts as absent.
 */
export function vote(options: VoteOptions): PatternGraph<ConcurrentChannels> {
  const { mesh, terms = {}, undecided, ...pattern } = options;
  return concurrent({
    name: "vote",
    ...pattern,
    onError: "report",
    async aggregate({ messages, answers }, context) {
      const asked = messages.findLast((message) => message.role === "user");
      const voters = Object.fromEntries(
        answers.map((one) => [one.agent, () => replyOf(one, terms)]),
      );
      const { value, reason } = await decideOnce(
        mesh,
        context,
        asked?.role === "user" ? asked.text : "",
        {
          ...terms,
          voters,
          early: false,
        },
      );
      if (value === undefined) return undecided ?? `No decision: ${reason}.`;
      return typeof value === "string" ? value : JSON.stringify(toJson(value));
    },
  });
}

/** Converts an agent's answer to a vote: the text itself if that is a valid choice, or else the text parsed as JSON if possible. */
function replyOf(
  { text, failed }: AgentAnswer,
  { choices, schema }: NonNullable<VoteOptions["terms"]>,
): unknown {
  if (failed) throw new Error(text);
  const trimmed = text.trim();
  if (choices ? choices.includes(trimmed) : schema?.safeParse(trimmed).success) return trimmed;
  return tryParseJson(trimmed, trimmed);
}
