import { MeshError } from "@plexus/core";
import { z } from "zod";
import { Command, END, START } from "../model/command.ts";
import { StateGraph } from "../graph/graph.ts";
import {
  membersOf,
  peersOf,
  record,
  type Agents,
  type AgentSpec,
  type ConversationChannels,
  type PatternGraph,
  type PatternOptions,
} from "./agent.ts";
import { conversation } from "./conversation-channel.ts";
import { applyHandoffs, pathOf } from "./handoff.ts";
import { addMember } from "./member.ts";
import { assertCount, assertSharing, shownTo } from "./sharing.ts";

/** An agent of a network. */
export interface NetworkAgentSpec extends AgentSpec {
  /** The agents that this agent may hand off to. Default: all others. */
  readonly handoffs?: readonly string[];
}

/** Options of {@link network}. */
export interface NetworkOptions extends PatternOptions {
  readonly agents: Agents<NetworkAgentSpec>;
  /** The agent that receives a thread's first message. Default: the first agent. */
  readonly start?: string;
  /** The maximum number of hand-offs in one run. Exceeding it fails with `STEP_LIMIT`. Default 25. */
  readonly maxHandoffs?: number;
}

/** The channels of a network. `active` is the agent that answered last, which receives the next message. */
export type NetworkChannels = ConversationChannels & { readonly active: z.ZodType<string, string> };

/**
 * Builds a graph of agents that hand off directly to each other. The agent that answers ends the run, and the next run on the
 * thread begins with that agent. A team may be a member, but does not hand off.
 *
 * @example
 * ```ts
 * import { handoff, network } from "plexus/workflow";
 *
 * const shop = network({
 *   agents: { sales: () => handoff("billing"), billing: () => "The money is on its way." },
 * }).compile();
 * ```
 */
export function network(options: NetworkOptions): PatternGraph<NetworkChannels> {
  const { name = "network", version = "0.0.0", maxHandoffs = 25 } = options;
  assertSharing(name, options);
  assertCount(name, "maxHandoffs", maxHandoffs);
  const members = membersOf(name, options.agents);
  const names = members.map((member) => member.name);
  const { start = names[0]! } = options;
  for (const known of [start, ...members.flatMap(({ spec }) => spec.handoffs ?? [])]) {
    if (names.includes(known)) continue;
    throw new MeshError("INVALID_CONTRACT", `Graph ${name}: there is no agent ${known}.`);
  }
  const graph: PatternGraph<NetworkChannels> = new StateGraph(
    { messages: conversation(), active: z.string().default(start) as z.ZodType<string, string> },
    { name, version },
  );
  // The thread's active agent may have been removed from the graph since the last run.
  graph.addConditionalEdges(
    START,
    ({ active }) => (names.includes(active) ? active : start),
    names,
  );
  for (const member of members) {
    const { name: agent, spec } = member;
    const allowed = spec.handoffs ?? names.filter((other) => other !== agent);
    addMember(graph, member, {
      shown: ({ messages }) => shownTo(agent, messages, options),
      handoffs: peersOf(members.filter((other) => allowed.includes(other.name))),
      ends: [...allowed, END],
      admit: ({ messages }, { step }) => {
        if (step <= maxHandoffs + 1) return; // each turn is a step
        throw new MeshError(
          "STEP_LIMIT",
          `no agent has answered after ${maxHandoffs} hand-offs (${pathOf(messages)}): raise maxHandoffs, or let an agent answer`,
        );
      },
      toUpdate: (turn, id) => {
        if (turn.handoff === undefined) {
          const update = { messages: record(id, agent, turn), active: agent };
          return new Command({ update, goto: END });
        }
        const { to, calls } = applyHandoffs(id, turn.handoff, allowed, false);
        const update = { messages: record(id, agent, turn, calls), active: to[0]! };
        return new Command({ update, goto: to });
      },
    });
  }
  return graph;
}
