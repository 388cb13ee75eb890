import {
  assistantContract,
  checkPromptOptions,
  didYouMean,
  isToken,
  type ConversationAddress,
  type Duration,
  type Forgettable,
  type PromptOptions,
  type Protected,
  type WhileBusy,
} from "@plexus/core";
import type { MemoryContract, ModelSpec } from "@plexus/llm";
import type { z } from "zod";
import { checkJobOptions, type AssistantJobs } from "./job-options.ts";
import { WHILE_BUSY } from "./log/protocol/command-inputs.ts";
import type { ModelSettings } from "./log/definition.ts";
import type { AssistantShow } from "./log/shown.ts";
import {
  VERSION_RULE,
  assertBudgets,
  assertChecks,
  asserterFor,
  assertShow,
  assertSkills,
  assertTitle,
  isVersion,
  listOf,
  type AssistantBudget,
  type AssistantChecks,
  type AssistantTitle,
} from "./options.ts";
import { assertStreamTextOptions, insteadOf, type ToolApproval } from "./stream-text-options.ts";
import {
  hasBackground,
  isToolRecord,
  readHandoffs,
  readToolList,
  type AssistantHandoff,
  type AssistantTool,
  type AssistantTools,
  type TurnTools,
} from "./tool-list.ts";

/** The settings of an assistant. */
export interface AssistantSpec<Output = unknown>
  extends PromptOptions, Forgettable, Protected, ModelSettings {
  /** The assistant's purpose, shown to people and to other assistants. */
  readonly description?: string;
  /** `"provider/model"`, a model object of the AI SDK, or a group of the `llm` that `serve` is given. Default: PLEXUS_LLM_MODEL. */
  readonly model?: ModelSpec;
  /** The system prompt, or a function that builds it for each turn. `signal` aborts when the turn is stopped or the function times out. */
  readonly instructions?:
    | string
    | ((
        conversation: ConversationAddress,
        context: { readonly signal: AbortSignal },
      ) => string | Promise<string>);
  /** Tools, the contracts of agents, live agents such as MCP servers, and other assistants. */
  readonly tools?: readonly AssistantTool[];
  /** The assistants to which the model can hand a conversation, with the tool `transfer_to_<name>`. They then answer the user themselves. */
  readonly handoffs?: readonly AssistantHandoff[];
  /** Limits on the assistant's background jobs. Set for an assistant with `reminders`, or with a background tool in a list of `tools`. */
  readonly jobs?: AssistantJobs;
  /** Gives the model the tools `set_reminder` and `current_time`, with which it can have itself woken later. Default false. */
  readonly reminders?: boolean;
  /** The names of the tools whose calls the user may approve in the chat. Default: none, so only staff can, in the inbox. */
  readonly userApproves?: readonly string[];
  /** Approves or denies the calls of `tools`, or asks the user, as in `streamText`. It overrides `needsApproval`, but not a tool's `approve`. */
  readonly toolApproval?: ToolApproval;
  /** How the assistant handles a message that arrives during a turn. Default `wait`. */
  readonly whileBusy?: WhileBusy;
  /** Maximum number of model calls in one turn. Default 20. */
  readonly maxSteps?: number;
  /**
   * Timeout of each tool call, overriding the tool's own. Default: the tool's timeout, or 30 s, not counting time spent waiting for a
   * model. Also limits checks, approval rules and `instructions`, whose default is 60 s.
   */
  readonly toolTimeout?: Duration;
  /**
   * A hard cap on model spending across all hosts, including the assistants that this one asks or hands off to. A turn that the budget does
   * not cover fails with `BUDGET_EXCEEDED`.
   */
  readonly budget?: AssistantBudget | readonly AssistantBudget[];
  /** Has a model write the title of each conversation, once, after its first answer. `true` uses the assistant's own model. Default false. */
  readonly title?: boolean | AssistantTitle;
  /** The memory that stores facts about each user across conversations, such as `memory("guests")`. */
  readonly memory?: MemoryContract;
  /** A folder of skills in the `SKILL.md` format, or several folders. The model sees their descriptions, and loads a skill when it needs one. Only `serve` reads the folders. */
  readonly skills?: string | URL | readonly (string | URL)[];
  /** Each turn ends with a value of this schema, in `output` of its result. An answer that does not match is repaired once. */
  readonly output?: z.ZodType<Output>;
  /** Functions that let a message or a reply pass, block it, rewrite it, or have a person approve it. */
  readonly checks?: AssistantChecks;
  /** Which details customers get through the chat routes, `/v1`, A2A and MCP. By default they get only `sources`. */
  readonly show?: AssistantShow;
}

