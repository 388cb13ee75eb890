import { conversationThread, escapeKey, jsonDigest, unescapeKey } from "@plexus/core";
import { budgetBucket, declareBudget, type NamedBudget } from "@plexus/llm";
import { listOf, type AssistantBudget } from "../options.ts";
import type { TurnSetting } from "./setting.ts";

/** Of a name as the broker has it. A key has 128 characters, and holds the period and the id of a process, too. */
const MAX_NAME = 44;

/** The budgets of the model layer that a turn's calls are charged to. They are kept apart from the conversation, so deleting it resets none. */
export function budgetsOf(setting: TurnSetting): NamedBudget[] {
  return listOf(setting.assistant.budget).map((one) => named(setting, one));
}

/** A budget keeps the limit with which it began. This gives a conversation the one that the definition has now, if that has changed. */
export async function declareLimit(setting: TurnSetting): Promise<void> {
  const budget = listOf(setting.assistant.budget).find(({ per }) => per === "conversation");
  if (budget) await declareBudget(budgetBucket(setting.mesh), named(setting, budget));
}

function named(setting: TurnSetting, { per, ...limit }: AssistantBudget): NamedBudget {
  const { assistant, conversation, thread, turn } = setting;
  const name = (kind: string, id: string): string => {
    // "~" separates the parts of a budget's keys.
    const whole = `${kind}:${assistant.name}:${id.replaceAll("~", "%7E")}`;
    const fits = unescapeKey(escapeKey(whole, MAX_NAME)) !== undefined;
    return fits ? whole : `${kind}:${jsonDigest(whole).slice(0, 32)}`;
  };
  if (per === "turn") return { ...limit, name: `turn:${turn.id}` };
  if (per === "conversation") return { ...limit, name: name("chat", thread) };
  const owner = conversationThread({ ...conversation, id: "-" }).slice(0, -"/-".length);
  return { ...limit, per, name: name("user", owner || "/") };
}
