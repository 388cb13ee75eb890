import type { LanguageModelV4 } from "@ai-sdk/provider";
import type { Mesh } from "@plexus/mesh";
import {
  ToolLoopAgent,
  gateway,
  wrapLanguageModel,
  type LanguageModel,
  type ModelMessage,
  type PrepareStepFunction,
  type Tool,
  type ToolApprovalResponse,
  type ToolApprovalStatus,
  type ToolSet,
} from "ai";
import { hostDriven, promptOf, wrongAgent, type Driver } from "./host.ts";
import type { HostAgentOptions, HostedAgent } from "./host.ts";
import { recordingPlace, type EffectScope } from "./effect-scope.ts";
import { modelIn } from "./language-model.ts";
import { either } from "./model-call.ts";
import type { RunKey } from "./recording.ts";
import { tracked } from "./run-context.ts";

/** The argument that the AI SDK passes to an approval rule. */
interface Asked {
  readonly toolCall: { toolCallId: string; toolName: string; input: unknown };
  readonly tools: ToolSet | undefined;
  readonly toolsContext: Record<string, unknown> | undefined;
  readonly runtimeContext: unknown;
  readonly messages: ModelMessage[];
}

type Rule<Given extends unknown[]> = (
  ...given: Given
) => ToolApprovalStatus | PromiseLike<ToolApprovalStatus>;

/** The settings of `generateText`, `streamText` and an agent that this adapter uses. */
interface Settings {
  readonly id?: string;
  readonly tools?: ToolSet;
  readonly abortSignal?: AbortSignal;
  readonly prepareStep?: PrepareStepFunction<ToolSet>;
  readonly toolApproval?:
    | Rule<[Asked]>
    | Record<string, ToolApprovalStatus | Rule<[unknown, object]>>;
  readonly prepareCall?: (call: Settings) => Settings | PromiseLike<Settings | undefined>;
}

/**
 * Wraps a `ToolLoopAgent`, or the options of one `generateText` or `streamText` call, so that model calls and tools are recorded and
 * approvals go to the inbox. This applies inside a hosted agent or `withRecording`. Elsewhere the result behaves like the original.
 * Give each run its own `key` if several run in parallel.
 */
export function recorded<T extends object>(agentOrOptions: T, { key }: RunKey = {}): T {
  const open = (name = "agent") => recordingPlace().scope?.open(name, key);
  if (!(agentOrOptions instanceof ToolLoopAgent)) return settingsIn(agentOrOptions, open()) as T;
  const settings = agentOrOptions.settings as unknown as Settings;
  const prepareCall = async (call: Settings): Promise<Settings> => {
    const scope = open(settings.id);
    return settingsIn((await settings.prepareCall?.(call)) ?? call, scope);
  };
  return new ToolLoopAgent({ ...settings, prepareCall } as never) as T;
}

function settingsIn(settings: Settings, scope: EffectScope | undefined): Settings {
  if (scope === undefined) return settings;
  const tools = Object.entries(settings.tools ?? {}).map(
    ([name, tool]) => [name, toolIn(scope, name, tool as Tool)] as const,
  );
  return {
    ...settings,
    ...(settings.tools && { tools: Object.fromEntries(tools) }),
    abortSignal: either(scope.recording.signal, settings.abortSignal),
    async prepareStep(step) {
      const own = await settings.prepareStep?.(step);
      return { ...own, model: modelIn(scope, resolved(own?.model ?? step.model)) };
    },
    async toolApproval(asked: Asked) {
      const { toolCallId: id, toolName: name, input } = asked.toolCall;
      const status = await scope.rule({ id, name }, () => statusOf(settings, asked));
      if ((typeof status === "object" ? status?.type : status) !== "user-approval")
        return status ?? undefined;
      const { approved, ...why } = await scope.approval({ id, name }, input);
      return { type: approved ? "approved" : "denied", ...why };
    },
  };
}

