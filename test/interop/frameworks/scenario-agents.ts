import { createOpenAI } from "@ai-sdk/openai";
import { tool as chainTool } from "@langchain/core/tools";
import * as graphs from "@langchain/langgraph";
import { ToolNode, toolsCondition } from "@langchain/langgraph/prebuilt";
import { ChatOpenAI } from "@langchain/openai";
import { Agent as MastraAgent } from "@mastra/core/agent";
import { Mastra } from "@mastra/core/mastra";
import { InMemoryStore } from "@mastra/core/storage";
import { createTool } from "@mastra/core/tools";
import * as sdk from "@openai/agents";
import type { HostAgentOptions, HostedAgent } from "@plexus/frameworks";
import * as aiSdk from "@plexus/frameworks/ai-sdk";
import * as langGraph from "@plexus/frameworks/langgraph";
import * as mastra from "@plexus/frameworks/mastra";
import * as openAi from "@plexus/frameworks/openai-agents";
import type { Mesh } from "@plexus/mesh";
import { Output, ToolLoopAgent, isStepCount, tool, type ModelMessage, type ToolSet } from "ai";
import { z } from "zod";
import { runnerAt } from "./kinds.ts";
import type { Cart, FrameworkName, Scenario, Work } from "./scenarios.ts";

/** What a scenario's agent is built with. */
export interface Stage extends Scenario {
  readonly url: string;
  readonly streams: boolean;
  readonly tools: Record<string, Work>;
  /** Notes that the guardrail has run, and returns whether it objects. */
  objects(): boolean;
  /** Notes that a hook has got a tool's result. */
  heard(result: unknown): void;
  /** Notes that the framework has got a result of `add`, which a host has recorded by then. */
  added(): void;
}

/** Answers a question about a call of this tool. */
export type Person = (tool: string) => { approved: boolean; reason?: string };

/** A scenario's agent in one framework. */
interface Built {
  /** Runs it as the framework's own manual shows. */
  alone(prompt: string, person: Person): Promise<unknown>;
  host(mesh: Mesh, name: string, options: HostAgentOptions): Promise<HostedAgent>;
}

const MODEL = "gpt-4.1-mini";
const input = z.object({ order: z.string().toUpperCase() });
const NO_CART: Cart = { add: () => undefined, items: () => [] };
const modelAt = (baseURL: string) => createOpenAI({ baseURL, apiKey: "none" })(MODEL);
const present = (result: unknown) => ({
  type: "text" as const,
  value: `Success: ${JSON.stringify(result)}`,
});
const each = <T>({ tools }: Stage, make: (work: Work, name: string) => T) =>
  Object.fromEntries(Object.entries(tools).map(([name, work]) => [name, make(work, name)]));

function throwIfObjects(stage: Stage): undefined {
  if (stage.guard === "throws" && stage.objects()) throw new Error("Blocked.");
}

function ofAiSdk(stage: Stage): Built {
  const tools: ToolSet = each(stage, ({ asks, presents, ...work }) =>
    tool({
      inputSchema: input,
      execute: async ({ order }) => work.run(order, NO_CART),
      ...(asks && { needsApproval: asks === true || (({ order }) => asks(order)) }),
      ...(presents && { toModelOutput: ({ output }) => present(output) }),
    }),
  );
  const agent = new ToolLoopAgent({
    model: modelAt(stage.url),
    tools,
    stopWhen: isStepCount(stage.maxSteps ?? 20),
    prepareStep: () => throwIfObjects(stage),
    ...({ onError: () => undefined } as object),
    ...(stage.output && { output: Output.object({ schema: stage.output }) }),
  });
  return {
    host: (mesh, name, options) => aiSdk.hostAgent(mesh, name, agent, options),
    async alone(prompt, person) {
      const messages: ModelMessage[] = [{ role: "user", content: prompt }];
      for (;;) {
        const result = await agent[stage.streams ? "stream" : "generate"]({ messages });
        for await (const part of "stream" in result ? result.stream : [])
          if (part.type === "error") throw part.error;
        const content = (await result.content)
          .filter((part) => part.type === "tool-approval-request")
          .map(({ approvalId, toolCall }) =>
            Object.assign(person(toolCall.toolName), {
              type: "tool-approval-response" as const,
              approvalId,
            }),
          );
        if (content.length === 0) return stage.output ? result.output : result.text;
        messages.push(...(await result.responseMessages), { role: "tool", content });
      }
    },
  };
}

