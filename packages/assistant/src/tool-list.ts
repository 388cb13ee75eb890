import {
  MeshError,
  didYouMean,
  isPlainObject,
  isToken,
  quote,
  toTimerMs,
  type Agent,
  type Duration,
  type Only,
} from "@plexus/core";
import type { Tool } from "@plexus/llm";
import { checkSdkTool, isSdkTool, ownName, type AiSdkTool } from "./ai-sdk/definition.ts";

/** Capabilities of an agent as an assistant's tools. Each is called `<agent>_<capability>`. */
export interface AgentAsTools {
  /** A contract, or the name of a live agent such as an imported MCP server. */
  readonly agent: Agent | string;
  /** The names of the capabilities to offer as tools. Default: all capabilities. */
  readonly only?: readonly string[];
  /** The capabilities whose calls need a person's approval, or `true` for all. */
  readonly approve?: boolean | readonly string[];
  /** Timeout of each call. Default: the capability's timeout, and no timeout for a task. */
  readonly timeout?: Duration;
  /** The durable capabilities whose calls run as jobs in the background; true: all durable ones. */
  readonly background?: boolean | readonly string[];
}

/** Another assistant as the tool `ask_<name>`, whichever process serves it. */
export interface AssistantAsTool {
  readonly assistant: string;
  /** The description from which the model decides when to ask this assistant. */
  readonly description?: string | undefined;
  /** Timeout of each answer. Default: no timeout. */
  readonly timeout?: Duration;
  /** Each call runs as a job in the background, in a conversation of its own. `timeout` is then the job's deadline. */
  readonly background?: boolean;
  /** A person has to allow each call. It needs `background`. */
  readonly approve?: boolean;
}

/**
 * An item of an assistant's `tools`: a tool, an agent's contract or some of its capabilities, a live agent, another assistant, or AI SDK
 * tools, singly or as a record.
 */
export type AssistantTool =
  | Tool
  | AiSdkTool
  | ToolRecord
  | Agent
  | Only<Agent>
  | AgentAsTools
  | AssistantAsTool
  | { readonly kind: "assistant"; readonly name: string; readonly description?: string };

/** Tools by their names, as `streamText` takes them: `{ weather, search }`. */
export type ToolRecord = Readonly<Record<string, AiSdkTool | Tool>>;

/** The option `tools` of an assistant. */
export type AssistantTools = readonly AssistantTool[] | ToolRecord;

/** A connection that lists tools, such as the AI SDK's MCP client. */
export interface ToolClient {
  tools(): PromiseLike<ToolRecord>;
  close(): unknown;
}

/** The return value of a function given as `tools`. */
export type TurnTools = AssistantTools | ToolClient | readonly (AssistantTool | ToolClient)[];

/** An assistant to which a conversation can be handed: its definition, or its name and description. */
export type AssistantHandoff =
  | Omit<AssistantAsTool, "timeout" | "background" | "approve">
  | { readonly kind: "assistant"; readonly name: string; readonly description?: string };

/** The items of `tools`, by their kind. */
export interface ToolList {
  readonly own: Tool[];
  readonly sdk: [name: string, tool: AiSdkTool][];
  readonly agents: AgentAsTools[];
  readonly assistants: AssistantAsTool[];
}

const KINDS =
  'a tool(), tools of the AI SDK as { weather }, an agent\'s contract, only(contract, …), an assistant, { agent: "name" } or { assistant: "name" }';

const UNNAMED =
  'is a tool of the AI SDK without a name. Put it in braces, as { weather }, or name it, as { ...weather, name: "weather" }.';

/** Groups an assistant's `tools` by kind. Throws `INVALID_CONTRACT` for an item that is malformed or of no known kind. */
export function readToolList(owner: string, tools: readonly AssistantTool[] = []): ToolList {
  const list: ToolList = { own: [], sdk: [], agents: [], assistants: [] };
  for (const [index, item] of tools.entries()) {
    const refuse = (text: string): never => {
      throw new MeshError("INVALID_CONTRACT", `Assistant ${quote(owner)}: tools[${index}] ${text}`);
    };
    if (typeof item !== "object" || item === null) refuse(`is ${quote(item)}. Give ${KINDS}.`);
    if (isOwnTool(item)) {
      list.own.push(item);
    } else if (isToolRecord(item)) {
      for (const [name, tool] of Object.entries(item)) {
        if (isOwnTool(tool)) list.own.push(tool.name === name ? tool : { ...tool, name });
        else list.sdk.push([name, checkSdkTool(name, tool, refuse)]);
      }
    } else if (isSdkTool(item)) {
      const name = ownName(item) ?? refuse(UNNAMED);
      list.sdk.push([name, checkSdkTool(name, item, refuse)]);
    } else if (isToolClient(item)) {
      refuse("is a client. Give its tools, as await client.tools(), or return it from a function.");
    } else if ("kind" in item && item.kind === "assistant") {
      list.assistants.push({ assistant: item.name, description: item.description });
    } else if ("kind" in item && item.kind === "agent") {
      list.agents.push({ agent: item });
    } else if ("kind" in item && item.kind === "only" && item.contract.kind === "agent") {
      list.agents.push({ agent: item.contract, only: item.names });
    } else if ("agent" in item) {
      checkOptions(item, ["agent", "only", "approve", "timeout", "background"], refuse);
      checkAgent(item, refuse);
      checkBackground(item, refuse);
      list.agents.push(item);
    } else if ("assistant" in item) {
      checkAssistant(
        item,
        ["assistant", "description", "timeout", "background", "approve"],
        refuse,
      );
      const { background = false, approve = false } = item;
      if (typeof background !== "boolean" || typeof approve !== "boolean")
        refuse("takes true or false as background and approve.");
      if (approve && !background) refuse("has no option approve without background: true.");
      list.assistants.push(item);
    } else refuse(`cannot be a tool. Give ${KINDS}.`);
  }
  return list;
}