function resolved(model: LanguageModel): LanguageModelV4 {
  const provider = globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway;
  const object = typeof model === "string" ? provider.languageModel(model) : model;
  if (object.specificationVersion === "v4") return object;
  return wrapLanguageModel({ model: object, middleware: {} });
}

/** Reproduces the SDK's approval decision from the caller's `toolApproval` and the tool's `needsApproval`. */
async function statusOf({ toolApproval = {} }: Settings, asked: Asked) {
  if (typeof toolApproval === "function") return toolApproval(asked);
  const { toolCall, tools, toolsContext, runtimeContext, messages } = asked;
  const { toolCallId, toolName, input } = toolCall;
  const context = toolsContext?.[toolName];
  const rule = Object.hasOwn(toolApproval, toolName) ? toolApproval[toolName] : undefined;
  if (typeof rule === "function")
    return rule(input, { toolCallId, messages, toolContext: context, runtimeContext });
  if (rule) return rule;
  // oxlint-disable-next-line typescript/no-deprecated -- agents still use it
  const needs = tools?.[toolName]?.needsApproval;
  const asks =
    typeof needs === "function"
      ? await needs(input, { toolCallId, messages, context: context as never })
      : needs;
  return asks ? "user-approval" : "not-applicable";
}

function toolIn(scope: EffectScope, name: string, tool: Tool): Tool {
  if (tool.execute === undefined) return tool;
  const execute: NonNullable<Tool["execute"]> = (input, options) => {
    const run = async () => {
      const abortSignal = either(scope.recording.signal, options.abortSignal);
      const result: unknown = tool.execute!(input, { ...options, abortSignal });
      if (!(Symbol.asyncIterator in Object(result))) return result;
      return (await Array.fromAsync(result as AsyncIterable<unknown>)).at(-1);
    };
    const context = tracked(options.context, scope.recording);
    return scope.tool({ id: options.toolCallId, name }, run, { context });
  };
  return { ...tool, execute };
}

function driverOf(original: ToolLoopAgent): Driver {
  // Silence the SDK's error handler by default, because the run's task reports the failure.
  const agent = recorded(new ToolLoopAgent({ onError: () => undefined, ...original.settings }));
  return async (input, abortSignal, onText) => {
    const messages: ModelMessage[] = [{ role: "user", content: promptOf(input) }];
    for (;;) {
      const result = await agent[onText ? "stream" : "generate"]({ messages, abortSignal });
      for await (const part of "stream" in result ? result.stream : []) {
        if (part.type === "text-delta") onText!(part.text);
        else if (part.type === "error") throw part.error;
      }
      // A provider-executed tool requests approval by ending the run, so collect the answers and continue.
      const content: ToolApprovalResponse[] = [];
      for (const part of (await result.finalStep).content) {
        if (part.type !== "tool-approval-request" || part.isAutomatic) continue;
        const { toolCallId: id, toolName: name, input: given } = part.toolCall;
        const verdict = await recordingPlace().scope!.approval({ id, name }, given);
        const { approvalId } = part;
        content.push({
          type: "tool-approval-response",
          approvalId,
          providerExecuted: true,
          ...verdict,
        });
      }
      if (content.length === 0) return original.settings.output ? result.output : result.text;
      messages.push(...(await result.responseMessages), { role: "tool", content });
    }
  };
}

/**
 * Hosts a `ToolLoopAgent` of the AI SDK as the agent `name`, with the durable capability `run`. Its model calls and tools are
 * recorded, so that another process continues its runs. Budgets apply, and its approvals wait in the inbox.
 */
export async function hostAgent<Input = string, Output = string>(
  mesh: Mesh,
  name: string,
  agent: Pick<ToolLoopAgent, "version" | "id"> & { readonly settings: object },
  options: HostAgentOptions<Input, Output> = {},
): Promise<HostedAgent<Input, Output>> {
  if (!("settings" in Object(agent))) throw wrongAgent(name, "a ToolLoopAgent of the AI SDK");
  return hostDriven(mesh, name, driverOf(agent as ToolLoopAgent), options);
}
