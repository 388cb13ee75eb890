import {
  KeyedLoop,
  MeshError,
  checkPromptOptions,
  checkRunnable,
  checkTools,
  runToolLoop,
  type ApprovalRule,
  type Duration,
  type LiveContext,
  type LoopMemory,
  type MemoryUse,
  type PromptOptions,
  keyOption,
  type EffectKey,
} from "@plexus/core";
import type { NodeContext } from "../model/context.ts";
import type { AgentFunction, AgentInput } from "./agent.ts";
import type { ChatMessage, NewChatMessage, ToolCall } from "./conversation.ts";
import { Handoff, handoffTool, type Order, type ToolSpec } from "./handoff.ts";
import { recordsOf } from "./turn-records.ts";

type WithoutNames<M> = M extends ChatMessage ? Omit<M, "id" | "name" | "scratch"> : never;

/** A request to a model. */
export interface ModelAsk {
  readonly system?: string;
  readonly messages: readonly WithoutNames<ChatMessage>[];
  readonly tools?: readonly ToolSpec[];
  /** Set when asking for a summary: the answer must be JSON that matches this JSON Schema. */
  readonly schema?: Record<string, unknown>;
  readonly temperature?: number;
  readonly seed?: number;
  readonly maxTokens?: number;
  readonly promptCache?: boolean | "1h";
  readonly providerOptions?: Readonly<Record<string, Readonly<Record<string, unknown>>>>;
}

interface ModelAnswer {
  readonly text: string;
  readonly toolCalls: readonly ToolCall[];
}

interface AskOptions {
  readonly signal: AbortSignal;
  readonly idempotencyKey: string;
  readonly run: string;
  readonly cache?: boolean;
}

/** The model client that a `modelAgent` uses. `Models` of @plexus/llm implements it. */
export interface ChatModels {
  generate(route: string, ask: ModelAsk, options: AskOptions): Promise<ModelAnswer>;
  /** Required only by agents with `stream: true`. */
  stream?(
    route: string,
    ask: ModelAsk,
    options: AskOptions,
  ): AsyncIterable<string> & { readonly answer: Promise<ModelAnswer> };
  /** Selects the relevant tools from a large set. Without it, the model is offered all tools. */
  rank?(query: string, texts: readonly string[], options: MemoryUse): Promise<readonly number[]>;
  /** @internal Whether the route's providers cache prompts. The tool loop then keeps the prompt's prefix stable. */
  cachesPrompts?(route: string): boolean;
  /** @internal Whether a model of a route loses its earlier thinking when the beginning of a prompt changes. */
  bindsThinking?(route: string): boolean;
}

/** A tool that an agent's model may call: `Tool` of @plexus/llm. */
export interface AgentTool {
  readonly name: string;
  readonly description: string;
  /** The JSON Schema of the tool's input. */
  readonly schema: Record<string, unknown>;
  /** Whether a person must approve the tool's calls. The run asks for approval like any other question. */
  readonly approve?: ApprovalRule | undefined;
  /** The timeout of each call. The agent's `toolTimeout` overrides it. */
  readonly timeout?: Duration | undefined;
  /** How long an outage of a call may postpone the node. Default: as for `tool()`. */
  readonly wait?: Duration | undefined;
  check(input: unknown): { readonly value: unknown } | { readonly problem: string };
  run(input: unknown, context: { readonly signal: AbortSignal; readonly key: string }): unknown;
}

