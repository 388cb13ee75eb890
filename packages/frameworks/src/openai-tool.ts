import {
  Agent,
  Runner,
  Usage,
  invokeFunctionTool,
  type ComputerTool,
  type Editor,
  type FunctionTool,
  type RunContext,
  type Shell,
  type Tool,
} from "@openai/agents";
import { jsonDigest } from "@plexus/core";
import { recordingPlace } from "./effect-scope.ts";
import { inThisTrace } from "./openai-model.ts";
import { tracked } from "./run-context.ts";

/** Wraps a function, shell, patch or computer tool of OpenAI's SDK, so that a scope records its executions. */
export async function toolOf(tool: Tool): Promise<Tool> {
  if (tool.type === "function") return functionToolOf(tool);
  if (tool.type === "computer") patchComputer(tool);
  if (tool.type === "apply_patch") return { ...tool, editor: editorOf(tool.name, tool.editor) };
  if (tool.type !== "shell" || tool.shell === undefined) return tool;
  return { ...tool, shell: shellOf(tool.name, tool.shell) };
}

function shellOf(name: string, shell: Shell): Shell {
  return { run: (action) => recordedAction(name, action, () => shell.run(action)) };
}

function editorOf(name: string, editor: Editor): Editor {
  return {
    createFile: (patch, run) => recordedAction(name, patch, () => editor.createFile(patch, run)),
    updateFile: (patch, run) => recordedAction(name, patch, () => editor.updateFile(patch, run)),
    deleteFile: (patch, run) => recordedAction(name, patch, () => editor.deleteFile(patch, run)),
  };
}

const ACTIONS = new Set([
  "click",
  "doubleClick",
  "drag",
  "keypress",
  "move",
  "scroll",
  "type",
  "wait",
]);
const computerTools = new WeakSet<ComputerTool>();

/**
 * Records the actions on a computer that was given as an object. A computer that the tool creates
 * is new in each attempt, and needs them again. The SDK puts that one into `tool.computer` during
 * a run, so only the first look at a tool tells the two apart.
 */
function patchComputer(tool: ComputerTool): void {
  if (computerTools.has(tool)) return;
  computerTools.add(tool);
  if (!("screenshot" in tool.computer)) return;
  tool.computer = new Proxy(tool.computer, {
    get(computer, member: string) {
      const value: unknown = Reflect.get(computer, member);
      if (typeof value !== "function") return value;
      const method = value.bind(computer) as (...given: unknown[]) => Promise<unknown>;
      if (!ACTIONS.has(member)) return method;
      return (...given: unknown[]) =>
        recordedAction(tool.name, member, async () => void (await method(...given)));
    },
  });
}

/** The SDK gives a shell or an editor no call id, so the action's content names its record. */
function recordedAction<T>(name: string, action: unknown, run: () => Promise<T>): Promise<T> {
  const { scope } = recordingPlace();
  if (scope === undefined) return run();
  return scope.tool({ id: jsonDigest(action), name }, run) as Promise<T>;
}

/** A function tool whose executions and decisions about approval are recorded within a scope. */
async function functionToolOf(tool: FunctionTool): Promise<FunctionTool> {
  const { name } = tool;
  const needsApproval: FunctionTool["needsApproval"] = (context, input, id = "") => {
    const decide = async () => tool.needsApproval(context, await parsed(tool, input), id);
    return recordingPlace().scope?.rule({ id, name }, decide) ?? decide();
  };
  // Apply the timeout inside the effect, so that the result that the model sees is recorded even if the tool never returns.
  const { timeoutMs: _, ...untimed } = tool;
  return {
    ...untimed,
    ...((await hasRule(tool)) && { needsApproval }),
    async invoke(runContext: RunContext, input, details) {
      const invoke = () =>
        invokeFunctionTool({ tool, runContext, input, ...(details && { details }) });
      const { scope } = recordingPlace();
      if (scope === undefined) return invoke();
      const traced = inThisTrace();
      return scope.tool({ id: details?.toolCall?.callId ?? "", name }, () => traced(invoke), {
        // An agent that is a tool returns no text while it waits for an approval.
        isFinal: (result) => result !== "" || !("on" in tool),
        // The tool's errorFunction has already turned errors meant for the model into results, so any other error fails the run.
        failsRun: true,
        context: tracked(runContext.context, scope.recording),
      });
    },
  };
}

const rules = new WeakMap<object, Promise<boolean>>();

/**
 * Whether a tool's `needsApproval` was given as a function. Only for such a tool does the SDK ask a person about unparsable input. The SDK
 * recognizes the other tools by the identity of their `needsApproval` function, so that function must not be wrapped.
 */
function hasRule(tool: FunctionTool): Promise<boolean> {
  const { needsApproval } = tool;
  if (!rules.has(needsApproval))
    rules.set(needsApproval, probe({ ...tool, invoke: async () => "" }, needsApproval, "{"));
  return rules.get(needsApproval)!;
}

/**
 * Returns the input as parsed by the tool's schema, with defaults and transforms. The SDK looks the schema up by the tool's own `invoke`,
 * and exposes the parsed input only to `needsApproval`, so this starts a probe run that stops there.
 */
async function parsed<T>(tool: FunctionTool, input: T): Promise<T> {
  let seen = input;
  await probe(tool, async (_, given) => ((seen = given as T), true), JSON.stringify(input));
  return seen;
}

/** Has the SDK prepare one call of a tool, and resolves with whether it asks for approval. */
async function probe(
  { name, description, parameters, strict, invoke }: FunctionTool,
  needsApproval: FunctionTool["needsApproval"],
  input: string,
): Promise<boolean> {
  const tool = { name, description, parameters, strict, invoke, isEnabled, needsApproval };
  const call = { type: "function_call", callId: "probe", name, arguments: input };
  const model = { getResponse: async () => ({ usage: new Usage(), output: [call] }) };
  const agent = new Agent({
    name,
    model: model as never,
    tools: [{ type: "function", ...tool }],
    toolUseBehavior: () => ({ isFinalOutput: true, isInterrupted: undefined, finalOutput: "" }),
  });
  const { interruptions } = await new Runner({ tracingDisabled: true }).run(agent, "");
  return interruptions.length > 0;
}

const isEnabled = async () => true;
