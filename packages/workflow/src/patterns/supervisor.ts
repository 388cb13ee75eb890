import { MeshError } from "@plexus/core";
import { Command, END, START } from "../model/command.ts";
import { StateGraph } from "../graph/graph.ts";
import {
  answerOf,
  failure,
  membersOf,
  peersOf,
  readReply,
  record,
  type AgentFunction,
  type Agents,
  type FailureOptions,
  type PatternGraph,
  type PatternOptions,
} from "./agent.ts";
import { conversation } from "./conversation-channel.ts";
import { applyHandoffs, pathOf, transferBack } from "./handoff.ts";
import { addMember } from "./member.ts";
import { assertCount, assertSharing, shownTo } from "./sharing.ts";

/** Options of {@link supervisor}. */
export interface SupervisorOptions extends PatternOptions, FailureOptions {
  readonly agents: Agents;
  /** The supervisor: a function or a {@link modelAgent}. It hands off to one or more agents, or answers, which ends the run. */
  readonly decide: AgentFunction;
  /** The maximum number of supervisor turns in one run. Exceeding it fails with `STEP_LIMIT`. Default 25. */
  readonly maxTurns?: number;
}

const SELF = "supervisor";

/**
 * Builds a graph in which a supervisor decides which agent works next. Each agent hands back to the supervisor, whose answer
 * ends the run. An agent may itself be a compiled supervisor, which makes a hierarchy.
 *
 * @example
 * ```ts
 * import { handoff, supervisor } from "plexus/workflow";
 *
 * const desk = supervisor({
 *   agents: { math: ({ task }) => `${task} = 42` },
 *   decide: (_, { visits }) => (visits === 1 ? handoff("math", { task: "6 * 7" }) : "It is 42."),
 * }).compile();
 * const { output } = await desk.invoke({ messages: [{ role: "user", text: "What is 6 * 7?" }] });
 * ```
 */
export function supervisor(options: SupervisorOptions): PatternGraph {
  const { name = SELF, version = "0.0.0", decide, maxTurns = 25, onError = "fail" } = options;
  assertSharing(name, options);
  assertCount(name, "maxTurns", maxTurns);
  const members = membersOf(name, options.agents, { taken: [SELF] });
  const peers = peersOf(members);
  const names = peers.map((peer) => peer.name);
  const graph: PatternGraph = new StateGraph({ messages: conversation() }, { name, version });

  graph.addNode(
    SELF,
    async ({ messages }, context) => {
      if (context.visits > maxTurns) {
        throw new MeshError(
          "STEP_LIMIT",
          `it has decided ${maxTurns} times without an answer (${pathOf(messages)}): raise maxTurns, or have it end`,
        );
      }
      const shown = shownTo(SELF, messages, options);
      const input = { agent: SELF, messages: shown, task: undefined, handoffs: peers };
      const turn = readReply(await decide(input, context), shown);
      const id = context.execution;
      if (turn.handoff === undefined) {
        return new Command({ update: { messages: record(id, SELF, turn) }, goto: END });
      }
      const { to, calls } = applyHandoffs(id, turn.handoff, names, true);
      return new Command({ update: { messages: record(id, SELF, turn, calls) }, goto: to });
    },
    { ends: [...names, END] },
  );
  graph.addEdge(START, SELF);

  for (const member of members) {
    const { name: agent } = member;
    addMember(graph, member, {
      shown: ({ messages }) => shownTo(agent, messages, options),
      toUpdate: (turn, id) => ({
        messages: record(id, agent, answerOf(name, turn), [transferBack(id, SELF)]),
      }),
      failed:
        onError === "report"
          ? (error, id) => ({
              messages: record(id, agent, failure(error), [transferBack(id, SELF, true)]),
            })
          : undefined,
    });
    graph.addEdge(agent, SELF);
  }
  return graph;
}