function isOwnTool(item: unknown): item is Tool {
  const { run, check } = Object(item) as Partial<Tool>;
  return typeof run === "function" && typeof check === "function";
}

/** Whether a value is a plain object whose fields are all tools. */
export function isToolRecord(item: unknown): item is ToolRecord {
  if (typeof item !== "object" || item === null) return false;
  // `import * as tools` has no prototype. A promise or a Map has no fields, but must not pass as an empty record.
  return (
    isPlainObject(item) && Object.values(item).every((one) => isOwnTool(one) || isSdkTool(one))
  );
}

export function isToolClient(item: unknown): item is ToolClient {
  const { tools, close } = Object(item) as Record<string, unknown>;
  return typeof tools === "function" && typeof close === "function";
}

/** The name of the tool that asks an assistant. */
export const askTool = (assistant: string): string => `ask_${assistant}`;

/** The name of the tool that hands a conversation to an assistant. */
export const transferTool = (assistant: string): string => `transfer_to_${assistant}`;

/** Validates and normalizes the `handoffs` of an assistant. Throws `INVALID_CONTRACT`. */
export function readHandoffs(owner: {
  readonly name: string;
  readonly handoffs?: readonly AssistantHandoff[];
}): AssistantAsTool[] {
  const names = new Set<string>();
  return (owner.handoffs ?? []).map((item, index) => {
    const refuse = (text: string): never => {
      const problem = `Assistant ${quote(owner.name)}: handoffs[${index}] ${text}`;
      throw new MeshError("INVALID_CONTRACT", problem);
    };
    const kinds = 'Give an assistant, or { assistant: "name", description }.';
    if (typeof item !== "object" || item === null) refuse(`is ${quote(item)}. ${kinds}`);
    if ("kind" in item ? item.kind !== "assistant" : !("assistant" in item)) {
      refuse(`is no assistant. ${kinds}`);
    }
    const target = "kind" in item ? { assistant: item.name, description: item.description } : item;
    checkAssistant(target, ["assistant", "description"], refuse);
    if (target.assistant === owner.name) refuse("is this assistant itself.");
    if (names.has(target.assistant)) refuse(`names ${target.assistant} a second time.`);
    names.add(target.assistant);
    return target;
  });
}

type Refuse = (text: string) => never;

/** Rejects unknown options, because a misspelled `approve` would let a tool run without approval. */
function checkOptions(item: AgentAsTools | AssistantAsTool, known: string[], refuse: Refuse): void {
  const unknown = Object.keys(item).find((option) => !known.includes(option));
  if (unknown !== undefined) refuse(`has no option ${unknown}.${didYouMean(unknown, known)}`);
  if (item.timeout !== undefined) toTimerMs(item.timeout);
}

function checkAssistant(item: AssistantAsTool, known: string[], refuse: Refuse): void {
  checkOptions(item, known, refuse);
  if (!isToken(item.assistant)) refuse("needs the name of an assistant.");
  if (typeof (item.description ?? "") !== "string") refuse("needs a text as its description.");
}

function checkAgent({ agent, only = [], approve = false }: AgentAsTools, refuse: Refuse): void {
  const guarded = typeof approve === "boolean" ? [] : approve;
  if (![only, guarded].every((names) => Array.isArray(names) && names.every(isToken))) {
    refuse("takes lists of capabilities as only and approve; approve may also be true.");
  }
  if (typeof agent === "string" ? !isToken(agent) : agent?.kind !== "agent") {
    refuse("needs an agent's contract or name.");
  }
  if (typeof agent === "string") return;
  const names = Object.keys(agent.capabilities);
  const unknown = [...only, ...guarded].find((name) => !names.includes(name));
  if (unknown === undefined) return;
  refuse(
    `names ${quote(unknown)}, which is not a capability of ${agent.name}.${didYouMean(unknown, names)}`,
  );
}

/** The capabilities of an item that run in the background. */
export function backgroundCapabilities({ agent, only, background }: AgentAsTools): string[] {
  if (!background || typeof agent === "string") return [];
  const offered = only ?? Object.keys(agent.capabilities);
  const durable = offered.filter((name) => agent.capabilities[name]!.durable !== undefined);
  return durable.filter((name) => background === true || background.includes(name));
}

/** Whether a list has a tool whose calls are jobs. */
export function hasBackground({ own, agents, assistants }: ToolList): boolean {
  return [...own, ...agents, ...assistants].some(({ background }) => background);
}

function checkBackground(item: AgentAsTools, refuse: Refuse): void {
  const { agent, background = false } = item;
  if (background === false) return;
  if (background !== true && !Array.isArray(background))
    refuse("takes true or a list of capabilities as background.");
  if (typeof agent === "string") refuse("needs the agent's contract to run it in the background.");
  const found = backgroundCapabilities(item);
  const other = background === true ? undefined : background.find((name) => !found.includes(name));
  if (other !== undefined)
    refuse(
      `names ${quote(other)} as background, which is not a durable capability that it offers.`,
    );
  if (found.length === 0) refuse("has no durable capability to run in the background.");
}
