import { END, START } from "../model/command.ts";
import { StateGraph } from "../graph/graph.ts";
import {
  answerOf,
  membersOf,
  record,
  type Agents,
  type PatternGraph,
  type PatternOptions,
} from "./agent.ts";
import { conversation } from "./conversation-channel.ts";
import { transfer } from "./handoff.ts";
import { addMember } from "./member.ts";
import { assertSharing, shownTo } from "./sharing.ts";

/** Options of {@link sequential}. */
export interface SequentialOptions extends PatternOptions {
  /** The agents, in the order in which they run. */
  readonly agents: Agents;
}

/**
 * Builds a graph that runs agents one after the other. Each builds on the answer of the one before it, and the last answer is
 * the result of the run.
 *
 * @example
 * ```ts
 * import { lastText, sequential } from "plexus/workflow";
 *
 * const pipeline = sequential({
 *   agents: { draft: () => "a draft", edit: ({ messages }) => `${lastText(messages)}, edited` },
 * }).compile();
 * ```
 */
export function sequential(options: SequentialOptions): PatternGraph {
  const { name = "sequential", version = "0.0.0" } = options;
  assertSharing(name, options);
  const members = membersOf(name, options.agents);
  const graph: PatternGraph = new StateGraph({ messages: conversation() }, { name, version });
  for (const [i, member] of members.entries()) {
    const { name: agent } = member;
    const next = members[i + 1]?.name;
    addMember(graph, member, {
      shown: ({ messages }) => shownTo(agent, messages, options),
      toUpdate: (turn, id) => {
        const calls = next === undefined ? [] : [transfer(id, 0, { to: next })];
        return { messages: record(id, agent, answerOf(name, turn), calls) };
      },
    });
    graph.addEdge(i === 0 ? START : members[i - 1]!.name, agent);
  }
  graph.addEdge(members.at(-1)!.name, END);
  return graph;
}
