import { conversationThread } from "@plexus/core";
import { budgetBucket, declareBudget, type NamedBudget } from "@plexus/llm";
import { listOf, type AssistantBudget } from "../options.ts";
import type { TurnSetting } from "./setting.ts";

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
  // "~" separates the parts of a budget's keys.
  const name = (kind: string, id: string) =>
    `assistant:${assistant.name}:${kind}:${id.replaceAll("~", "%7E")}`;
  if (per === "turn") return { ...limit, name: name(per, turn.id) };
  if (per === "conversation") return { ...limit, name: name(per, thread) };
  const owner = conversationThread({ ...conversation, id: "-" }).slice(0, -"/-".length);
  return { ...limit, per, name: name("user", owner || "/") };
}
