import type { LanguageModelV4CallOptions, LanguageModelV4StreamPart } from "@ai-sdk/provider";
import type { Agent } from "@mastra/core/agent";
import { MeshError, type EffectKey } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { hostDriven, promptOf, wrongAgent, type Driver } from "./host.ts";
import type { HostAgentOptions, HostedAgent } from "./host.ts";
import { recordingPlace, type EffectScope } from "./effect-scope.ts";
import { STREAM } from "./language-model.ts";
import { patchMemory, recordTurnIn } from "./mastra-memory.ts";
import { toolsIn, type Options, type Step } from "./mastra-tools.ts";
import { afterFirstChunk, either, foreignCall } from "./model-call.ts";
import type { RunKey } from "./recording.ts";

/** A Mastra agent with any tools and output type. */
export type MastraAgent = Pick<Agent, "id" | "name" | "getDescription">;

type Part = LanguageModelV4StreamPart;

/** The model of a Mastra step. It returns a stream from both `doGenerate` and `doStream`. */
type StepModel = Pick<Step["model"], "provider" | "modelId"> &
  Record<
    "doGenerate" | "doStream",
    (options: LanguageModelV4CallOptions) => Promise<{ stream: AsyncIterable<Part> }>
  >;

const known = new WeakSet<object>();

/** The entry of a call's options in which a keyed view passes its key to the patched agent. */
const KEY = Symbol("key");
type KeyedOptions = Options & { readonly [KEY]?: EffectKey };
type Run = (messages: unknown, options?: KeyedOptions) => unknown;

/**
 * Patches a Mastra agent and its sub-agents so that model calls and tools are recorded and approvals go to the inbox. This applies inside a
 * hosted agent or `withRecording`. Elsewhere the agents behave as before. Returns the same object.
 * Parallel runs each need their own `key`. The result is then a view of the agent with that key.
 */
export function recorded<A extends MastraAgent>(agent: A, { key }: RunKey = {}): A {
  patch(agent);
  return key === undefined ? agent : keyedView(agent, key);
}

/** Parallel runs share one agent, so the key cannot be a field of it. */
function keyedView<A extends MastraAgent>(agent: A, key: EffectKey): A {
  const view: A = new Proxy(agent, {
    get(_, member) {
      const value: unknown = Reflect.get(agent, member);
      if (typeof value !== "function") return value;
      const method = value.bind(agent) as Run;
      const keyed: Run = (messages, options) => method(messages, { ...options, [KEY]: key });
      return member === "generate" || member === "stream" ? keyed : method;
    },
  });
  known.add(view);
  return view;
}

function patch(given: MastraAgent): void {
  const agent = given as unknown as Agent;
  if (known.has(agent) || typeof agent.getDefaultOptions !== "function") return;
  known.add(agent);
  // Patch the agent in place, because Mastra finds and calls sub-agents itself.
  for (const method of ["generate", "stream"] as const) {
    const original = agent[method].bind(agent) as Run;
    const own: Run = async (messages, options) => {
      const scope = recordingPlace().scope?.open(agent.id, options?.[KEY]);
      return original(messages, scope ? await optionsIn(scope, agent, options ?? {}) : options);
    };
    Object.assign(agent, { [method]: own });
  }
  const getMemory = agent.getMemory.bind(agent);
  agent.getMemory = (options) => getMemory(options).then(patchMemory);
  const listAgents = agent.listAgents.bind(agent);
  const marked = <All extends object>(all: All): All => (Object.values(all).forEach(patch), all);
  agent.listAgents = (options) => {
    const all = listAgents(options);
    return all instanceof Promise ? all.then(marked) : marked(all);
  };
}

async function optionsIn(scope: EffectScope, agent: Agent, options: Options): Promise<Options> {
  const { requestContext } = options;
  const usual = await agent.getDefaultOptions(requestContext ? { requestContext } : {});
  const all = { ...usual, ...options } as Options;
  const { prepareStep, abortSignal } = all;
  return {
    ...options,
    abortSignal: either(scope.recording.signal, abortSignal),
    requireToolApproval: false,
    savePerStep: false, // each replay would store the steps again
    async prepareStep(step) {
      recordTurnIn(scope, step);
      const own = (await prepareStep?.(step)) || {};
      const model = own.model ? await agent.getModel({ modelConfig: own.model }) : step.model;
      return {
        ...own,
        model: modelIn(scope, model as unknown as StepModel) as never,
        tools: toolsIn(scope, own.tools ?? step.tools ?? {}, { ...step, ...own }, all),
      };
    },
  };
}

function modelIn(scope: EffectScope, model: StepModel): StepModel {
  const { provider, modelId } = model;
  return new Proxy(model, {
    get(_, key) {
      if (key !== "doGenerate" && key !== "doStream") {
        const value: unknown = Reflect.get(model, key);
        return typeof value === "function" ? (value.bind(model) as unknown) : value;
      }
      async function* ask(options: LanguageModelV4CallOptions) {
        yield* (await model[key as "doStream"](options)).stream;
      }
      return async (options: LanguageModelV4CallOptions) => {
        const call = { provider, modelId, options, live: key === "doStream", ask, read };
        return { stream: await afterFirstChunk(foreignCall(scope, { ...call, form: STREAM })) };
      };
    },
  });
}

/** Normalizes a stream part for the model layer. Models of AI SDK 5 send their `finish` part in an older format. */
function read(part: Part): Part[] {
  if (part.type !== "finish") return part.type === "stream-start" ? [] : [part];
  const finishReason = { unified: "stop", raw: undefined } as const;
  if (typeof part.usage.inputTokens === "object") return [{ ...part, finishReason }];
  const told = part.usage as unknown as Record<string, number | undefined>;
  const {
    inputTokens,
    outputTokens,
    cachedInputTokens: cacheRead,
    reasoningTokens: reasoning,
  } = told;
  const usage = {
    inputTokens: { total: inputTokens, noCache: undefined, cacheRead, cacheWrite: undefined },
    outputTokens: { total: outputTokens, text: undefined, reasoning },
  };
  return [{ type: "finish", finishReason, usage }];
}

function driverOf(agent: Agent): Driver {
  return async (input, _, onText) => {
    const prompt = promptOf(input);
    const streamed = onText && (await agent.stream(prompt));
    for await (const text of streamed?.textStream ?? []) onText!(text);
    const result = await (streamed ? streamed.getFullOutput() : agent.generate(prompt));
    if (result.error) throw result.error;
    if (result.tripwire) throw new MeshError("INVALID_INPUT", result.tripwire.reason);
    return result.object ?? result.text;
  };
}

/**
 * Hosts a Mastra agent as the agent `name`, with the durable capability `run`. Its model calls and tools, including those of sub-agents,
 * are recorded, so that another process can continue its runs. Budgets apply, and its approvals wait in the inbox.
 */
export async function hostAgent<Input = string, Output = string>(
  mesh: Mesh,
  name: string,
  agent: MastraAgent,
  options: HostAgentOptions<Input, Output> = {},
): Promise<HostedAgent<Input, Output>> {
  if (!("getDefaultOptions" in Object(agent))) throw wrongAgent(name, "an Agent of Mastra");
  return hostDriven(mesh, name, driverOf(recorded(agent) as Agent), options);
}
