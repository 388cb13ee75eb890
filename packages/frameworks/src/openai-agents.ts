import {
  Agent,
  RunContext,
  RunState,
  Runner,
  Usage,
  getDefaultModel,
  type AgentInputItem,
  type NonStreamRunOptions,
  type RunConfig,
} from "@openai/agents";
import type { Mesh } from "@plexus/mesh";
import { MeshError, tryParseJson } from "@plexus/core";
import { isAgentsOwn, markFinal } from "./final-errors.ts";
import { hostDriven, promptOf, wrongAgent, type Driver } from "./host.ts";
import type { HostAgentOptions, HostedAgent } from "./host.ts";
import { recordingPlace } from "./effect-scope.ts";
import { either } from "./model-call.ts";
import { modelOf } from "./openai-model.ts";
import { withQueuedWrites } from "./openai-session.ts";
import { toolOf } from "./openai-tool.ts";
import { errorOf, tripwireIn, type Tripwire } from "./openai-tripwire.ts";
import type { RunKey } from "./recording.ts";
import { changesBetween, copyOf, isCopyable, tracked, type Change } from "./run-context.ts";
import { fromStored, toStored, toStoredIfPossible } from "./stored.ts";

/** An agent of `@openai/agents` with any context and output type. */
// oxlint-disable-next-line typescript/no-explicit-any -- the SDK's own way to say so
export type OpenAiAgent = Agent<any, any>;

/** Options for running an agent of `@openai/agents`. */
export interface OpenAiRunOptions {
  /** The configuration that you would pass to `new Runner()`. */
  readonly runner?: Partial<RunConfig>;
  /** The options that you would pass to `run()`, such as `context` and `maxTurns`. `hostAgent` copies `context` for each run. */
  readonly run?: NonStreamRunOptions<unknown>;
}

const agents = new WeakMap<OpenAiAgent, OpenAiAgent>();

/**
 * Wraps an agent so that its function, shell and patch tools, its model object and its hand-offs are
 * recorded inside a hosted agent or `recordedRun`. Use it for an agent that is another agent's tool:
 * `recorded(agent).asTool()`. Elsewhere the result behaves like the original.
 */
export function recorded<A extends OpenAiAgent>(agent: A): A {
  const known = agents.get(agent);
  if (known) return known as A;
  // Avoid clone(), which would lose the agent's listeners.
  const own = Object.create(agent) as A;
  agents.set(agent, own).set(own, own);
  if (typeof agent.model === "object") own.model = modelOf(agent.model, agent.name, agent.name);
  own.getAllTools = async (...given) =>
    Promise.all((await agent.getAllTools(...given)).map(toolOf));
  own.getEnabledHandoffs = async (context) =>
    (await agent.getEnabledHandoffs(context)).map((handoff) =>
      handoff.clone({
        agent: recorded(handoff.agent),
        onInvokeHandoff: async (...given) => recorded(await handoff.onInvokeHandoff(...given)),
        toolName: handoff.toolName,
      }),
    );
  // Wrap the hand-off targets too, because the SDK looks up the agents of a restored run in `handoffs`.
  own.handoffs = agent.handoffs.map((one) =>
    one instanceof Agent ? recorded(one) : one.clone({ agent: recorded(one.agent) }),
  );
  return own;
}

/** Why an SDK run has stopped: it needs approvals, has produced its output, or has triggered a guardrail. */
interface Stop {
  /** The SDK's serialized run state. Only the SDK knows the progress of agents that are nested in tools. */
  readonly state?: string;
  readonly output?: unknown;
  readonly tripwire?: Tripwire;
  /** The changes to the run's context object. Records of 0.3.0 have the whole context within `state` instead. */
  readonly changes?: readonly Change[];
}

/**
 * Runs an agent of `@openai/agents` to its end, and resolves with its `finalOutput`. Its model calls and tools are recorded, and
 * its interruptions are asked in the inbox. With `onText` it streams. Call it within a hosted agent or `withRecording`.
 * Give each run its own `key` if several runs of one agent are parallel.
 */