function ofOpenAi(stage: Stage): Built {
  // The client refers to itself, as real ones do, so no JSON can hold it. Alone, the SDK needs JSON for an approval within a sub-agent.
  const client = new (class Client {
    readonly self: unknown = stage.second?.by === "tool" ? null : this;
  })();
  const fresh = () => ({ cart: [] as string[], client });
  type Context = ReturnType<typeof fresh>;
  const { guard, second } = stage;
  const verdicts = sdk.ToolGuardrailFunctionOutputFactory;
  const objection =
    guard === "tool rejects" ? verdicts.rejectContent("Blocked.") : verdicts.throwException();
  const ofTool = [
    { name: "judge", run: async () => (stage.objects() ? objection : verdicts.allow()) },
  ];
  const tools = each(stage, ({ asks, onError, timeoutMs, ...work }, name) =>
    sdk.tool<typeof input, Context>({
      name,
      description: name,
      parameters: input,
      execute({ order }, run) {
        const { cart, client: own } = run!.context;
        const items = () => [...cart, ...(own === client ? [] : ["another client"])];
        return work.run(order, { add: (item) => void cart.push(item), items });
      },
      needsApproval: typeof asks === "function" ? async (_, { order }) => asks(order) : !!asks,
      ...(timeoutMs && { timeoutMs, timeoutErrorFunction: () => "Too slow." }),
      ...(onError === "explains" && { errorFunction: (_, error) => `Sorry: ${String(error)}` }),
      ...(onError === "fails" && { errorFunction: null, timeoutBehavior: "raise_exception" }),
      ...((guard === "tool input" || guard === "tool rejects") && { inputGuardrails: ofTool }),
      ...(guard === "tool output" && { outputGuardrails: ofTool }),
    }),
  );
  const judge = {
    name: "judge",
    execute: async () => ({
      tripwireTriggered: throwIfObjects(stage) ?? stage.objects(),
      outputInfo: {},
    }),
  };
  const build = (wrap: typeof openAi.recorded): openAi.OpenAiAgent => {
    const helper = new sdk.Agent({ name: "helper", model: MODEL, tools: Object.values(tools) });
    const delegates = second?.by === "tool" ? [wrap(helper).asTool({ toolName: "helper" })] : [];
    const clerk = new sdk.Agent<Context>({
      name: "clerk",
      model: MODEL,
      tools: second ? delegates : Object.values(tools),
      handoffs: second?.by === "hand-off" ? [helper] : [],
      inputGuardrails: guard === "input" ? [{ ...judge, runInParallel: false }] : [],
      outputGuardrails: guard === "output" || guard === "throws" ? [judge] : [],
      ...(stage.output && { outputType: stage.output as unknown as "text" }),
    });
    clerk.on("agent_tool_end", (_, { name }) => name === "add" && stage.added());
    return clerk;
  };
  const runner = runnerAt(stage.url);
  const run = () => ({ context: fresh(), maxTurns: stage.maxSteps ?? 20 });
  return {
    host: (mesh, name, options) =>
      openAi.hostAgent(mesh, name, build(openAi.recorded), { ...options, runner, run: run() }),
    async alone(prompt, person) {
      const [agent, own, options] = [build((one) => one), new sdk.Runner(runner), run()];
      for (let from: string | sdk.RunState<Context, openAi.OpenAiAgent> = prompt; ;) {
        const result: Pick<
          sdk.RunResult<Context, openAi.OpenAiAgent>,
          "state" | "interruptions" | "finalOutput"
        > = stage.streams
          ? await own
              .run(agent, from, { ...options, stream: true })
              .then(async (one) => (await one.completed, one))
          : await own.run(agent, from, options);
        if (result.interruptions.length === 0) return result.finalOutput;
        for (const item of result.interruptions) {
          const { approved, reason = "" } = person(item.name!);
          if (approved) result.state.approve(item);
          else result.state.reject(item, { message: reason });
        }
        from = result.state;
      }
    },
  };
}

