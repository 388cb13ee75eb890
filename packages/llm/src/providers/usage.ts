import type { ResponseHeaders } from "@plexus/core";
import type { LanguageModelV4Usage } from "@ai-sdk/provider";
import { attachedTokens, withoutAttachments } from "../base/attachments.ts";
import type { ModelRequest, ToolCall, Usage } from "../base/model.ts";
import type { ProviderFamily } from "./families/family.ts";

const CHARACTERS_PER_TOKEN = 3; // slightly overestimates the tokens when the provider reports no count

/** An answer's token usage as the provider reports it. Missing counts are estimated, so that no answer is free by omission. */
export function usageOf(
  request: ModelRequest,
  { inputTokens, outputTokens, raw }: LanguageModelV4Usage,
  text: string,
  toolCalls: readonly ToolCall[],
): Usage {
  const {
    total_tokens: total,
    prompt_cache_hit_tokens: hits,
    reasoning_tokens: thought,
    citation_tokens: cited,
    prompt_tokens_details: details,
    cache_creation_input_tokens: created,
  } = (raw ?? {}) as Record<string, unknown>;
  const input =
    count(inputTokens.total) ||
    guess([request.messages.map(withoutAttachments), request.tools ?? []]) +
      attachedTokens(request.messages);
  const told = count(outputTokens.total);
  // xAI and gateways in front of Gemini count reasoning outside the completion tokens, but include it in the total.
  const rest = inputTokens.total === undefined ? 0 : count(total) - count(inputTokens.total);
  // Perplexity's research models count citations and reasoning outside the total. Other providers with this field include it.
  const apart = cited !== undefined || count(thought) > Math.max(told, rest) ? count(thought) : 0;
  const output = Math.max(told + apart, rest);
  const nothing = text === "" && toolCalls.length === 0;
  // The SDK reads no cache writes in OpenAI's format. OpenAI and OpenRouter report them in the details, and LiteLLM as Anthropic does.
  const written = (details as { cache_write_tokens?: unknown } | undefined)?.cache_write_tokens;
  const cacheWriteTokens = count(inputTokens.cacheWrite) || count(written) || count(created);
  const reasoningTokens = count(outputTokens.reasoning) || count(thought);
  return {
    inputTokens: input + count(cited),
    outputTokens: output > 0 || nothing ? output : guess([text, toolCalls]),
    cachedTokens: count(inputTokens.cacheRead) || count(hits),
    ...(reasoningTokens === 0 ? {} : { reasoningTokens }),
    ...(cacheWriteTokens === 0 ? {} : { cacheWriteTokens }),
    ...((count(inputTokens.total) === 0 || (output === 0 && !nothing)) && { estimated: true }),
  };
}

/**
 * The cost in US dollars that the provider reports in the usage or in LiteLLM's header ("Response headers",
 * https://docs.litellm.ai/docs/proxy/response_headers). Undefined if it reports none, in which case the price list applies.
 */
export function reportedCost(
  { name, cost }: ProviderFamily,
  raw: unknown,
  headers: ResponseHeaders | undefined,
): number | undefined {
  const usage = (raw ?? {}) as Record<string, unknown>;
  const told = Number(cost?.(usage) ?? headers?.["x-litellm-response-cost"] ?? Number.NaN);
  if (!Number.isFinite(told) || told < 0) return undefined;
  // A zero from an unknown gateway may mean that the gateway does not know the price.
  return told === 0 && name === "openai-compatible" ? undefined : told;
}

/** Adds the savings from the provider's cache to a usage. `costOf` returns US dollars, or undefined if the price is unknown. */
export function withSavings(usage: Usage, costOf: (usage: Usage) => number | undefined): Usage {
  if (usage.cachedTokens === 0 && usage.cacheWriteTokens === undefined) return usage;
  const uncached = costOf({ ...usage, cachedTokens: 0, cacheWriteTokens: 0 });
  const cacheSavedUsd = (uncached ?? Number.NaN) - (costOf(usage) ?? Number.NaN);
  return Number.isNaN(cacheSavedUsd) ? usage : { ...usage, cacheSavedUsd };
}

function count(tokens: unknown): number {
  const number = Number(tokens ?? 0);
  return Number.isFinite(number) ? Math.max(0, number) : 0;
}

function guess(value: unknown): number {
  return Math.ceil(JSON.stringify(value).length / CHARACTERS_PER_TOKEN);
}
