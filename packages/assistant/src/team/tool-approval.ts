import { isObject, quote, type ApprovalStatus } from "@plexus/core";
import { modelMessages } from "../ai-sdk/messages.ts";
import { contextFor } from "../ai-sdk/tool.ts";
import { providerOf, type SdkToolFields } from "../ai-sdk/definition.ts";
import type { Assistant } from "../assistant.ts";
import { asserterFor } from "../options.ts";
import { STATUS_RULE, readStatus } from "../stream-text-options.ts";
import { readHandoffs, readToolList, transferTool, type ToolList } from "../tool-list.ts";
import type { BindableTool, CallSite } from "../turn/tools/bound-tool.ts";

/** The status or the function that `toolApproval` has for a tool. */
export function approvalRuleOf({ toolApproval = {} }: Assistant, tool: string) {
  if (typeof toolApproval === "function") return toolApproval;
  return Object.hasOwn(toolApproval, tool) ? toolApproval[tool] : undefined;
}

/** Throws `INVALID_CONTRACT` if `toolApproval` names a tool whose calls it could not hold back. */
export function checkApprovable(assistant: Assistant, { own, sdk }: ToolList): void {
  if (typeof assistant.toolApproval !== "object") return;
  const assert = asserterFor(assistant.name);
  const typeOf = (name: string) => readStatus(approvalRuleOf(assistant, name))?.type;
  const answered = own.filter(({ byUser }) => byUser).map(({ name }) => name);
  for (const [name, tool] of sdk) {
    if (!(tool as SdkToolFields).execute) answered.push(name);
    assert(
      !providerOf(tool)?.executes || ["approved", "not-applicable"].includes(typeOf(name) ?? ""),
      `toolApproval names ${name}, but the provider runs that tool within its answer. To withhold it, write tools as a function.`,
    );
  }
  for (const name of answered) {
    assert(
      typeOf(name) !== "user-approval",
      `toolApproval names ${name}, which the user's page answers. Ask for consent there, or give the tool execute.`,
    );
  }
}

/** Gives the tools that stem from the option `tools` their rules from `toolApproval`. A rule replaces `needsApproval`, but not `approve`. */
export function withToolApproval(assistant: Assistant, all: BindableTool[]): BindableTool[] {
  const { toolApproval } = assistant;
  if (toolApproval === undefined) return all;
  const list = readToolList(assistant.name, assistant.tools);
  const sdk = new Map(list.sdk);
  const transfers = new Set(readHandoffs(assistant).map((one) => transferTool(one.assistant)));

  const ask = async ({ name, labels }: BindableTool, input: unknown, site: CallSite) => {
    const [toolCallId, { context }] = [site.call.id, site.values];
    const common = () => ({
      messages: modelMessages(site.history()),
      runtimeContext: context ?? {},
    });
    if (typeof toolApproval === "function") {
      return toolApproval({
        ...common(),
        toolCall: { type: "tool-call", toolCallId, toolName: name, input, ...labels },
        tools: Object.fromEntries(all.map((one) => [one.name, sdk.get(one.name) ?? one])),
        toolsContext: Object.fromEntries(all.map((one) => [one.name, context])),
      });
    }
    const rule = toolApproval[name];
    if (typeof rule !== "function") return rule;
    const toolContext = sdk.has(name) ? await contextFor(name, sdk.get(name)!, context) : context;
    return rule(input, { ...common(), toolCallId, toolContext });
  };

  const guarded = (tool: BindableTool): BindableTool => {
    const rule = approvalRuleOf(assistant, tool.name);
    if (rule === undefined || transfers.has(tool.name) || tool.offer?.provider?.executes)
      return tool;
    const decide = async (input: unknown, site: CallSite): Promise<ApprovalStatus> => {
      const given = await ask(tool, parsedInput(list, tool, input), site);
      const status = readStatus(given);
      if (status === undefined)
        throw new TypeError(`toolApproval has returned ${quote(given)}. Return ${STATUS_RULE}.`);
      if (tool.byUser && status.type === "user-approval")
        throw new TypeError(
          "toolApproval has returned user-approval for a tool that the page answers.",
        );
      return status;
    };
    const policy = {
      decide,
      source: typeof rule === "function" ? String(rule) : readStatus(rule)!,
    };
    if (!sdk.has(tool.name)) return { ...tool, policy };
    const bind = async (site: CallSite) => ({ ...(await tool.bind!(site)), approve: false });
    return { ...tool, policy, approve: false, bind };
  };
  return all.map(guarded);
}

/** An agent parses its input itself, so its tool passes it on unparsed. A rule must see the values with which the agent will run. */
function parsedInput(
  { own, sdk, agents }: ToolList,
  { name, schema }: BindableTool,
  input: unknown,
): unknown {
  if (own.some((one) => one.name === name) || sdk.some(([one]) => one === name)) return input;
  for (const { agent } of agents) {
    if (typeof agent === "string" || !name.startsWith(`${agent.name}_`)) continue;
    const capability = agent.capabilities[name.slice(agent.name.length + 1)];
    if (capability) return capability.input.parse(input);
  }
  return withDefaults(schema, input);
}

function withDefaults(schema: unknown, value: unknown): unknown {
  if (!isObject(schema)) return value;
  if (value === undefined) return schema["default"];
  const { items, properties } = schema;
  if (Array.isArray(value)) return value.map((one) => withDefaults(items, one));
  if (!isObject(value) || !isObject(properties)) return value;
  const fields = Object.entries(properties).map(
    ([key, one]) => [key, withDefaults(one, value[key])] as const,
  );
  return { ...value, ...Object.fromEntries(fields.filter(([, one]) => one !== undefined)) };
}
