import { randomUUID } from "node:crypto";
import { BaseCheckpointSaver } from "@langchain/langgraph";
import { MeshError, isMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import {
  langGraphContract,
  langGraphHandlers,
  langGraphJournal,
  langGraphSaver,
  type LangGraph,
  type LangGraphMesh,
} from "@plexus/workflow/langgraph";
import { z } from "zod";
import { isAgentsOwn, markFinal } from "./final-errors.ts";
import { hostDriven, type Driver, type HostAgentOptions, type HostedAgent } from "./host.ts";
import { recordingPlace, type EffectScope } from "./effect-scope.ts";
import { ModelMeter, textOf, type Message } from "./langchain-meter.ts";

type Ask =
  | { readonly input: unknown }
  | { readonly resume: unknown; readonly interrupt: string }
  | { readonly resume?: undefined };

/** Where a graph has stopped: at its end, at an interrupt, or at a breakpoint. */
type Stop =
  | { readonly output: unknown }
  | { readonly interrupt: string; readonly question: unknown }
  | { readonly before: string; readonly last: unknown };

const Contract = langGraphContract("graph", { input: z.unknown(), output: z.unknown() });

/**
 * Hosts a compiled LangGraph.js graph as the agent `name`, with the durable capability `run`. Its steps are stored on the broker,
 * so that another process continues its runs. Budgets apply to its chat models, and its interrupts wait in the inbox.
 *
 * A text reaches the graph as a user's message, and any other input as its state. The result is the text of its last message, or
 * its state if `output` describes something else than a text.
 */
export function hostAgent<Input = string, Output = string>(
  mesh: Mesh,
  name: string,
  graph: LangGraph & { withConfig(config: object): LangGraph },
  options: HostAgentOptions<Input, Output> = {},
): Promise<HostedAgent<Input, Output>> {
  const checkpointer = langGraphSaver(unleased(mesh), langGraphJournal(name), BaseCheckpointSaver);
  const copy = Object.assign(graph.withConfig({}), { checkpointer });
  const asText = (options.output?.def.type ?? "string") === "string";

  const drive: Driver = async (given, _, onText) => {
    const scope = recordingPlace().scope!;
    const thread = await scope.effect("thread", () => randomUUID());
    const input = typeof given === "string" ? { messages: [["user", given]] } : given;
    for (let ask: Ask = { input }, step = 1; ; step++) {
      const segment = { graph: copy, thread, step: String(step), ask, asText, onText };
      const stop = await scope.stretch((own) => runSegment(own, segment));
      if ("output" in stop) {
        await checkpointer.deleteThread(thread).catch((err: unknown) => {
          mesh.log.warn({ err, agent: name, thread }, "the checkpoints of a finished run stay");
        });
        return stop.output;
      }
      ask = await answerTo(scope, stop, segment.step);
    }
  };
  return hostDriven(mesh, name, drive, options);
}

/** Disables the saver's lease. A hosted run already has one owner, and earlier owners are fenced, so it would only delay a takeover. */
function unleased(mesh: Mesh): LangGraphMesh {
  return {
    tasks: mesh.tasks,
    journal: (journal) => mesh.journal(journal),
    lease: (_, { signal }) => Promise.resolve({ signal, release: () => Promise.resolve() }),
  };
}

/** A part of a run, from its input or an answer to the next stop. */
interface Segment {
  readonly graph: LangGraph;
  readonly thread: string;
  readonly step: string;
  readonly ask: Ask;
  readonly asText: boolean;
  readonly onText: ((text: string) => void) | undefined;
}

/** Runs a graph to its next stop. If repeated after a crash, continues from the last checkpoint. */
async function runSegment(scope: EffectScope, segment: Segment): Promise<Stop> {
  const { graph, thread, step, ask, onText } = segment;
  await using meter = new ModelMeter(scope);
  const handlers = langGraphHandlers(Contract, graph, { config: { callbacks: [meter.handler] } });
  const call = { signal: scope.recording.signal, step };
  const watched = { thread, subgraphs: true, mode: onText ? ["messages" as const] : [] };
  const stream =
    "input" in ask
      ? handlers.stream({ ...watched, ...ask }, call)
      : handlers.streamResume({ ...watched, ...ask }, call);
  const read = () =>
    stream.next().catch((error: unknown) => {
      // The handlers report whatever a node throws as AGENT_FAILED, with that error as its cause.
      const isOwn = isMeshError(error, "AGENT_FAILED") && isAgentsOwn(error.cause);
      throw isOwn ? markFinal(error) : error;
    });
  let next = await read();
  for (; !next.done; next = await read()) {
    const [message] = next.value.data as [Message];
    const text = message.type === "ai" ? textOf(message) : "";
    if (text !== "") onText!(text);
  }
  const result = next.value;
  if (result.status === "completed") {
    return { output: segment.asText ? textOf(assertMessage(result.output)) : result.output };
  }
  const [open] = result.interrupts;
  if (open) return { interrupt: open.id, question: open.value };
  const { next: nodes } = await handlers.getState({ thread });
  return { before: nodes.join(", "), last: lastMessage(result.values) ?? null };
}

async function answerTo(
  scope: EffectScope,
  stop: Exclude<Stop, { output: unknown }>,
  step: string,
) {
  if ("interrupt" in stop) {
    const { context } = scope.recording;
    const resume = await context.interrupt!(stop.question, z.unknown(), { name: step });
    return { interrupt: stop.interrupt, resume: resume ?? null };
  }
  const { approved, reason } = await scope.approval({ id: step, name: stop.before }, stop.last);
  if (approved) return {};
  throw new MeshError("AGENT_FAILED", `The graph has stopped before ${stop.before}. ${reason}`, {
    retryable: false,
  });
}

function lastMessage(state: unknown): Message | undefined {
  const { messages } = Object(state) as { messages?: unknown };
  return Array.isArray(messages) ? (messages.at(-1) as Message | undefined) : undefined;
}

function assertMessage(state: unknown): Message {
  const last = lastMessage(state);
  if (last) return last;
  const text = "The graph has ended without messages. Give hostAgent its state's schema as output.";
  throw new MeshError("INVALID_OUTPUT", text, { retryable: false });
}
