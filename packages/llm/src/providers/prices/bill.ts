import type { ModelReply, Usage } from "../../base/model.ts";
import type { DeploymentSpec, Price } from "../families/deployment-spec.ts";
import type { ProviderFamily } from "../families/family.ts";
import { costOf, listing, type Listing } from "./price-list.ts";
import { familyOf, isFree } from "../families/table.ts";
import { WRITE_PRICE } from "../history/cache-rules.ts";
import type { BillingDetails } from "./billing-details.ts";

/** Computes an answer's cost from the model, the service tier and the fees that the response reports. */
export type Billing = (model: string | undefined, terms: BillingDetails, usage: Usage) => Bill;
type Bill = Pick<ModelReply, "costUsd" | "unpriced">;

/** Aliases that providers move to newer models, which may have different prices. */
const MOVING = /tral.*-latest$|(?:^|\/)\D+-latest$|deepseek-(?:chat|reasoner)$/;
/** OpenAI's search models charge a fee for each call, which their responses do not report. */
const SEARCHING = /-search-(?:preview|api)/;

/** Returns a deployment's billing function, for responses that do not state their cost. */
export async function billing(spec: DeploymentSpec): Promise<Billing> {
  const { price } = spec;
  if (price) return (_, terms, usage) => byOwnPrice(price, terms, usage);
  const family = familyOf(spec);
  if (isFree(spec)) return () => ({});
  const catalogue = await import("@pydantic/genai-prices");
  const asked = listing(catalogue, spec);
  let last: { model: string; listed: Listing | undefined } = { model: spec.model, listed: asked };
  return (model = spec.model, terms, usage) => {
    // Look up the price of the model that the response names: an alias or an Azure deployment's name may stand for any model.
    if (last.model !== model) last = { model, listed: listing(catalogue, { ...spec, model }) };
    const name = last.listed ? model : spec.model;
    const cost = (last.listed ?? asked)?.(usage, terms);
    if (cost === undefined) return {};
    const another = !last.listed && !model.includes(spec.model) && !spec.model.includes(model);
    const factor = factorOf(family, name, terms);
    const unsure = another || MOVING.test(name) || SEARCHING.test(name) || factor === undefined;
    return {
      costUsd: cost.tokensUsd * (factor ?? 1) + (cost.searchesUsd ?? 0),
      ...((unsure || terms.otherFees || cost.searchesUsd === undefined) && { unpriced: true }),
    };
  };
}

/** Bills by the deployment's own price, which is taken to cover its tier and region and, with `request`, the provider's tools. */
function byOwnPrice(price: Price, terms: BillingDetails, usage: Usage): Bill {
  const hourWrites = Math.min(terms.hourWrites, usage.cacheWriteTokens ?? 0);
  const dearer = Math.max(0, WRITE_PRICE["1h"] * price.input - (price.cacheWrite ?? price.input));
  const fees = price.request === undefined && (terms.searches > 0 || terms.otherFees);
  return {
    costUsd: costOf(price, usage) + (hourWrites * dearer) / 1e6,
    ...(fees && { unpriced: true }),
  };
}

/** The multiplier on the list price for a tier and a region. Undefined if the tier's price is unknown. */
function factorOf(
  { tiers = [], regions }: ProviderFamily,
  model: string,
  { tier, region = "" }: BillingDetails,
): number | undefined {
  const there = regions?.get(region) ?? 1;
  if (tier === undefined) return there;
  const found = tiers.find(([name, , models]) => name === tier && (models?.test(model) ?? true));
  return found && found[1] * there;
}
