import { createOpenAI } from "@ai-sdk/openai";
import { Agent as MastraAgent } from "@mastra/core/agent";
import { createTool } from "@mastra/core/tools";
import { Agent, OpenAIProvider, tool as openAiTool } from "@openai/agents";
import type { HostAgentOptions, HostedAgent, languageModel } from "@plexus/frameworks";
import * as aiSdk from "@plexus/frameworks/ai-sdk";
import * as mastra from "@plexus/frameworks/mastra";
import * as openAi from "@plexus/frameworks/openai-agents";
import type { Mesh } from "@plexus/mesh";
import { Output, ToolLoopAgent, tool, type ToolSet } from "ai";
import OpenAI from "openai";
import { z } from "zod";

const input = z.object({ order: z.string().toUpperCase() });
type Input = z.output<typeof input>;

/** A tool in no framework's words. */
export interface Work {
  run(given: Input, signal: AbortSignal | undefined): unknown;
  readonly asks?: true | ((given: Input) => boolean);
}

/** An agent in no framework's words. Its `helper` is a sub-agent. */
export interface Plan {
  readonly url: string;
  readonly tools: Record<string, Work>;
  readonly helper?: Record<string, Work>;
  /** What it answers with, in place of a text. */
  readonly output?: z.ZodObject;
  /** In place of the provider's model at `url`. */
  readonly model?: ReturnType<typeof languageModel>;
}

type Host = (mesh: Mesh, plan: Plan, options?: HostAgentOptions) => Promise<HostedAgent>;

type Fields = Record<string, unknown>;
type LoopAgent = ToolLoopAgent<never, ToolSet, Fields, ReturnType<typeof Output.object<Fields>>>;

const MODEL = "gpt-4.1-mini";
const instructions = () => `It is ${performance.now()}.`;
const modelAt = (baseURL: string) => createOpenAI({ baseURL, apiKey: "none" })(MODEL);
const each = <T>(tools: Record<string, Work>, make: (work: Work, name: string) => T) =>
  Object.fromEntries(Object.entries(tools).map(([name, work]) => [name, make(work, name)]));

export function ofAiSdk({ url, tools, helper, output, model = modelAt(url) }: Plan): LoopAgent {
  const own = each(tools, ({ asks, ...work }) =>
    tool({
      inputSchema: input,
      execute: (given, { abortSignal }) => work.run(given, abortSignal),
      ...(asks && { needsApproval: asks }),
    }),
  );
  const delegate = tool({
    inputSchema: z.object({ prompt: z.string() }),
    execute: async ({ prompt }): Promise<string> =>
      (await aiSdk.recorded(ofAiSdk({ url, tools: helper! })).generate({ prompt })).text,
  });
  const all: ToolSet = { ...own, ...(helper && { helper: delegate }) };
  return new ToolLoopAgent({
    model,
    instructions: instructions(),
    tools: all,
    ...(output && { output: Output.object({ schema: output }) }),
  });
}

export function ofOpenAi({ url, tools, helper, output }: Plan, name = "clerk"): Agent {
  const own = each(tools, ({ asks, ...work }, key) =>
    openAiTool({
      name: key,
      description: key,
      parameters: input,
      execute: (given, _, details) => work.run(given, details?.signal),
      needsApproval: typeof asks === "function" ? async (_, given) => asks(given) : asks === true,
    }),
  );
  const sub = helper && openAi.recorded(ofOpenAi({ url, tools: helper }, "helper"));
  const delegates = sub ? [sub.asTool({ toolName: "helper" })] : [];
  return new Agent({
    name,
    model: MODEL,
    ...(output && { outputType: output as unknown as "text" }),
    instructions,
    tools: [...Object.values(own), ...delegates],
  });
}

export function runnerAt(baseURL: string) {
  const openAIClient = new OpenAI({ baseURL, apiKey: "none", maxRetries: 0 }) as never;
  return { modelProvider: new OpenAIProvider({ openAIClient }), tracingDisabled: true };
}

export function ofMastra(
  { url, tools, helper, output, model = modelAt(url) }: Plan,
  id = "clerk",
): MastraAgent {
  const own = each(tools, ({ asks, ...work }, key) =>
    createTool({
      id: key,
      description: key,
      inputSchema: input,
      execute: async (given, { abortSignal }) => work.run(given, abortSignal),
      // Mastra shows its rules the input as the model wrote it.
      requireApproval:
        typeof asks === "function" ? (given) => asks(input.parse(given)) : asks === true,
    }),
  );
  // A sub-agent has a model of Mastra's own router, which speaks an older specification.
  const routed = { id: "custom/small" as const, url, apiKey: "none" };
  return new MastraAgent({
    id,
    name: id,
    description: id,
    instructions,
    model: id === "clerk" ? model : routed,
    tools: own,
    ...(output && { defaultOptions: { structuredOutput: { schema: output } } as never }),
    ...(helper && { agents: { helper: ofMastra({ url, tools: helper }, "helper") } }),
  });
}

/** How each framework's agent is made of a plan and hosted, and how its model calls the sub-agent. */
export const KINDS: { name: string; host: Host; delegate: { name: string; input: object } }[] = [
  {
    name: "the AI SDK",
    host: (mesh, plan, options) => aiSdk.hostAgent(mesh, "clerk", ofAiSdk(plan), options),
    delegate: { name: "helper", input: { prompt: "Help." } },
  },
  {
    name: "OpenAI's Agents SDK",
    host: (mesh, plan, options) =>
      openAi.hostAgent(mesh, "clerk", ofOpenAi(plan), { ...options, runner: runnerAt(plan.url) }),
    delegate: { name: "helper", input: { input: "Help." } },
  },
  {
    name: "Mastra",
    host: (mesh, plan, options) => mastra.hostAgent(mesh, "clerk", ofMastra(plan), options),
    delegate: { name: "agent-helper", input: { prompt: "Help." } },
  },
];