/** Options of {@link modelAgent}. */
export interface ModelAgentOptions extends PromptOptions {
  readonly system?: string;
  readonly tools?: readonly AgentTool[];
  /**
   * Identifies a turn within its node, as a key identifies an effect. Give a function if one node runs several turns, such as one for each
   * item. Default: `[route]`, so a second turn with the same route fails.
   */
  readonly key?: EffectKey | ((input: AgentInput, context: NodeContext) => EffectKey);
  /** Streams the model's text to callers that stream the run in mode `tokens`. Default: false. */
  readonly stream?: boolean;
  /** The maximum number of model calls in one turn. Exceeding it fails with `STEP_LIMIT`. Default 10. */
  readonly maxSteps?: number;
  /** The timeout of each tool call, overriding the tool's own. Default: the tool's own timeout, or none. */
  readonly toolTimeout?: Duration;
  /** Passed with each model call, as are `seed` and `maxTokens`. Default: the provider's. */
  readonly temperature?: number;
  readonly seed?: number;
  readonly maxTokens?: number;
  /** Asks the provider to cache the prompt, with `"1h"` for an hour. Default: on if the agent has tools or continues a conversation. */
  readonly promptCache?: boolean | "1h";
  /** Passed to the provider with each call, such as `{ openai: { reasoningEffort: "high" } }`. */
  readonly providerOptions?: ModelAsk["providerOptions"];
  /** The facts that the model sees and may change: `about(id)` of a memory, or a function that returns one for each turn. */
  readonly memory?:
    | LoopMemory
    | ((
        input: AgentInput,
        context: NodeContext,
      ) => LoopMemory | undefined | Promise<LoopMemory | undefined>);
  /**
   * Creates, for each turn, a source of messages that the model reads between steps: a `{ news }` object, or a `workspaceEditor`, which
   * also adds its tools.
   */
  readonly live?: (
    input: AgentInput,
    context: NodeContext,
  ) => LiveContext & { readonly tools?: readonly AgentTool[] };
}

/**
 * Creates an agent of a pattern that answers with a language model. It has your tools, and one more for each agent that it may
 * hand off to. The model sees what a tool throws, and what other agents have said, with their names. `route` is an agent's name, a
 * group's, or `provider/model`.
 *
 * Each call of the model or of a tool is recorded, so a run that resumes does not repeat it or pay for it again.
 *
 * @example
 * ```ts
 * import { openModels } from "plexus/llm";
 * import { modelAgent, sequential } from "plexus/workflow";
 *
 * await using llm = await openModels();
 * const writer = modelAgent(llm, "writer", { system: "Answer in one sentence.", key: ["writer"] });
 * const graph = sequential({ agents: { writer } }).compile();
 * ```
 */
