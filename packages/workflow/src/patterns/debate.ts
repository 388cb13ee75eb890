import { MeshError } from "@plexus/core";
import { Command, END, START } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { StateGraph } from "../graph/graph.ts";
import {
  answerOf,
  membersOf,
  readReply,
  record,
  SILENT,
  working,
  type AgentInput,
  type AgentReply,
  type Agents,
  type ConversationChannels,
  type FailureOptions,
  type PatternGraph,
  type PatternOptions,
  type Turn,
} from "./agent.ts";
import {
  AgentAnswer,
  asCalls,
  collect,
  collectFailure,
  collected,
  type Collected,
} from "./answers.ts";
import { conversation } from "./conversation-channel.ts";
import type { ChatMessage } from "./conversation.ts";
import { addMember } from "./member.ts";
import { assertCount, assertSharing, shownTo } from "./sharing.ts";

/** The input of a debate's judge after each round. */
export interface JudgeInput extends AgentInput {
  /** The number of the round, from 1. */
  readonly round: number;
  /** True in the last round, in which the judge must decide. */
  readonly last: boolean;
  /** The statements of this round, in the order of the agents. */
  readonly statements: readonly AgentAnswer[];
}

/** Options of {@link debate}. */
export interface DebateOptions extends PatternOptions, FailureOptions {
  /** The debaters. At least two are required. */
  readonly agents: Agents;
  /**
   * Returns the run's answer to end the debate, or undefined for another round. A {@link modelAgent} always answers, so call it only when
   * `last` is true.
   */
  readonly judge: (
    input: JudgeInput,
    context: NodeContext,
  ) => AgentReply | undefined | Promise<AgentReply | undefined>;
  /** The maximum number of rounds. The run fails with `STEP_LIMIT` if the judge has not decided by then. Default 3. */
  readonly rounds?: number;
  /**
   * Returns the position that the debaters agree on, if any. An agreement ends the debate without asking the judge. Default: the text that
   * all debaters have said, ignoring white space and case.
   */
  readonly agreement?: (statements: readonly AgentAnswer[]) => string | undefined;
}

/** The channels of {@link debate}. */
export type DebateChannels = ConversationChannels & {
  readonly statements: Collected<AgentAnswer>;
};

const OPEN = "open";
const JUDGE = "judge";

/**
 * Builds a graph in which agents argue in rounds. In each round all speak at once, and know what was said in the earlier
 * rounds. The debate ends when they agree, when the judge decides, or when no round is left.
 */
export function debate(options: DebateOptions): PatternGraph<DebateChannels> {
  const { name = "debate", version = "0.0.0", judge, rounds = 3, onError = "fail" } = options;
  const { agreement = unanimous } = options;
  assertSharing(name, options);
  assertCount(name, "rounds", rounds);
  const members = membersOf(name, options.agents, { taken: [OPEN, JUDGE], atLeast: 2 });
  const names = members.map((member) => member.name);
  const graph: PatternGraph<DebateChannels> = new StateGraph(
    { messages: conversation(), statements: collected(AgentAnswer) },
    { name, version },
  );
  graph.addNode(OPEN, () => ({ statements: null })).addEdge(START, OPEN);
  for (const member of members) {
    const { name: agent } = member;
    addMember(graph, member, {
      shown: ({ messages }) => shownTo(agent, fromInside(agent, messages), options),
      toUpdate: (turn, id) => ({
        messages: working(id, agent, turn),
        statements: collect(agent, answerOf(name, turn)),
      }),
      failed:
        onError === "report"
          ? (error) => ({ statements: collectFailure(agent, error) })
          : undefined,
    });
    graph.addEdge(OPEN, agent);
    graph.addEdge(agent, JUDGE);
  }
  graph.addNode(
    JUDGE,
    async ({ messages, statements }, context) => {
      const { execution: id, visits: round } = context;
      const heard = record(`${id}.round`, JUDGE, SILENT, asCalls(id, statements));
      const decided = (turn: Turn) =>
        new Command({ update: { messages: [...heard, ...record(id, JUDGE, turn)] }, goto: END });
      const agreed = agreement(statements);
      if (agreed !== undefined) return decided({ working: [], text: agreed });
      const last = round >= rounds;
      const shown = shownTo(JUDGE, [...messages, ...(heard as ChatMessage[])], options);
      const verdict = await judge(
        { agent: JUDGE, messages: shown, task: undefined, handoffs: [], round, last, statements },
        context,
      );
      if (verdict !== undefined) return decided(answerOf(name, readReply(verdict, shown)));
      if (last) {
        throw new MeshError("STEP_LIMIT", `it has not decided, and was to after ${rounds} rounds`);
      }
      return new Command({ update: { messages: heard, statements: null }, goto: names });
    },
    { ends: [...names, END] },
  );
  return graph;
}

/** The text that all agents have said. */
function unanimous(statements: readonly AgentAnswer[]): string | undefined {
  const said = statements.filter(({ failed }) => failed !== true).map(({ text }) => text);
  const positions = new Set(said.map((text) => text.trim().replaceAll(/\s+/g, " ").toLowerCase()));
  return said.length > 1 && positions.size === 1 ? said[0] : undefined;
}

/**
 * Rewrites the history from one debater's view: its own statements become assistant messages, and the others' become user messages. The
 * stored history represents each round as the judge's tool calls to all debaters, with their results.
 */
function fromInside(agent: string, messages: readonly ChatMessage[]): readonly ChatMessage[] {
  return messages.flatMap((message, i): readonly ChatMessage[] => {
    if (message.role === "assistant" && isRound(message)) return [];
    const before = messages[i - 1];
    if (message.role !== "tool" || before === undefined || !isRound(before)) return [message];
    const said = (own: boolean) =>
      message.results.filter(({ name }) => (name === `ask_${agent}`) === own);
    const others = said(false).map(
      ({ name, output }) => `${name.slice("ask_".length)}: ${String(output)}`,
    );
    const { id } = message;
    return [
      ...said(true).map(({ output }) => ({
        id: `${id}.own`,
        role: "assistant" as const,
        name: agent,
        text: String(output),
      })),
      { id, role: "user", text: others.join("\n\n") },
    ];
  });
}

/** True for the message that records a round of this debate, as opposed to a nested debate within a team. */
function isRound({ name, id, scratch }: ChatMessage): boolean {
  return name === JUDGE && scratch === undefined && id.endsWith(".round.said");
}