/** The first argument of the functions in a definition: the conversation, with the context of the turn's message. */
export interface TurnScope<Context = unknown, PageContext = unknown> extends ConversationAddress {
  readonly context: Context;
  readonly pageContext: PageContext;
}

/**
 * A function that is called once for each turn. `signal` aborts when the turn is stopped or the function times out. `now` is the time at
 * which the turn began, also in `plexus replay`. Outside a turn, it is the current time.
 */
export type PerTurn<T, Context = unknown, PageContext = unknown> = (
  scope: TurnScope<Context, PageContext>,
  options: { readonly signal: AbortSignal; readonly now: Date },
) => T | Promise<T>;

/** The options of {@link assistant}: those of {@link AssistantSpec}, of which several may be functions of a message's context. */
export interface AssistantOptions<
  Output = unknown,
  Context = unknown,
  PageContext = unknown,
  Given = Context,
> extends Omit<AssistantSpec<Output>, "model" | "instructions" | "tools" | "budget" | "checks"> {
  /** The schema of the value that your server sends with each message, such as the user's plan and locale. */
  readonly context?: z.ZodType<Context, Given>;
  /** The schema of the fields that the user's page adds to its request, such as the chosen model. The user can forge them. */
  readonly pageContext?: z.ZodType<PageContext>;
  /**
   * Returns the current `context` for a turn that no new message starts: that of a job's result, a reminder, an answered question or a
   * retry. It gets the earlier context as it was sent. Default: such a turn keeps the earlier context.
   */
  readonly renewContext?: PerTurn<NoInfer<Given>, NoInfer<Given>>;
  readonly model?: ModelSpec | PerTurn<ModelSpec, Context, PageContext>;
  readonly instructions?: string | PerTurn<string, Context, PageContext>;
  /** A label such as `"2026-03"` that each turn records, so that you can compare versions. A function can give some users another one. */
  readonly version?: string | PerTurn<string, Context, PageContext>;
  /** A list, a record of the AI SDK's tools, or a function that returns either. An MCP client that the function returns is closed after the turn. */
  readonly tools?: AssistantTools | PerTurn<TurnTools, Context, PageContext>;
  readonly budget?: Budgets | PerTurn<Budgets, Context, PageContext>;
  readonly checks?: AssistantChecks<Context, PageContext>;
}

type Budgets = AssistantBudget | readonly AssistantBudget[];

/** An assistant's definition, made by {@link assistant}. It is a plain value, which hosts and callers share. */
export interface Assistant<Output = unknown, Context = unknown> extends AssistantSpec<Output> {
  readonly kind: "assistant";
  readonly name: string;
  readonly context?: z.ZodType<unknown, Context>;
  readonly pageContext?: z.ZodType;
  readonly renewContext?: PerTurn<unknown>;
  readonly version?: string | PerTurn<string>;
  /** @internal The options that were given as functions. Each applies only while the plain field of the same name is absent. */
  readonly perTurn?: {
    readonly model?: PerTurn<ModelSpec>;
    readonly tools?: PerTurn<TurnTools>;
    readonly budget?: PerTurn<Budgets>;
  };
  /** The `instructions` option, unchanged. A program that calls the function directly may omit the second argument if it is unused. */
  readonly instructions?:
    | string
    | ((
        conversation: ConversationAddress,
        context?: { readonly signal: AbortSignal },
      ) => string | Promise<string>);
}

const OPTIONS = Object.keys({
  description: true,
  context: true,
  pageContext: true,
  renewContext: true,
  model: true,
  instructions: true,
  version: true,
  tools: true,
  handoffs: true,
  jobs: true,
  reminders: true,
  userApproves: true,
  whileBusy: true,
  maxSteps: true,
  toolTimeout: true,
  budget: true,
  title: true,
  memory: true,
  skills: true,
  output: true,
  checks: true,
  show: true,
  forgettable: true,
  protection: true,
  summary: true,
  maxTools: true,
  temperature: true,
  maxTokens: true,
  reasoningEffort: true,
  promptCache: true,
  providerOptions: true,
  topP: true,
  seed: true,
  reasoning: true,
  toolChoice: true,
  stopSequences: true,
  toolApproval: true,
} satisfies Record<keyof AssistantOptions, true>);

