import type * as Catalogue from "@pydantic/genai-prices";
import type { Usage } from "../../base/model.ts";
import type { DeploymentSpec, Price } from "../families/deployment-spec.ts";
import { familyOf } from "../families/table.ts";
import type { BillingDetails } from "./billing-details.ts";

/** The arguments for looking up a model in `@pydantic/genai-prices`. */
interface Reference {
  readonly model: string;
  readonly providerId?: string;
  readonly providerApiUrl?: string;
}

/** Computes a call's list price. `searchesUsd` is undefined if the call made searches for which the list has no price. */
export type Listing = (
  usage: Usage,
  terms?: Pick<BillingDetails, "hourWrites" | "searches" | "audioTokens" | "cachedAudioTokens">,
) => { readonly tokensUsd: number; readonly searchesUsd: number | undefined } | undefined;

/** Returns the list price function of a deployment's model, or undefined if the model is not in the list. */
export function listing(
  { calcPrice }: typeof Catalogue,
  spec: DeploymentSpec,
): Listing | undefined {
  const known = references(spec).find(
    ({ model, ...options }) => calcPrice({ input_tokens: 1 }, model, options) !== null,
  );
  if (known === undefined) return undefined;
  const { model, ...options } = known;
  const premium = regionalPremium(spec);
  let flat: Price | undefined;
  let flatMinute = 0; // prices may depend on the time of day
  return (usage, terms) => {
    const { hourWrites = 0, searches = 0, audioTokens = 0 } = terms ?? {};
    const minute = Math.floor(Date.now() / 60_000);
    if (flat !== undefined && minute === flatMinute && hourWrites + searches + audioTokens === 0)
      return { tokensUsd: premium * costOf(flat, usage), searchesUsd: 0 };
    const { inputTokens, outputTokens, cachedTokens, cacheWriteTokens = 0 } = usage;
    const cached = Math.min(cachedTokens, inputTokens);
    const written = Math.min(cacheWriteTokens, inputTokens - cached);
    const calculated = calcPrice(
      {
        input_tokens: inputTokens,
        output_tokens: outputTokens,
        cache_read_tokens: cached,
        cache_write_tokens: written,
        ...(hourWrites > 0 && { cache_write_1h_tokens: Math.min(hourWrites, written) }),
        ...(terms && audioTokens > 0 && written === 0 && ofSound(terms, inputTokens, cached)),
      },
      model,
      options,
    );
    if (calculated === null) return undefined;
    const prices: Readonly<Record<string, unknown>> = calculated.model_price;
    [flat, flatMinute] = [flatPrice(prices), minute];
    const thousand = searches === 0 ? 0 : prices["web_searches_kcount"];
    const searchesUsd = typeof thousand === "number" ? (searches * thousand) / 1_000 : undefined;
    return { tokensUsd: premium * calculated.total_price, searchesUsd };
  };
}

/**
 * The list has Vertex's global prices. From 4.5 on, Claude costs a tenth more at every other endpoint
 * (https://platform.claude.com/docs/en/build-with-claude/claude-on-vertex-ai).
 */
function regionalPremium({ provider, model, region = "global" }: DeploymentSpec): number {
  const isRecent = /^claude-[a-z]+-(?:4-[5-9](?!\d)|[5-9])/.test(model);
  return provider === "vertex" && region !== "global" && isRecent ? 1.1 : 1;
}

/** Models whose weights are not published, so that no self-hosted server can run them with a context of its own. */
const CLOSED = /(?:^|[/:.])(?:o\d|gpt-\d|claude-|gemini-|grok-)/;

/** A model's context window in tokens. Undefined if the list does not have it, or if the server may be self-hosted. */
export function contextWindow(
  { calcPrice }: typeof Catalogue,
  spec: DeploymentSpec,
): number | undefined {
  const { name, hosts, free } = familyOf(spec);
  if (free) return undefined;
  const host = URL.parse(spec.baseUrl ?? "")?.hostname;
  const atProvider = host === undefined ? name !== "openai-compatible" : hosts?.test(host);
  for (const { model, ...options } of references(spec)) {
    if (!atProvider && !options.providerApiUrl && !CLOSED.test(model)) continue;
    const found = calcPrice({ input_tokens: 1 }, model, options);
    if (found !== null) return found.model.context_window;
  }
  return undefined;
}

/** Clamps the audio token counts, because the price list throws on counts that contradict each other. */
function ofSound(
  terms: Pick<BillingDetails, "audioTokens" | "cachedAudioTokens">,
  input: number,
  cached: number,
) {
  const sound = Math.min(terms.audioTokens, input);
  const both = Math.max(sound + cached - input, Math.min(terms.cachedAudioTokens, sound, cached));
  return { input_audio_tokens: sound, cache_audio_read_tokens: both };
}

/** Resolves aliases that the price list still prices as older models, although it knows the newer ones. */
const NEWEST = new Map([
  ["mistral-large-latest", "mistral-large-2512"],
  ["mistral-small-latest", "mistral-small-2603"],
  ["codestral-latest", "codestral-2508"],
]);

/** The names under which the price list may know a model, most reliable first. */
function references(spec: DeploymentSpec): Reference[] {
  const { provider, baseUrl } = spec;
  const model = NEWEST.get(spec.model) ?? spec.model;
  if (provider === "bedrock" || provider === "vertex") {
    return [{ model, providerId: provider === "bedrock" ? "aws" : "google" }];
  }
  if (provider === "anthropic" || provider === "google") return [{ model, providerId: provider }];
  const { name: family } = familyOf(spec);
  const [, maker, name] = /^([\w-]+)\/(.+)$/.exec(model) ?? []; // gateways name models maker/name
  return [
    ...(baseUrl === undefined ? [] : [{ model, providerApiUrl: baseUrl }]),
    ...(family === "openai-compatible" ? [] : [{ model, providerId: CATALOGUE[family] ?? family }]),
    { model },
    ...(maker !== undefined && name !== undefined
      ? [{ model: NEWEST.get(name) ?? name, providerId: maker }]
      : []),
  ];
}

/** The price list's names for providers, where they differ from ours. */
const CATALOGUE: Readonly<Record<string, string>> = { xai: "x-ai" };

/** Extracts a flat per-token price, which most models have. Caching that price saves a search of the list for each call. */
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

/** The cost of a usage at a price, in US dollars. */
export function costOf(price: Price, usage: Usage): number {
  const { inputTokens, outputTokens, cachedTokens, cacheWriteTokens = 0 } = usage;
  const cached = Math.min(cachedTokens, inputTokens);
  const written = Math.min(cacheWriteTokens, inputTokens - cached);
  const input =
    (inputTokens - cached - written) * price.input +
    cached * (price.cached ?? price.input) +
    written * (price.cacheWrite ?? price.input);
  return (input + outputTokens * price.output) / 1e6 + (price.request ?? 0);
}
