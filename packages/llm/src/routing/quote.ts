import { usd } from "../base/amount.ts";
import { checkNumber } from "../base/check-number.ts";
import type { Usage } from "../base/model.ts";
import type { Deployment } from "./deployment.ts";
import { chain, type Group } from "./group.ts";

/** The estimated cost of one call, in US dollars. An amount is undefined if a price is unknown. */
export interface Quote {
  /** The cost at the most expensive deployment that the call may use. Under `cheapFirst`, the sum for both groups. */
  readonly usd: number | undefined;
  readonly models: readonly { readonly model: string; readonly usd: number | undefined }[];
}

export function quoteOf(
  groups: ReadonlyMap<string, Group>,
  { name, cheapFirst }: Group,
  tokens: Pick<Usage, "inputTokens" | "outputTokens">,
): Quote {
  for (const key of ["inputTokens", "outputTokens"] as const)
    checkNumber("INVALID_INPUT", key, tokens[key], "a finite number, 0 or more");
  const costAt = (one: Deployment) => one.pricing({ ...tokens, cachedTokens: 0 }) ?? NaN;
  const stages = (cheapFirst ? [name, cheapFirst.strong] : [name]).map((one) =>
    chain(groups, one).flatMap(({ deployments }) => deployments),
  );
  return {
    usd: ifKnown(stages.reduce((sum, stage) => sum + Math.max(...stage.map(costAt)), 0)),
    models: [...new Set(stages.flat())].map((one) => ({
      model: one.id,
      usd: ifKnown(costAt(one)),
    })),
  };
}

function ifKnown(nanoUsd: number): number | undefined {
  return Number.isNaN(nanoUsd) ? undefined : usd(nanoUsd);
}
