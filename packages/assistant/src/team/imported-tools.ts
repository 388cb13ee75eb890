// Finds the tools of one assistant for an import: in its definition, or through a host if only its name is known.
import {
  ASSISTANT_PREFIX,
  errorText,
  handoffLockThread,
  isMeshError,
  quote,
  toJson,
  withTimeout,
} from "@plexus/core";
import type { Log } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { SdkToolFields } from "../ai-sdk/definition.ts";
import { outputForModel } from "../ai-sdk/output.ts";
import { Source } from "../client/source.ts";
import { refusal } from "../formats/neutral-message.ts";
import type { CommandInput, CommandOutput } from "../log/protocol/commands.ts";
import { askTool, readHandoffs, readToolList, transferTool } from "../tool-list.ts";
import { functionBounds, type OptionSite } from "../turn/context/setting.ts";
import { valuesOf } from "../turn/context/turn-values.ts";
import { chosenTools } from "./chosen.ts";
import { assertProtected } from "./safeguards.ts";

/** The conversation that gets imported entries, and the context for a function in `tools`. */
export interface ImportSite extends Pick<OptionSite, "assistant" | "thread"> {
  readonly context?: unknown;
  readonly log: Log;
}

type Results = CommandInput<"modelOutputs">["results"];

/** The tools of one assistant. */
export interface ImportedTools extends Omit<CommandOutput<"modelOutputs">, "outputs"> {
  /** Applies `toModelOutput` to each result. Rejects with `INVALID_INPUT`. */
  convert(this: void, results: Results): Promise<readonly unknown[]>;
}

/** Time in ms for a host that has just started to appear in the registry. */
const APPEAR_MS = 1_000;
/** Timeout in ms for listing the tools: longer than a host takes to replace a dead host. */
const LIST_MS = 10_000;

/** The tools that Plexus adds, by the option that adds them. None has a `toModelOutput`. */
const BUILT_IN = {
  always: ["find_tools", "list_jobs", "cancel_job", "wait_for_jobs", "message_job"],
  memory: ["recall", "remember", "correct_fact", "delete_fact"],
  skills: ["load_skill", "read_skill_file"],
  reminders: ["current_time", "set_reminder"],
};

/** Stands for tools that could not be read. */
export function unreadTools(problem: string): ImportedTools {
  return { converting: [], plain: [], agents: [], handoffs: [], problem, convert: async () => [] };
}

/**
 * Reads the tools of a definition. Rejects with `INVALID_INPUT` if its function fails although it has got a context.
 * @param opened gets the clients that the function in `tools` has returned
 */
export async function definedTools(
  given: ImportSite,
  opened: AsyncDisposableStack,
): Promise<ImportedTools> {
  const site = { ...given, effects: { signal: new AbortController().signal } };
  const { assistant, context, log } = site;
  const { name, tools, perTurn } = assistant;
  const handoffs = readHandoffs(assistant).map((one) => one.assistant);
  // An import has no page, so it cannot fill the required fields of `pageContext`.
  const { pageContext, ...withoutPage } = assistant;
  const schemas = pageContext?.safeParse({}).success ? assistant : withoutPage;
  const choose = () =>
    chosenTools({ ...site, values: valuesOf(schemas, { context }) }, opened, log);
  const subject = `the function in the tools of ${name}`;
  let list = readToolList(name, tools);
  let problem: string | undefined;
  if (tools === undefined && perTurn?.tools) {
    if (assistant.context && context === undefined) problem = `Pass a context for ${subject}.`;
    try {
      list = readToolList(name, await choose());
    } catch (error) {
      const failure = `${subject} has failed. ${errorText(error)}`;
      if (context !== undefined) throw refusal("context", `With it, ${failure}`);
      // Version 0.4 has imported such messages without a context.
      problem = `Without a context, ${failure}`;
    }
  }
  const sdk = new Map(list.sdk as [string, SdkToolFields][]);
  const bounds = { what: "The function", ...functionBounds(site) };
  const convert = async ({ tool, ...result }: Results[number]) => {
    try {
      const made = await withTimeout(async () => sdk.get(tool)!.toModelOutput!(result), bounds);
      return toJson(outputForModel(made) ?? null);
    } catch (error) {
      const failure = `toModelOutput of ${tool} has failed. ${errorText(error)}`;
      throw refusal(`The call ${quote(result.toolCallId)}`, failure);
    }
  };
  const converts = (tool: string) => sdk.get(tool)!.toModelOutput !== undefined;
  return {
    converting: [...sdk.keys()].filter(converts),
    plain: [
      ...[...sdk.keys()].filter((tool) => !converts(tool)),
      ...list.own.map((tool) => tool.name),
      ...list.assistants.map((one) => askTool(one.assistant)),
      ...list.agents.flatMap(({ agent }) =>
        typeof agent === "string"
          ? []
          : Object.keys(agent.capabilities).map((one) => `${agent.name}_${one}`),
      ),
      ...handoffs.map(transferTool),
      ...BUILT_IN.always,
      ...(["memory", "skills", "reminders"] as const).flatMap((one) =>
        assistant[one] ? BUILT_IN[one] : [],
      ),
    ],
    agents: list.agents.flatMap(({ agent }) => (typeof agent === "string" ? agent : [])),
    handoffs,
    problem,
    convert: (results) => Array.fromAsync(results, convert),
  };
}

/** Asks a host of the assistant `name` for its tools. That host gets only the results that it has to convert. */
export async function hostedTools(
  mesh: Mesh,
  site: ImportSite,
  name: string,
): Promise<ImportedTools> {
  const { thread, context } = site;
  const home = site.assistant.name;
  const source = new Source(mesh, name, handoffLockThread(home, thread));
  const ask = (results: Results, timeout?: number) =>
    source.sendCommand("modelOutputs", { thread, context, results }, { timeout });
  try {
    assertProtected(mesh, { home }, ASSISTANT_PREFIX + name);
    await mesh.agents.waitFor(ASSISTANT_PREFIX + name, { timeout: APPEAR_MS });
    return {
      ...(await ask([], LIST_MS)),
      convert: async (results) => (await ask(results)).outputs,
    };
  } catch (error) {
    if (isMeshError(error, "INVALID_INPUT")) throw error;
    return unreadTools(`No host of ${name} has listed its tools. ${errorText(error)}`);
  }
}
