import type * as Catalogue from "@pydantic/genai-prices";
import { nanoUsd } from "../base/amount.ts";
import type { DeploymentSpec, Price } from "./deployment-spec.ts";
import type { ModelRequest, Usage } from "../base/model.ts";
import { familyOf } from "./table.ts";

/** What usage costs, in nano-dollars. Undefined: the price is unknown. */
export type Pricing = (usage: Usage) => number | undefined;

/** How `@pydantic/genai-prices` is asked for a model. */
interface Reference {
  readonly model: string;
  readonly providerId?: string;
  readonly providerApiUrl?: string;
}

const FLAT_FOR_MS = 600_000; // prices may depend on the time of day

/** The price that the deployment's own settings name, else the one that `@pydantic/genai-prices` knows. */
export async function pricing(spec: DeploymentSpec): Promise<Pricing> {
  const { price } = spec;
  if (price) return (usage) => nanoUsd(costOf(price, usage));
  if (familyOf(spec).free) return () => 0;
  return listed(await import("@pydantic/genai-prices"), spec);
}

/** What an answer costs in US dollars by the model that it names. Undefined: the deployment's own pricing counts. */
export type ServedCost = (model: string | undefined, usage: Usage) => number | undefined;

/** An Azure deployment may have any name, also that of a cheaper model. */
export async function servedCost(spec: DeploymentSpec): Promise<ServedCost | undefined> {
  if (spec.price || familyOf(spec).name !== "azure") return undefined;
  const catalogue = await import("@pydantic/genai-prices");
  let last: { model: string; cost: Pricing } | undefined;
  return (model, usage) => {
    if (model === undefined) return undefined;
    if (last?.model !== model) last = { model, cost: listed(catalogue, { ...spec, model }) };
    const cost = last.cost(usage);
    return cost === undefined ? undefined : cost / 1e9;
  };
}

function listed({ calcPrice }: typeof Catalogue, spec: DeploymentSpec): Pricing {
  const known = references(spec).find(
    ({ model, ...options }) => calcPrice({ input_tokens: 1 }, model, options) !== null,
  );
  if (known === undefined) return () => undefined;
  const { model, ...options } = known;
  let flat: Price | undefined;
  let flatUntilMs = 0;
  return (usage) => {
    if (flat !== undefined && performance.now() < flatUntilMs) return nanoUsd(costOf(flat, usage));
    const { inputTokens, outputTokens, cachedTokens, cacheWriteTokens = 0 } = usage;
    const cached = Math.min(cachedTokens, inputTokens);
    const calculated = calcPrice(
      {
        input_tokens: inputTokens,
        output_tokens: outputTokens,
        cache_read_tokens: cached,
        cache_write_tokens: Math.min(cacheWriteTokens, inputTokens - cached),
      },
      model,
      options,
    );
    if (calculated === null) return undefined;
    flat = flatPrice(calculated.model_price);
    flatUntilMs = performance.now() + FLAT_FOR_MS;
    return nanoUsd(calculated.total_price);
  };
}

/** The names under which a model may be known, the surest first. */
function references(spec: DeploymentSpec): Reference[] {
  const { provider, model, baseUrl } = spec;
  if (provider === "anthropic" || provider === "google") return [{ model, providerId: provider }];
  const { name: family } = familyOf(spec);
  const [, maker, name] = /^([\w-]+)\/(.+)$/.exec(model) ?? []; // as gateways call them
  return [
    ...(baseUrl === undefined ? [] : [{ model, providerApiUrl: baseUrl }]),
    ...(family === "openai-compatible" ? [] : [{ model, providerId: CATALOGUE[family] ?? family }]),
    { model },
    ...(maker !== undefined && name !== undefined ? [{ model: name, providerId: maker }] : []),
  ];
}

/** What the catalogue calls a provider, where it has another name. */
const CATALOGUE: Readonly<Record<string, string>> = { xai: "x-ai" };

/** A price that is the same for every token, as most are: found once, it saves searching the catalogue for each call. */
function flatPrice(prices: Readonly<Record<string, unknown>>): Price | undefined {
  const {
    input_mtok: input,
    output_mtok: output,
    cache_read_mtok: cached = input,
    cache_write_mtok: cacheWrite = input,
    requests_kcount: requests = 0,
  } = prices;
  const all = [input, output, cached, cacheWrite, requests];
  if (!all.every((price) => typeof price === "number")) return undefined;
  const [own, out, read, write, thousand] = all as [number, number, number, number, number];
  return { input: own, output: out, cached: read, cacheWrite: write, request: thousand / 1_000 };
}

const MESSAGE_OVERHEAD = 16; // roles, separators and the like, in tokens; more than any provider adds
const REQUEST_OVERHEAD = 512; // instructions that providers add of their own for tools and schemas

/**
 * The most that a request can be counted as: a token of a byte-level vocabulary is a byte at least, so there cannot be more tokens
 * than bytes.
 */
export function upperBound(request: ModelRequest, maxTokens: number): Usage {
  const { messages, tools = [], schema } = request;
  const parts = messages.length + tools.length;
  const bytes = messages.reduce((sum, message) => {
    const rest =
      message.role === "tool"
        ? message.results
        : "toolCalls" in message
          ? message.toolCalls
          : undefined;
    const text = message.role === "tool" ? 0 : Buffer.byteLength(message.text);
    return sum + text + (rest === undefined ? 0 : sizeOf(rest));
  }, 0);
  const extra =
    tools.length > 0 || schema !== undefined ? sizeOf([tools, schema]) + REQUEST_OVERHEAD : 0;
  return {
    inputTokens: bytes + extra + (parts + 1) * MESSAGE_OVERHEAD,
    outputTokens: maxTokens,
    cachedTokens: 0,
  };
}

function sizeOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value) ?? "");
}

function costOf(price: Price, usage: Usage): number {
  const { inputTokens, outputTokens, cachedTokens, cacheWriteTokens = 0 } = usage;
  const cached = Math.min(cachedTokens, inputTokens);
  const written = Math.min(cacheWriteTokens, inputTokens - cached);
  const input =
    (inputTokens - cached - written) * price.input +
    cached * (price.cached ?? price.input) +
    written * (price.cacheWrite ?? price.input);
  return (input + outputTokens * price.output) / 1e6 + (price.request ?? 0);
}
