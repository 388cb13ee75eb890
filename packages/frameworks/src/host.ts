import {
  MAX_TIMER_MS,
  MeshError,
  agent,
  followers,
  type Agent,
  type Duration,
  type RetryPolicy,
} from "@plexus/core";
import { openModels, type Models } from "@plexus/llm";
import type { Mesh, SubmitOptions, TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph, type NodeContext } from "@plexus/workflow";
import { z } from "zod";
import { isAgentsOwn, markFinal, mayRetryAgent } from "./final-errors.ts";
import type { RecordingOptions } from "./recording.ts";
import { withRecording } from "./with-recording.ts";

/** Invokes an agent of another framework. It runs again from its start on each replay. Pass `signal` on to the framework. */
export type AgentFunction<Input, Output> = (
  input: Input,
  run: { readonly signal: AbortSignal; readonly context: NodeContext },
) => Output | PromiseLike<Output>;

/** Options of `hostAgent` and `hostRecorded`. */
export interface HostAgentOptions<Input = string, Output = string> extends Pick<
  RecordingOptions,
  "limits"
> {
  /** The agent's description, shown to other agents and by the gateway. */
  readonly description?: string;
  /** The schema of the agent's input. Default: a string. */
  readonly input?: z.ZodType<Input>;
  /** The schema of the agent's output. Default: a string. */
  readonly output?: z.ZodType<Output>;
  /** The model layer with your budgets, prices and groups. Default: a new one, which applies only each request's budget. */
  readonly llm?: Models;
  /** Makes the agent stream, and receives each piece of text. A replay may deliver recorded text again. */
  readonly onText?: (text: string, context: NodeContext) => void;
  /**
   * The retry policy for failed runs. Each attempt continues after the recorded steps. Default: three attempts, but only one if the
   * framework itself fails the run, as it does for a guardrail or at its step limit.
   */
  readonly retry?: RetryPolicy;
  /** The time after a host's death until another host continues its runs. Default 5 s. */
  readonly lease?: Duration;
}

/** An agent of another framework that this process hosts until it is disposed. */
export interface HostedAgent<Input = string, Output = string> extends AsyncDisposable {
  /** The agent's contract, which has one durable capability, `run`. */
  readonly contract: Agent<{
    run: { input: z.ZodType<Input, Input>; output: z.ZodType<Output, Output>; durable: true };
  }>;
  /** Submits a task and waits for its result, for up to 24 days. */
  run(input: Input, options?: SubmitOptions): Promise<Output>;
}

/** Invokes a framework's agent. If `onText` is given, the driver streams the agent's text to that callback. */
export type Driver = (
  input: unknown,
  signal: AbortSignal,
  onText: ((text: string) => void) | undefined,
) => Promise<unknown>;

/**
 * Hosts a function that invokes agents of other frameworks, as the agent `name` with the durable capability `run`. The function
 * runs within {@link withRecording}, in a graph of the same name, so a run that waits for a person holds no process.
 */
export async function hostRecorded<Input = string, Output = string>(
  mesh: Mesh,
  name: string,
  invoke: AgentFunction<Input, Output>,
  options: HostAgentOptions<Input, Output> = {},
): Promise<HostedAgent<Input, Output>> {
  const { input = z.string(), output = z.string(), description, limits, lease } = options;
  const about = description !== undefined && { description };
  const capabilities = { run: { input, output, durable: true as const, ...about } };
  const contract = agent(name, { ...about, capabilities });
  await using opened = new AsyncDisposableStack();
  const llm = options.llm ?? opened.use(await openModels({ fleet: mesh, groups: {} }));
  const state = { input: z.unknown(), output: z.unknown().optional() };
  const graph = new StateGraph(state, { name })
    .addNode(
      "agent",
      async (given, context) => ({
        output: await withRecording(context, { llm, agent: name, limits }, (signal) =>
          invoke(given.input as Input, { signal, context }),
        ),
      }),
      { retry: options.retry ?? { defaultAttempts: 3, when: mayRetryAgent } },
    )
    .addEdge(START, "agent")
    .addEdge("agent", END)
    .compile();
  const follow = graphTask(mesh, graph);
  const run = async (asked: unknown, context: TaskContext) =>
    (await follow({ input: asked }, context)).output as never;
  followers.add(run);
  const haltsWith = { agent: name, capability: "run" };
  const runs = opened.use(
    await hostGraph(mesh, graph, { haltsWith, ...(lease !== undefined && { lease }) }),
  );
  const tasks = opened.use(await mesh.host(contract, { run }));
  opened.defer(async () => {
    // Other hosts would start new runs here while the tasks drain. A sole host keeps the graph, so that its tasks can end.
    const hasPeers = mesh.agents
      .list(name)
      .some(({ instance }) => instance !== tasks.info.instance);
    if (hasPeers) await Promise.all([tasks.drain(), runs.drain()]);
  });
  const kept = opened.move();
  return {
    contract: contract as HostedAgent<Input, Output>["contract"],
    async run(asked, submitted) {
      const task = await mesh.submit(contract, "run", asked, submitted);
      return (await task.result({ timeout: MAX_TIMER_MS })) as Output;
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

/** {@link hostRecorded} for an agent that a framework adapter invokes. */
export function hostDriven<Input, Output>(
  mesh: Mesh,
  name: string,
  drive: Driver,
  options: HostAgentOptions<Input, Output>,
): Promise<HostedAgent<Input, Output>> {
  const invoke: AgentFunction<Input, Output> = async (input, { signal, context }) => {
    // Record whether the run streams, so that a deploy cannot change that during a replay.
    const streams = await context.effect("streams", () => options.onText !== undefined);
    const onText = (text: string): void => {
      context.token(text);
      options.onText?.(text, context);
    };
    try {
      return (await drive(input, signal, streams ? onText : undefined)) as Output;
    } catch (error) {
      throw isAgentsOwn(error) ? markFinal(error) : error;
    }
  };
  return hostRecorded(mesh, name, invoke, options);
}

/** Converts an input to the agent's prompt: a string as it is, and anything else as JSON. */
export function promptOf(input: unknown): string {
  return typeof input === "string" ? input : JSON.stringify(input);
}

/** The error for an agent that was passed to the `hostAgent` of the wrong framework. */
export function wrongAgent(name: string, expected: string): MeshError {
  const text = `Agent ${name}: this hostAgent takes ${expected}. Each framework has its own, below plexus/frameworks, and hostRecorded takes a function.`;
  return new MeshError("INVALID_CONTRACT", text);
}