export function modelAgent(
  models: ChatModels,
  route: string,
  options: ModelAgentOptions = {},
): AgentFunction {
  const { system, maxSteps = 10, temperature, seed, maxTokens, memory, toolTimeout } = options;
  const { promptCache } = options;
  checkPromptOptions(options);
  checkRunnable(options.tools ?? []);
  checkTools(unshadowed(options.tools ?? []), toolTimeout);
  if (options.live !== undefined && typeof options.live !== "function") {
    const text = `Agent ${route}: each turn needs its own live context. Give a function, such as live: () => workspaceEditor(repo).`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  if (options.stream === true && models.stream === undefined) {
    throw new MeshError("INVALID_CONTRACT", `Agent ${route}: its models cannot stream.`);
  }
  const generate = async (
    ask: ModelAsk,
    context: NodeContext,
    idempotencyKey: string,
  ): Promise<ModelAnswer> => {
    const { signal, run } = context;
    // With a memory, bypass the cache: an answer may repeat a fact, and forgetting the fact does not clear the cache.
    const asking = { signal, run, idempotencyKey, ...(memory && { cache: false }) };
    const stream = options.stream === true ? models.stream!(route, ask, asking) : undefined;
    if (stream !== undefined) for await (const piece of stream) context.token(piece);
    const { text, toolCalls } = await (stream?.answer ?? models.generate(route, ask, asking));
    return { text, toolCalls };
  };
  return async (input, context) => {
    const live = options.live?.(input, context);
    const { signal, run } = context;
    const use = { signal, run, agent: route };
    const transfers = new Map(input.handoffs.map((peer) => [handoffTool(peer).name, peer.name]));
    const asStep = ({ tools = [], ...request }: ModelAsk): ModelAsk => {
      const specs = [...tools, ...input.handoffs.map(handoffTool)];
      return {
        ...request,
        ...(temperature === undefined ? {} : { temperature }),
        ...(seed === undefined ? {} : { seed }),
        ...(maxTokens === undefined ? {} : { maxTokens }),
        ...(options.providerOptions && { providerOptions: options.providerOptions }),
        ...(promptCache === undefined ? {} : { promptCache }),
        ...(specs.length === 0 ? {} : { tools: specs }),
      };
    };
    const messages = input.messages.map((one) => forModel(input, one));
    const key =
      typeof options.key === "function" ? options.key(input, context) : keyOption(options.key);
    const prompt = [system, messages, input.task];
    const keyed = new KeyedLoop(context, { key, name: route, prompt });
    const end = await runToolLoop({
      options,
      prompt: {
        system,
        messages,
        task: input.task,
        tools: unshadowed([...(live?.tools ?? []), ...(options.tools ?? [])]),
        pinned: live?.tools ?? [],
        memory: typeof memory === "function" ? await memory(input, context) : memory,
        cached: promptCache !== false && models.cachesPrompts?.(route) === true,
        bindsThinking: models.bindsThinking?.(route) === true,
        use: { ...use, source: `${input.agent}, thread ${context.thread}` },
        rank: models.rank && ((query, texts) => models.rank!(query, texts, use)),
        summarise: (name, ask) =>
          keyed.effect(`${keyed.name}.${name}`, async (idempotencyKey) => {
            const writer = options.summary?.route ?? route;
            return (
              await models.generate(writer, ask.tools ? asStep(ask) : ask, {
                ...use,
                idempotencyKey,
              })
            ).text;
          }),
      },
      live,
      limits: { signal, toolTimeout, endsSilent: false, awaitsStopped: true, postponable: "yes" },
      maxSteps,
      outOfSteps: () =>
        new MeshError("STEP_LIMIT", `its model has not answered within ${maxSteps} calls`),
      effects: keyed,
      durable: true,
      records: recordsOf(keyed.name),
      askPerson: (request, schema, name) =>
        keyed.question(name, (own) => context.interrupt(request, schema, own)),
      askModel: (request, idempotencyKey) => generate(asStep(request), context, idempotencyKey),
      leaves: ({ name }) => transfers.has(name),
    }).catch((error: unknown) => {
      keyed.threw();
      throw error;
    });
    const said = { text: end.answer.text, ...end.kept };
    const working = end.working.map((one): NewChatMessage =>
      one.role === "user" ? one : { ...one, name: input.agent },
    );
    if (end.leaving.length === 0) return [...working, { role: "assistant", ...said }];
    const orders = end.leaving.map((call) => orderOf(call, transfers.get(call.name)!));
    return new Handoff(orders, { ...said, working, others: end.others });
  };
}

/** A later tool replaces an earlier one of the same name. If the earlier one needs approval, both stay, and the loop rejects them. */
function unshadowed(tools: readonly AgentTool[]): AgentTool[] {
  const last = new Map(tools.map((tool) => [tool.name, tool]));
  return [
    ...last.values(),
    ...tools.filter((tool) => tool.approve && last.get(tool.name) !== tool),
  ];
}

function orderOf(call: ToolCall, to: string): Order {
  const { task } = (call.input ?? {}) as { readonly task?: unknown };
  return { to, call, ...(typeof task === "string" ? { task } : {}) };
}

/** Prepares a message for the model: drops ids, so that equal prompts are identical, and prefixes other agents' text with their names. */
function forModel({ agent }: AgentInput, message: ChatMessage): WithoutNames<ChatMessage> {
  const { id: _, name, scratch: __, ...rest } = message;
  if (rest.role !== "assistant" || name === undefined || name === agent || rest.text === "") {
    return rest;
  }
  return { ...rest, text: `${name}: ${rest.text}` };
}