const MAX_NAME = 50;

/**
 * Defines an assistant: a model with instructions and tools, whose conversations are stored on the mesh. {@link serve} runs it, and
 * {@link conversation} talks to it. A malformed definition throws `INVALID_CONTRACT` at once.
 *
 * @example
 * ```ts
 * import { assistant } from "plexus/assistant";
 *
 * export const support = assistant("support", {
 *   model: "anthropic/claude-haiku-4-5",
 *   instructions: "You help the customers of a shop.",
 * });
 * ```
 */
export function assistant<
  Output = unknown,
  Context = unknown,
  PageContext = unknown,
  Given = Context,
>(
  name: string,
  options: AssistantOptions<Output, Context, PageContext, Given> = {},
): Assistant<Output, Given> {
  const assert = asserterFor(name);
  assert(
    isToken(name) && name.length <= MAX_NAME,
    `its name is 1 to ${MAX_NAME} letters, digits, _ or -.`,
  );
  const refusals = Object.keys(options)
    .filter((option) => !OPTIONS.includes(option))
    .map((one) => `there is no option ${one}.${insteadOf(one) ?? didYouMean(one, OPTIONS)}`);
  assert(refusals.length === 0, refusals.join("\nAlso, "));
  assertStreamTextOptions(options, assert);
  const spec = withFunctionsApart(options as AssistantOptions);
  for (const option of ["context", "pageContext"] as const) {
    const schema = options[option];
    assert(
      schema === undefined || typeof schema?.safeParse === "function",
      `${option} is a zod schema.`,
    );
  }
  const { renewContext, context } = options;
  assert(
    renewContext === undefined || (typeof renewContext === "function" && context !== undefined),
    "renewContext is a function, and needs a schema in the option context.",
  );
  const { instructions = "", tools = [], whileBusy = "wait", maxSteps = 1 } = spec;
  assert(
    typeof instructions === "string" || typeof instructions === "function",
    "instructions are a text, or a function that returns one.",
  );
  assert(
    Array.isArray(tools),
    "tools is a list such as [lookup, refund], a record of tools, or a function that returns one.",
  );
  checkJobOptions(name, spec);
  const hasJobs = hasBackground(readToolList(name, tools)) || spec.reminders;
  const { version } = spec;
  assert(
    version === undefined || typeof version === "function" || isVersion(version),
    `version is ${VERSION_RULE}, or a function that returns one.`,
  );
  const { handoffs = [] } = spec;
  assert(Array.isArray(handoffs), "handoffs is a list, such as [billing].");
  readHandoffs({ name, handoffs });
  assert(WHILE_BUSY.includes(whileBusy), `whileBusy is one of ${WHILE_BUSY.join(", ")}.`);
  assert(Number.isInteger(maxSteps) && maxSteps >= 1, "maxSteps is a whole number from 1.");
  const { budget, memory, output, checks = {}, show = {} } = spec;
  assertBudgets(listOf(budget), assert);
  assertChecks(checks, assert);
  assertTitle(spec.title, spec.perTurn?.model !== undefined, assert);
  assertShow(show, assert);
  assertSkills(listOf(spec.skills), assert);
  assert(memory === undefined || memory?.maxFacts > 0, 'memory is a contract: memory("guests").');
  assert(
    output === undefined || typeof output?.safeParse === "function",
    "output is a zod schema. For Output.object({ schema }), write output: schema.",
  );
  checkPromptOptions(spec);
  const { forgettable = false, protection } = spec;
  assistantContract(name, { forgettable, ...(protection !== undefined && { protection }) }); // validates both options
  return {
    ...spec,
    ...(hasJobs && { jobs: spec.jobs ?? {} }),
    kind: "assistant",
    name,
  } as Assistant<Output, Given>;
}

/** Moves the functions to `perTurn`, so that `model`, `tools` and `budget` have the same types in every definition. */
function withFunctionsApart(options: AssistantOptions): Omit<Assistant, "kind" | "name"> {
  const spec: Record<string, unknown> = { ...options };
  const perTurn: Record<string, unknown> = {};
  for (const option of ["model", "tools", "budget"] as const) {
    if (typeof spec[option] !== "function") continue;
    perTurn[option] = spec[option];
    delete spec[option];
  }
  if (isToolRecord(spec["tools"])) spec["tools"] = [spec["tools"]];
  return Object.keys(perTurn).length > 0 ? { ...spec, perTurn } : spec;
}
