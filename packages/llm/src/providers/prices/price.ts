import { summingMessages } from "@plexus/core";
import { nanoUsd } from "../../base/amount.ts";
import { withoutAttachments } from "../../base/attachments.ts";
import type { DeploymentSpec } from "../families/deployment-spec.ts";
import type { Message, ModelRequest, Usage } from "../../base/model.ts";
import { familyOf, isFree } from "../families/table.ts";
import { WRITE_PRICE, cacheRuleOf, readPrice } from "../history/cache-rules.ts";
import { costOf, listing } from "./price-list.ts";

/** Computes the cost of a usage in nano-dollars. Returns undefined if the price is unknown. */
export type Pricing = (usage: Usage, searches?: number) => number | undefined;

/** The price that the deployment's own settings name, else the one that `@pydantic/genai-prices` knows. */
export async function pricing(spec: DeploymentSpec): Promise<Pricing> {
  const { price } = spec;
  if (price) return (usage) => nanoUsd(costOf(price, usage));
  if (isFree(spec)) return () => 0;
  const listed = listing(await import("@pydantic/genai-prices"), spec);
  return (usage, searches = 0) => {
    const cost = listed?.(usage, { searches, hourWrites: 0, audioTokens: 0, cachedAudioTokens: 0 });
    return cost && nanoUsd(cost.tokensUsd + (cost.searchesUsd ?? 0));
  };
}

/** Fills in the missing cache prices of a deployment's own price, using the provider's read discount and write surcharge. */
export function withCachePrices(spec: DeploymentSpec): DeploymentSpec {
  const rule = cacheRuleOf(familyOf(spec).name, spec.model, spec.promptCache);
  if (spec.price === undefined || (rule !== "marks" && rule !== "paid-key")) return spec;
  const {
    input,
    cached = input * readPrice(spec.model),
    cacheWrite = input * WRITE_PRICE["5m"],
  } = spec.price;
  return { ...spec, price: { ...spec.price, cached, cacheWrite } };
}

const MESSAGE_OVERHEAD = 16; // roles, separators and the like, in tokens; more than any provider adds
const REQUEST_OVERHEAD = 512; // instructions that providers add of their own for tools and schemas

/**
 * An upper bound on a request's tokens: a token of a byte-level vocabulary is at least one byte, so there are no more tokens than bytes.
 * Attachments are left out, because each model counts them differently.
 */
export function upperBound(request: ModelRequest, maxTokens: number): Usage {
  const { messages, tools = [], schema } = request;
  const parts = messages.length + tools.length;
  const bytes = bytesOf(messages);
  const extra =
    tools.length > 0 || schema !== undefined ? sizeOf([tools, schema]) + REQUEST_OVERHEAD : 0;
  return {
    inputTokens: bytes + extra + (parts + 1) * MESSAGE_OVERHEAD,
    outputTokens: maxTokens,
    cachedTokens: 0,
  };
}

const bytesOf = summingMessages((whole: Message): number => {
  const message = withoutAttachments(whole);
  if (message.role === "tool") return sizeOf(message.results);
  const calls = "toolCalls" in message ? message.toolCalls : undefined;
  return Buffer.byteLength(message.text) + (calls === undefined ? 0 : sizeOf(calls));
});

function sizeOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value) ?? "");
}