export async function recordedRun(
  original: OpenAiAgent,
  input: string | AgentInputItem[],
  options: OpenAiRunOptions &
    RunKey & { readonly onText?: ((text: string) => void) | undefined } = {},
): Promise<unknown> {
  const scope = recordingPlace().scope?.open(original.name, options.key);
  if (scope === undefined)
    throw new MeshError(
      "INVALID_CONTRACT",
      "Call recordedRun within hostRecorded or withRecording.",
    );
  const { runner: config = {}, run = {}, onText } = options;
  const agent = recorded(original);
  const { modelProvider: provider } = new Runner(config).config;
  const getModel = async (name?: string) =>
    modelOf(await provider.getModel(name), name || getDefaultModel());
  const runner = new Runner({
    ...config,
    // The SDK's own default sends prompts and tools' results to OpenAI, whoever serves the model.
    tracingDisabled: config.tracingDisabled ?? true,
    modelProvider: { getModel },
    ...(typeof config.model === "object" && { model: modelOf(config.model, original.name) }),
  });
  const context = run.context instanceof RunContext ? run.context : new RunContext(run.context);
  const all = { ...run, context, signal: either(scope.recording.signal, run.signal) };
  const data = tracked(context.context, scope.recording);
  const runFrom = async (from: typeof next, writes: (() => unknown)[]): Promise<Stop> => {
    const own = { ...all, ...(run.session && { session: withQueuedWrites(run.session, writes) }) };
    const result = onText
      ? await runner.run(agent, from, { ...own, stream: true })
      : await runner.run(agent, from, own);
    if ("completed" in result) {
      for await (const text of result.toTextStream()) onText!(text);
      await result.completed;
    }
    all.signal.throwIfAborted();
    if (result.interruptions.length > 0) return { state: withoutData(result.state, context) };
    return { output: toStored(result.finalOutput) };
  };
  let next: typeof input | RunState<unknown, OpenAiAgent> = input;
  for (;;) {
    const from: typeof next = next;
    let [ran, tripped]: [boolean, unknown] = [false, undefined];
    const end: Stop = await scope.stretch(async (stretch) => {
      ran = true;
      const changed = data.watch();
      const writes: (() => unknown)[] = [];
      const stop = await runFrom(from, writes).catch((error: unknown) => {
        const tripwire = tripwireIn(error);
        if (tripwire === undefined) throw isAgentsOwn(error) ? markFinal(error) : error;
        tripped = error;
        return { tripwire };
      });
      for (const write of writes) await stretch.effect("session", async () => void (await write()));
      return { ...stop, changes: changed() };
    });
    if (!ran) data.apply(end.changes ?? changesInState(end, context));
    if (end.tripwire) throw markFinal(tripped ?? errorOf(end.tripwire));
    if (end.state === undefined) return fromStored(end.output);
    // The SDK does not restore the usage of a context that it is given.
    if (!ran) context.usage = new Usage(contextIn(end.state).usage);
    next = await RunState.fromStringWithContext(agent, end.state, context);
    for (const item of next.getInterruptions()) {
      const { rawItem, name = rawItem.type } = item;
      const id = ("callId" in rawItem ? rawItem.callId : rawItem.id) ?? "";
      const { approved, reason } = await scope.approval(
        { id, name },
        inputOf(item.arguments) ?? rawItem,
      );
      if (approved) next.approve(item);
      else next.reject(item, { message: reason! });
    }
  }
}

/** Serializes a run's state without the context's data, which may hold secrets, or clients that JSON cannot express. */
function withoutData(state: { toString(): string }, context: RunContext): string {
  const data = context.context;
  context.context = {};
  try {
    return state.toString();
  } finally {
    context.context = data;
  }
}

function contextIn(state: string): { context: unknown; usage: never } {
  return (JSON.parse(state) as { context: ReturnType<typeof contextIn> }).context;
}

/** Derives context changes from a record of 0.3.0, which holds the whole context. Keeps fields added by a later deploy. */
function changesInState({ state }: Stop, { context }: RunContext): Change[] {
  const fresh = toStoredIfPossible(context);
  if (state === undefined || fresh === undefined) return [];
  const changes = changesBetween(JSON.parse(JSON.stringify(fresh)), contextIn(state).context);
  return changes.filter((change) => !("removed" in change));
}

/** Copies a context for one run. A `RunContext` also holds approvals and usage, which runs must not share. */
function ownCopy(context: unknown): unknown {
  if (!(context instanceof RunContext)) return copyOf(context);
  if (!isCopyable(context, RunContext.prototype)) return context;
  const own = new RunContext(copyOf(context.context));
  // The fields and methods of a subclass are kept.
  Object.setPrototypeOf(own, Object.getPrototypeOf(context) as object);
  return Object.assign(own, { ...(context as object), context: own.context, usage: own.usage });
}

function inputOf(text: string | undefined): unknown {
  return text && tryParseJson(text, text);
}

/**
 * Hosts an agent of `@openai/agents` as the agent `name`, with the durable capability `run`. Its model calls and tools are recorded, also
 * after hand-offs, so that another process can continue its runs. Budgets apply, and its interruptions wait in the inbox.
 */
export async function hostAgent<Input = string, Output = string>(
  mesh: Mesh,
  name: string,
  agent: OpenAiAgent,
  options: HostAgentOptions<Input, Output> & OpenAiRunOptions = {},
): Promise<HostedAgent<Input, Output>> {
  if (!("getAllTools" in Object(agent))) throw wrongAgent(name, "an Agent of @openai/agents");
  const { run = {} } = options;
  const parts =
    run.context instanceof RunContext ? [run.context, run.context.context] : [run.context];
  if (!parts.every((part) => isCopyable(part, RunContext.prototype))) {
    const text =
      "all runs share run.context, and its changes are not recorded, because its class has private fields or bound functions: keep the data of a run in a plain object";
    mesh.log.warn({ agent: name }, text);
  }
  const drive: Driver = (input, _, onText) => {
    const own = { ...run, context: ownCopy(run.context) };
    return recordedRun(agent, promptOf(input), { ...options, run: own, onText });
  };
  return hostDriven(mesh, name, drive, options);
}
