import {
  conversationAt,
  conversationThread,
  escapeKey,
  jsonDigest,
  unescapeKey,
} from "@plexus/core";
import { budgetBucket, declareBudget, type NamedBudget } from "@plexus/llm";
import { listOf, type AssistantBudget } from "../options.ts";
import type { TurnContext } from "./context/context.ts";
import { evalLimitsOf, type Served } from "./context/setting.ts";

type Charged = Pick<TurnContext, "home" | "thread" | "turn" | "state" | "budgets"> &
  Pick<Served, "mesh" | "assistant">;

/** Maximum length of an escaped budget name. A broker key has at most 128 characters, and also holds the period and a process id. */
const MAX_NAME = 44;

/**
 * The budgets that a turn's model calls are charged to: the assistant's own, and those of the assistant that asked it or handed off to it.
 * Budgets are stored apart from the conversation, so deleting the conversation resets none.
 */
export function budgetsOf(setting: Charged): NamedBudget[] {
  const own = listOf(setting.assistant.budget).map((one) => named(setting, one));
  own.push(...(evalLimitsOf(setting.assistant)?.budgets ?? []));
  const shared = setting.budgets ?? setting.state.caller?.budgets ?? [];
  const isOwn = ({ name, per }: NamedBudget) =>
    own.some((one) => one.name === name && one.per === per);
  return [...own, ...shared.filter((one) => !isOwn(one))];
}

/**
 * Updates stored budget limits to those of the current definition, because a budget otherwise keeps its initial limit. This applies to
 * conversation budgets, and to day and month budgets that a function may change from one turn to the next.
 */
export async function declareLimit(setting: Charged): Promise<void> {
  const { assistant, mesh } = setting;
  const declare = (budget: AssistantBudget) => {
    const { name, per, ...limit } = named(setting, budget);
    return declareBudget(budgetBucket(mesh), { ...limit, name: per ? `${per}:${name}` : name });
  };
  const mayChange = ({ per }: AssistantBudget) =>
    per === "conversation" || (per !== "turn" && assistant.perTurn?.budget !== undefined);
  await Promise.all(listOf(assistant.budget).filter(mayChange).map(declare));
}

function named(setting: Charged, { per, ...limit }: AssistantBudget): NamedBudget {
  const { assistant, home, thread, turn } = setting;
  const name = (kind: string, id: string): string => {
    // "~" separates the parts of a budget's keys.
    const whole = `${kind}:${assistant.name}:${id.replaceAll("~", "%7E")}`;
    const fits = unescapeKey(escapeKey(whole, MAX_NAME)) !== undefined;
    return fits ? whole : `${kind}:${jsonDigest(whole).slice(0, 32)}`;
  };
  const isHome = home === assistant.name;
  if (per === "turn") return { ...limit, name: isHome ? `turn:${turn.id}` : name("turn", turn.id) };
  if (per === "conversation") {
    // A fork spends from the budget of its source.
    const chat = setting.state.origin?.budgetOf ?? thread;
    return { ...limit, name: name("chat", isHome ? chat : `${home}/${chat}`) };
  }
  const owner = conversationThread({ ...conversationAt(thread), id: "-" }).slice(0, -"/-".length);
  return { ...limit, per, name: name("user", owner || "/") };
}