function ofMastra(stage: Stage): Built {
  const tools = each(stage, ({ asks, presents, ...work }, id) =>
    createTool({
      id,
      description: id,
      inputSchema: input,
      async execute({ order }, { requestContext }) {
        const items = () => requestContext.get<"cart", string[] | undefined>("cart") ?? [];
        const add = (item: string) => requestContext.set("cart", [...items(), item]);
        return work.run(order, { add, items });
      },
      requireApproval: typeof asks === "function" ? ({ order }) => asks(order) : !!asks,
      ...(presents && { toModelOutput: present }),
      ...(id === "add" && { onOutput: () => stage.added() }),
      ...(presents && asks && { onOutput: ({ output }) => stage.heard(output) }),
    }),
  );
  const judge = <T>({ messages, abort }: { messages: T; abort: (reason: string) => never }) =>
    throwIfObjects(stage) ?? (stage.objects() ? abort("Blocked.") : messages);
  const about = (id: string) => ({
    id,
    name: id,
    description: id,
    instructions: id,
    model: modelAt(stage.url),
  });
  const { guard, second, output, maxSteps = 20 } = stage;
  const agent = new MastraAgent({
    ...about("clerk"),
    ...(second
      ? { agents: { helper: new MastraAgent({ ...about("helper"), tools }) } }
      : { tools }),
    inputProcessors:
      guard === "input" || guard === "throws" ? [{ id: "judge", processInput: judge }] : [],
    outputProcessors: guard === "output" ? [{ id: "judge", processOutputResult: judge }] : [],
    defaultOptions: { maxSteps, ...(output && { structuredOutput: { schema: output } }) } as never,
  });
  const instance = new Mastra({ agents: { agent }, storage: new InMemoryStore(), logger: false });
  return {
    host: (mesh, name, options) => mastra.hostAgent(mesh, name, agent, options),
    async alone(prompt, person) {
      const own = instance.getAgent("agent");
      let result = await (stage.streams
        ? (await own.stream(prompt)).getFullOutput()
        : own.generate(prompt));
      while (result.finishReason === "suspended") {
        const { toolCallId, toolName, delegatedToolName } = result.suspendPayload as Record<
          string,
          string
        >;
        const { approved, ...why } = person(delegatedToolName ?? toolName!);
        const call = { runId: result.runId!, toolCallId: toolCallId!, ...why };
        if (stage.streams)
          result = await (
            await own[approved ? "approveToolCall" : "declineToolCall"](call)
          ).getFullOutput();
        else
          result =
            await own[approved ? "approveToolCallGenerate" : "declineToolCallGenerate"](call);
      }
      // Mastra reports these in its result. A task has only an output or an error.
      if (result.error) throw result.error;
      if (result.tripwire) throw new Error(result.tripwire.reason);
      return result.object ?? result.text;
    },
  };
}

function ofLangGraph(stage: Stage): Built {
  const { output, maxSteps = 20 } = stage;
  const tools = Object.values(
    each(stage, ({ asks, ...work }, name) => {
      const run = async ({ order }: { order: string }) => work.run(order, NO_CART);
      const asking = async (given: { order: string }) => {
        if (!(asks === true || asks?.(given.order))) return run(given);
        const answer = graphs.interrupt<object, ReturnType<Person>>({ tool: name });
        return answer.approved ? run(given) : answer.reason;
      };
      return chainTool(asking, { name, schema: input });
    }),
  );
  const chat = new ChatOpenAI({
    model: MODEL,
    apiKey: "none",
    maxRetries: 0,
    configuration: { baseURL: stage.url },
  });
  const model = chat.bindTools(tools);
  const handleToolErrors = Object.values(stage.tools).every(({ onError }) => onError !== "fails");
  const State = graphs.Annotation.Root({
    ...graphs.MessagesAnnotation.spec,
    refunds: graphs.Annotation<number>,
  });
  const graph = new graphs.StateGraph(State)
    .addNode("model", async ({ messages }) => {
      throwIfObjects(stage);
      const answer = await model.invoke(messages);
      return { messages: [answer], ...output?.parse(JSON.parse(answer.text)) };
    })
    .addNode("tools", new ToolNode(tools, { handleToolErrors }))
    .addEdge(graphs.START, "model")
    .addConditionalEdges("model", toolsCondition)
    .addEdge("tools", "model")
    .compile({ checkpointer: new graphs.MemorySaver() })
    .withConfig({ recursionLimit: 2 * maxSteps });
  return {
    host: (mesh, name, options) => langGraph.hostAgent(mesh, name, graph, options),
    async alone(prompt, person) {
      const config = { configurable: { thread_id: prompt } };
      const streamMode = stage.streams ? (["values", "messages"] as const) : (["values"] as const);
      const run = async (from: Parameters<typeof graph.stream>[0]) => {
        await Array.fromAsync(await graph.stream(from, { ...config, streamMode: [...streamMode] }));
        const { values, tasks } = await graph.getState(config);
        const asked = tasks[0]?.interrupts[0]?.value as { tool: string } | undefined;
        return { state: values as typeof State.State, asked };
      };
      let { state, asked } = await run({ messages: [["user", prompt]] });
      while (asked)
        ({ state, asked } = await run(new graphs.Command({ resume: person(asked.tool) })));
      return output ? output.parse(state) : state.messages.at(-1)!.text;
    },
  };
}

export const FRAMEWORKS: Record<FrameworkName, (stage: Stage) => Built> = {
  "AI SDK": ofAiSdk,
  "OpenAI Agents": ofOpenAi,
  Mastra: ofMastra,
  LangGraph: ofLangGraph,
};
