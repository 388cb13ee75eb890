import type { MessageContext } from "@plexus/core";
import type { Log } from "@plexus/llm";
import type { Assistant } from "../assistant.ts";
import { CHOICE, CHOICE_EFFECT, type Choice } from "../log/choice.ts";
import { recordOf } from "../log/transcript.ts";
import { assertBudgets, asserterFor, listOf, type AssistantBudget } from "../options.ts";
import { isToolClient, type AssistantTool, type ToolClient } from "../tool-list.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { callOption, type OptionSite } from "../turn/context/setting.ts";

/** The turn for which the functions of a definition are called. */
export interface ChoiceContext extends Pick<TurnContext, "thread" | "turn" | "effects"> {
  readonly assistant: Assistant;
  readonly values: MessageContext;
}

/** The choice that an earlier process has recorded for this turn. */
export function recordedChoice({ turn }: Pick<ChoiceContext, "turn">): Choice | undefined {
  return CHOICE.in(recordOf(turn, CHOICE_EFFECT));
}

/**
 * The definition for one turn, with the results of its functions in their fields. After a take-over, the recorded model's name and
 * budget are used. Tools and model objects cannot be stored, so their functions are called again.
 * @param opened gets the clients that the function in `tools` has returned
 */
export async function chosenDefinition(
  site: ChoiceContext,
  opened: AsyncDisposableStack,
  log: Log,
): Promise<Assistant> {
  const { assistant } = site;
  const { perTurn = {} } = assistant;
  const known = recordedChoice(site);
  const budget = known?.budget ?? (await chosenBudget(site));
  let { model, tools } = assistant;
  if (model === undefined && perTurn.model) {
    model = known?.model ?? (await callOption(site, "model", perTurn.model));
    asserterFor(assistant.name)(Boolean(model), "the function in model has returned no model.");
  }
  if (tools === undefined && perTurn.tools) tools = await chosenTools(site, opened, log);
  return { ...assistant, ...(model && { model }), ...(tools && { tools }), budget };
}

/** The budgets of a turn. Throws `INVALID_CONTRACT` for a function whose result would limit nothing by mistake. */
export async function chosenBudget(site: ChoiceContext): Promise<readonly AssistantBudget[]> {
  const { name, budget, perTurn } = site.assistant;
  if (budget !== undefined || perTurn?.budget === undefined) return listOf(budget);
  const assert = asserterFor(name);
  const chosen = await callOption(site, "budget", perTurn.budget);
  assert(
    chosen !== undefined,
    "the function in budget has returned nothing. Return [] for no limit.",
  );
  assertBudgets(listOf(chosen), assert);
  return listOf(chosen);
}

/** Calls the function in `tools`. The clients that it returns are closed with `opened`. */
export async function chosenTools(site: OptionSite, opened: AsyncDisposableStack, log: Log) {
  const { name, perTurn } = site.assistant;
  const close = async (client: ToolClient): Promise<void> => {
    try {
      await client.close();
    } catch (err) {
      log.warn({ err, assistant: name }, `a client in the tools of ${name} has failed to close`);
    }
  };
  return callOption(site, "tools", async (scope, options): Promise<AssistantTool[]> => {
    const given = await perTurn!.tools!(scope, options);
    asserterFor(name)(
      Object(given) === given,
      "the function in tools has returned no tools. Return [] for none.",
    );
    const items: (AssistantTool | ToolClient)[] = [given].flat();
    for (const client of items.filter(isToolClient)) {
      // A function that timed out returns after its turn has ended, so close at once. The turn never waits for a client to close.
      if (opened.disposed) void close(client);
      else opened.defer(() => void close(client));
    }
    return Promise.all(items.map(async (item) => (isToolClient(item) ? item.tools() : item)));
  });
}
