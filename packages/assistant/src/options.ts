import {
  MeshError,
  didYouMean,
  quote,
  zoneAmbiguity,
  type Attachment,
  type ConversationAddress,
  type ConversationCall,
} from "@plexus/core";
import type { BudgetLimit, ModelSpec, RunContext } from "@plexus/llm";
import { SHOW_OPTIONS, type AssistantShow } from "./log/shown.ts";

/** A cap on an assistant's model spending, in US dollars, in tokens, or in both. */
export interface AssistantBudget extends BudgetLimit {
  /** The period of the cap. `day` and `month` count per user and tenant. A tenant's conversations without a user share one cap. */
  readonly per: "turn" | "conversation" | "day" | "month";
  /** The time zone in which a day or a month begins, such as `Europe/Berlin`. Default `UTC`. */
  readonly timeZone?: string;
}

/** How a model writes the titles of conversations. */
export interface AssistantTitle {
  /** A cheap model, in the forms of the assistant's `model`. Default: the assistant's. */
  readonly model?: ModelSpec;
  /** Replaces the system prompt, which asks for six words in the user's language. */
  readonly instructions?: string;
}

/**
 * The result of a check. `undefined` or `true` lets the text pass. `block` is a text that the user reads in place of an answer. `rewrite`
 * replaces the text. `ask` tells staff why they must approve the text first, and the user reads `say` meanwhile.
 */
export type CheckVerdict =
  | undefined
  | true
  | { readonly block: string }
  | { readonly rewrite: string }
  | { readonly ask: string; readonly say?: string };

/** A function that checks a message or a reply. If the function throws, the turn fails and the text does not pass. */
export type AssistantCheck<Subject, Context = unknown, PageContext = unknown> = (
  subject: Subject,
  context: Pick<RunContext<Context, PageContext>, "signal" | "context" | "pageContext"> & {
    readonly conversation: ConversationAddress;
  },
) => CheckVerdict | void | Promise<CheckVerdict | void>;

type OneOrMore<T> = T | readonly T[];

/** The checks of an assistant. Checks in a list run in order, and each gets the text as rewritten by the previous check. */
export interface AssistantChecks<Context = unknown, PageContext = unknown> {
  /** Runs on each user message, before the model reads it. */
  readonly before?: OneOrMore<
    AssistantCheck<
      { readonly text: string; readonly attachments: readonly Attachment[] },
      Context,
      PageContext
    >
  >;
  /** Runs on each model reply, before anybody reads it and before its tools run. Replies are then not streamed. */
  readonly after?: OneOrMore<
    AssistantCheck<
      { readonly text: string; readonly toolCalls: readonly ConversationCall[] },
      Context,
      PageContext
    >
  >;
}

type Assert = (condition: boolean, text: string) => void;

/** Returns a function that throws `INVALID_CONTRACT` for an assistant unless its condition holds. */
export function asserterFor(assistant: string): Assert {
  return (condition, text) => {
    if (!condition)
      throw new MeshError("INVALID_CONTRACT", `Assistant ${quote(assistant)}: ${text}`);
  };
}

/** The rule for `version`, as quoted in error messages. */
export const VERSION_RULE = "a text of 1 to 100 characters";

export function isVersion(label: unknown): label is string {
  return typeof label === "string" && label.length > 0 && label.length <= 100;
}

const PERIODS = ["turn", "conversation", "day", "month"];

/** Normalizes an option that takes one value or a list to a list. */
export function listOf<T>(given: OneOrMore<T> | undefined): readonly T[] {
  return given === undefined ? [] : ([given].flat() as T[]);
}

