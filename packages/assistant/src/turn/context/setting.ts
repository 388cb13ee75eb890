import {
  conversationAt,
  toTimerMs,
  withTimeout,
  type ConversationAddress,
  type MessageContext,
  type Work,
} from "@plexus/core";
import type { Fleet, JsonForm, Log, Memory, Models, NamedBudget, Tool } from "@plexus/llm";
import type { Assistant, PerTurn, TurnScope } from "../../assistant.ts";
import type { SkillTexts } from "../../prompt/skills.ts";
import type { TurnContext } from "./context.ts";

/** The skills of an assistant, in the forms that its model gets. */
export interface OfferedSkills {
  /** The skills' names and descriptions, as text for the system prompt. */
  readonly catalog: string;
  readonly texts: SkillTexts;
  readonly tools: readonly Tool[];
}

/** The resources that a process has opened to serve an assistant. */
export interface Served {
  /** A turn uses the mesh only for its name, warnings, metrics, spans and the limits of budgets. */
  readonly mesh: Pick<Fleet, "client" | "bucket" | "audit" | "meter"> & {
    readonly log: Log;
    readonly mesh?: string;
  };
  readonly assistant: Assistant;
  readonly models: Models;
  /** The name under which `models` know the assistant's model. */
  readonly route: string;
  readonly memory: Memory | undefined;
  /** The parser for the assistant's `output` schema. */
  readonly form: JsonForm | undefined;
  readonly tools: readonly Tool[];
  readonly skills?: OfferedSkills | undefined;
  /** The turn's context, as the assistant's schemas have read it. */
  readonly values: MessageContext;
}

/** Everything that the code of one turn needs: the served assistant, the turn's context and the conversation's address. */
export interface TurnSetting extends Served, TurnContext {
  readonly conversation: ConversationAddress;
  readonly work: Work;
}

/** The signal and the timeout for a function of the definition that is no tool: instructions, an approval rule or a check. */
export function functionBounds({
  assistant,
  effects,
}: {
  readonly assistant: Assistant;
  readonly effects: { readonly signal: AbortSignal };
}) {
  return { signal: effects.signal, timeoutMs: functionTimeoutMs(assistant) };
}

export function functionTimeoutMs({ toolTimeout = "60s" }: Assistant): number {
  return toTimerMs(toolTimeout);
}

/** The conversation and the context for which a function of a definition is called. This also happens outside a turn. */
export interface OptionSite extends Pick<TurnSetting, "assistant" | "thread" | "values"> {
  readonly effects: { readonly signal: AbortSignal };
  readonly turn?: TurnSetting["turn"];
}

/** Calls the function that a definition has as one of its options. Rejects with `TIMEOUT`, or with the function's error. */
export function callOption<T>(site: OptionSite, option: string, run: PerTurn<T>): Promise<T> {
  const scope = { ...conversationAt(site.thread), ...site.values } as TurnScope;
  const what = `The function in the ${option} of ${site.assistant.name}`;
  const now = new Date(site.turn?.startedAt || Date.now()); // a turn from a file of messages has the time 0
  return withTimeout((signal) => run(scope, { signal, now }), { what, ...functionBounds(site) });
}

/** The system prompt: the instructions, and then the catalog of skills. */
export function withCatalog(instructions: string | undefined, { skills }: Pick<Served, "skills">) {
  return skills ? [instructions, skills.catalog].filter(Boolean).join("\n\n") : instructions;
}

/** The limits that an eval puts on each turn of the assistant under test. */
export interface EvalLimits {
  /** The budgets that cap the eval's cost. Assistants that are called as tools or take a hand-off are charged to them too. */
  readonly budgets: readonly NamedBudget[];
  /** Replaces the tools that must not run. */
  restrict(served: Served): Pick<Served, "tools" | "memory">;
  /** Whether the calls of this background tool become jobs that a stub does. */
  stubsJob(name: string): boolean;
  /** The function that a job runs in place of this background tool. Undefined: the tool may run. */
  standIn(name: string): Tool["run"] | undefined;
}

/** The limits of an assistant that `testChat` serves for an eval. Only `testChat` sets them: `assistant()` has no such option. */
export function evalLimitsOf(assistant: Assistant): EvalLimits | undefined {
  return (assistant as { readonly evalLimits?: EvalLimits }).evalLimits;
}
