import { readFileSync } from "node:fs";
import { decodeText, didYouMean, quote, type MeshError } from "@plexus/core";
import { checkNumber } from "../../base/check-number.ts";
import type { DeploymentSpec, Price } from "../families/deployment-spec.ts";
import { familyOf } from "../families/table.ts";
import { invalid } from "../../base/invalid.ts";

/** Prices by `"model"` or `"provider/model"`. */
export type Prices = Readonly<Record<string, Price>>;

const PARTS = ["input", "output", "cached", "cacheWrite", "request"];
const EXAMPLE = '{ "my-model": { "input": 0.5, "output": 2 } }';

/**
 * Returns a function that gives a deployment without a `price` the price from the user's list: the option, or else the file that
 * PLEXUS_LLM_PRICES names. Throws `INVALID_CONTRACT` for a list that cannot be read.
 */
export function ownPrices(
  option: Prices | string | undefined,
  variable = process.env["PLEXUS_LLM_PRICES"],
): (spec: DeploymentSpec) => DeploymentSpec {
  const lists = [
    ...(option === undefined ? [] : [read(option, "prices")]),
    ...(variable ? [read(variable, "PLEXUS_LLM_PRICES")] : []),
  ];
  return (spec) => {
    if (spec.price !== undefined || lists.length === 0) return spec;
    const names = [`${familyOf(spec).name}/${spec.model}`, spec.model];
    const price = lists.flatMap((list) => names.flatMap((name) => list.get(name) ?? []))[0];
    return price === undefined ? spec : { ...spec, price };
  };
}

/** The error for a call under a budget in dollars to a model without a price. */
export function unpricedError(id: string, { model }: DeploymentSpec): MeshError {
  const entry = `{ ${JSON.stringify(model)}: { "input": …, "output": … } }`;
  return invalid(
    `The price of model ${id} is unknown, and money is limited: give it a price. Put ${entry}, in US dollars per million tokens, into the option prices or into a JSON file that PLEXUS_LLM_PRICES names. Or get a newer price list with: npm update @pydantic/genai-prices`,
  );
}

/** Throws `INVALID_CONTRACT` for an invalid price. */
export function checkPrice(name: string, price: Price): void {
  const { input, output, cached, cacheWrite, request } = price ?? {};
  if ((input ?? undefined) === undefined || (output ?? undefined) === undefined) {
    throw invalid(`${name}: price needs input and output, in US dollars per million tokens.`);
  }
  for (const [key, value] of Object.entries({ input, output, cached, cacheWrite, request })) {
    checkNumber("INVALID_CONTRACT", `${name}: price.${key}`, value, "a finite number, 0 or more");
  }
}

function read(given: Prices | string, source: string): Map<string, Price> {
  const where = typeof given === "string" ? `${source} (${given})` : source;
  const list = typeof given === "string" ? parseFile(given, where) : given;
  const isPlain = Object.prototype.toString.call(list) === "[object Object]";
  if (!isPlain) throw invalid(`${where} must list prices by model, such as ${EXAMPLE}.`);
  const entries = Object.entries(list as Prices);
  for (const [model, price] of entries) {
    const name = `${where}: ${quote(model)}`;
    checkPrice(name, price);
    const unknown = Object.keys(price).find((key) => !PARTS.includes(key));
    if (unknown !== undefined)
      throw invalid(`${name}: a price has no ${unknown}.${didYouMean(unknown, PARTS)}`);
  }
  return new Map(entries);
}

function parseFile(path: string, where: string): unknown {
  if (/^https?:/.test(path)) throw invalid(`${where} must be a file. Download the list first.`);
  try {
    return JSON.parse(decodeText(readFileSync(path), "It"));
  } catch (error) {
    const problem = error instanceof SyntaxError ? "is no JSON" : "cannot be read";
    throw invalid(`${where} ${problem}: ${(error as Error).message}`);
  }
}