/** Validates budgets strictly, because a misspelled budget would limit nothing. */
export function assertBudgets(budgets: readonly AssistantBudget[], assert: Assert): void {
  for (const budget of budgets) {
    assertKeys("budget", budget, ["usd", "tokens", "per", "timeZone"], assert);
    const { usd, tokens, per, timeZone } = budget;
    const amounts = [usd, tokens].filter((one) => one !== undefined);
    assert(
      amounts.length > 0 && amounts.every((one) => typeof one === "number" && one >= 0),
      "a budget has usd or tokens, as a number from 0.",
    );
    assert(PERIODS.includes(per), `a budget's per is one of ${PERIODS.join(", ")}.`);
    if (timeZone === undefined) continue;
    assert(per === "day" || per === "month", 'a timeZone needs per: "day" or "month".');
    const ambiguity = zoneAmbiguity(timeZone);
    assert(ambiguity === undefined, ambiguity ?? "");
    assert(
      isTimeZone(timeZone),
      `${quote(timeZone)} is not a time zone. Name one such as "Europe/Berlin".`,
    );
  }
  assert(
    new Set(budgets.map(({ per }) => per)).size === budgets.length,
    "two budgets have the same per. One budget can have both usd and tokens.",
  );
}

/** Validates checks strictly, because a misspelled check would let everything pass. */
export function assertChecks(checks: AssistantChecks, assert: Assert): void {
  assertKeys("checks", checks, ["before", "after"], assert);
  assert(
    [...listOf(checks.before), ...listOf(checks.after)].every((one) => typeof one === "function"),
    "checks.before and checks.after are functions, or lists of functions.",
  );
}

/** @param choosesModel the assistant's `model` is a function, which only a turn can call */
export function assertTitle(
  title: boolean | AssistantTitle | undefined,
  choosesModel: boolean,
  assert: Assert,
): void {
  if (title === undefined || title === false) return;
  const given = title === true ? {} : title;
  assertKeys("title", given, ["model", "instructions"], assert);
  const { model, instructions = "" } = given;
  assert(typeof instructions === "string", "title.instructions is a text.");
  assert(
    model === undefined
      ? !choosesModel
      : Boolean(model) && ["string", "object"].includes(typeof model),
    'title needs a fixed model, such as title: { model: "anthropic/claude-haiku-4-5" }.',
  );
}

/** Validates `show` strictly, so that a misspelled option is not ignored. */
export function assertShow(show: AssistantShow, assert: Assert): void {
  assert(!Array.isArray(show), "show is an object, such as { cost: false }.");
  assertKeys("show", show, [...SHOW_OPTIONS, "outputs"], assert);
  const { outputs = false, ...switches } = show;
  const isList =
    Array.isArray(outputs) &&
    outputs.every((one) => typeof one === "string" && /^[\w-]+$/.test(one));
  assert(
    isList || typeof outputs === "boolean",
    'show.outputs is true, false or the names of tools, such as ["weather"].',
  );
  for (const [name, value] of Object.entries(switches)) {
    assert(value === undefined || typeof value === "boolean", `show.${name} is true or false.`);
  }
}

/** Checks only the form, because a process that merely talks to the assistant does not have the folders. */
export function assertSkills(folders: readonly unknown[], assert: Assert): void {
  for (const folder of folders) {
    assert(
      folder instanceof URL || (typeof folder === "string" && folder !== ""),
      'skills is a folder, such as "./skills" or new URL("./skills", import.meta.url), or a list of folders.',
    );
    const isLocal =
      folder instanceof URL ? folder.protocol === "file:" : !/^https?:/i.test(folder as string);
    assert(isLocal, "skills are read from a local folder. Download them into your project.");
  }
}

/** Asserts that an option is an object without unknown keys. */
export function assertKeys(option: string, given: object, keys: string[], assert: Assert): void {
  assert(typeof given === "object" && given !== null, `${option} is { ${keys.join(", ")} }.`);
  for (const key of Object.keys(given)) {
    assert(keys.includes(key), `${option} has no ${quote(key)}.${didYouMean(key, keys)}`);
  }
}

function isTimeZone(timeZone: string): boolean {
  try {
    return Boolean(new Intl.DateTimeFormat("en", { timeZone }));
  } catch {
    return false;
  }
}
