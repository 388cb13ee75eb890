import { MeshError } from "@plexus/core";
import type { UpdateOf } from "../model/channel.ts";
import type { Command } from "../model/command.ts";
import { CompiledGraph } from "../graph/compiled-graph.ts";
import type { NodeContext } from "../model/context.ts";
import { newId } from "../model/id.ts";
import {
  readReply,
  type ConversationChannels,
  type ConversationOutput,
  type Member,
  type PatternGraph,
  type Turn,
} from "./agent.ts";
import type { ChatMessage } from "./conversation.ts";
import { taskFor, type Peer } from "./handoff.ts";

/** How a pattern connects an agent to its graph. `id` identifies the execution, and is the same in every process. */
export interface Wiring {
  /** Selects the messages that the agent sees. */
  shown(state: ConversationOutput): readonly ChatMessage[];
  readonly handoffs?: readonly Peer[];
  /** Converts the agent's turn to an update of the pattern's channels, or to a command that also routes. */
  toUpdate(turn: Turn, id: string): object | Command<object>;
  /** Called before each turn. Throws if the agent may not have another turn. */
  admit?(state: ConversationOutput, context: NodeContext): void;
  /** Converts the agent's failure to an update. Without this function, the run fails. */
  readonly failed?: ((error: MeshError, id: string) => object) | undefined;
  readonly ends?: readonly string[];
}

/** Adds an agent as a node: a function, or a team as a subgraph. */
export function addMember(graph: PatternGraph, { name, spec }: Member, wiring: Wiring): void {
  const { handoffs = [], failed, ends = [] } = wiring;
  const common = {
    ends,
    ...(failed === undefined
      ? {}
      : { failures: { instead: (error: MeshError) => failed(error, newId()) } }),
  };
  const { run, retry, timeout } = spec;
  if (run instanceof CompiledGraph) {
    graph.addSubgraph(name, run, {
      ...common,
      map: (state) => ({ messages: wiring.shown(state) }),
      merge: (output, state) => {
        const turn = turnOf(name, output, wiring.shown(state));
        return wiring.toUpdate(turn, turn.id) as UpdateOf<ConversationChannels>; // may be a command, which is also a valid node result
      },
    });
    return;
  }
  graph.addNode(
    name,
    async (state, context) => {
      wiring.admit?.(state, context);
      const messages = wiring.shown(state);
      const input = { agent: name, messages, task: taskFor(name, state.messages), handoffs };
      const turn = readReply(await run(input, context), messages);
      return wiring.toUpdate(turn, context.execution);
    },
    {
      ...common,
      ...(retry === undefined ? {} : { retry }),
      ...(timeout === undefined ? {} : { timeout }),
    },
  );
}

/** Reads a team's turn from the messages that it added: the last one is its answer, and the others are intermediate work. */
function turnOf(
  name: string,
  { messages }: ConversationOutput,
  shown: readonly ChatMessage[],
): Turn & { readonly id: string } {
  const known = new Set(shown.map(({ id }) => id));
  const added = messages.filter(({ id }) => !known.has(id));
  const last = added.at(-1);
  if (last?.role !== "assistant") {
    throw new MeshError("INVALID_OUTPUT", `team ${name} has ended without an answer`);
  }
  return { working: added.slice(0, -1), text: last.text, id: last.id, summary: last.summary };
}
