import { omissible, didYouMean, quote, type RoleSpec } from "@plexus/core";
import type { BudgetOptions, CallLogOptions, GroupOptions, ModelSpec, Prices } from "@plexus/llm";
import { z } from "zod";
import { duration, type Settings } from "../base/settings.ts";

const isObject = (value: unknown) => typeof value === "object" && value !== null;
const isModel = (value: unknown) =>
  typeof value === "string"
    ? value.includes("/")
    : isObject(value) && ("model" in value || "modelId" in value);
const group = z.custom<GroupOptions | ModelSpec>((value) => {
  const { deployments = [value] } = Object(value) as { deployments?: unknown };
  return Array.isArray(deployments) && deployments.every(isModel);
}, 'expected { deployments: [{ provider, model }] }, or a model such as "openai/gpt-5.5"');

/** Options of the model groups at `/v1`. `openModels()` validates the contents of `groups` and `budgets`. */
export const modelOptions = z.strictObject({
  /** Groups by the names that callers pass as `model`. Default: the models in the PLEXUS_LLM_… variables, as the group `default`. */
  groups: omissible(z.record(z.string().min(1), group)),
  /** Budgets that apply in addition to each caller's `modelBudget`. */
  budgets: omissible(z.custom<BudgetOptions>(isObject, "expected such as { mesh: { usd: 100 } }")),
  /** Prices by model, or the path of a JSON file with them. */
  prices: omissible(z.custom<Prices | string>((one) => typeof one === "string" || isObject(one))),
  /** The answer cache for requests at temperature 0, or `false`. With `shared`, the callers of one tenant share their answers. */
  cache: z
    .union([
      z.literal(false),
      z.strictObject({ shared: z.boolean().default(false), ttl: omissible(duration) }),
    ])
    .prefault({}),
  /** Logs each call. Default: PLEXUS_LLM_CALLS. */
  calls: omissible(
    z.custom<boolean | CallLogOptions>((one) => typeof one === "boolean" || isObject(one)),
  ),
  /** Output limit in tokens for requests that set none. Default: the most that the model and the budgets allow. */
  maxTokens: omissible(z.int().positive()),
  /** How long a request waits for a busy provider. Default 5 s. */
  wait: duration.prefault("5s"),
});
export type ModelOptions = z.output<typeof modelOptions>;

export const MODEL_NEEDS: RoleSpec = { models: true };

/** Validates the callers' rights to models. Returns the problem, or undefined. */
export function modelRightsProblem(
  { groups }: ModelOptions,
  callers: Settings["callers"],
): string | undefined {
  if (callers === undefined) return undefined;
  const { keys, certificates, issuers, tokens } = callers;
  const named = [...keys, ...certificates, ...issuers, tokens].flatMap((one) => one?.models ?? []);
  const known = groups ? Object.keys(groups) : ["default", "strong", "embedding"];
  const unknown = named.find((one) => one !== "*" && !known.includes(one));
  if (unknown !== undefined)
    return `gateway.callers: gateway.models has no group ${quote(unknown)}.${didYouMean(unknown, known)}`;
  const asking = keys.filter(({ models }) => models?.length);
  for (const [name, own] of Map.groupBy(asking, (one) => one.name)) {
    if (new Set(own.map((one) => JSON.stringify(one.modelBudget))).size > 1)
      return `gateway.callers: the keys named ${name} are one caller, so give them the same modelBudget.`;
  }
  return undefined;
}
