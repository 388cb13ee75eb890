import type { LanguageModelV4CallOptions } from "@ai-sdk/provider";
import { Failure } from "../base/failure.ts";
import type { RequestRules } from "./families/family.ts";
import type { TargetModel } from "./kept-reasoning.ts";
import type { SentRequest } from "./sent-request.ts";

/** The share of `maxTokens` that each effort allows for thinking, for models that take a token budget instead of an effort. */
const SHARES = { none: 0, minimal: 0.1, low: 0.25, medium: 0.5, high: 0.75, xhigh: 0.8, max: 0.8 };

/** The reasoning efforts, from lowest to highest. */
export const EFFORTS = Object.keys(SHARES);

/** Claude's minimum thinking budget, and the range that all Gemini 2.5 models accept, in tokens. */
const CLAUDE_LEAST = 1_024;
const GEMINI = { least: 512, most: 24_576 };

type Options = Pick<
  LanguageModelV4CallOptions,
  "reasoning" | "providerOptions" | "maxOutputTokens"
>;

/** The options that differ by wire format: the reasoning effort and, for OpenAI's formats, strict schemas and storage. */
export function wireOptions(request: SentRequest, to: TargetModel): Options {
  const { wire, rules } = to;
  const effort = effortOf(request, to);
  const said = effort !== undefined && { reasoningEffort: effort };
  const strict = request.schema !== undefined && {
    strictJsonSchema: rules.strictSchema && request.strictSchema !== undefined,
  };
  if (wire === "openai") return { providerOptions: { openaiCompatible: { ...said, ...strict } } };
  if (wire !== "responses") return effort === undefined ? {} : thinking(effort, request, to);
  const openai = {
    // The reasoning comes back encrypted and is kept with the tool calls, so any process can continue from the records alone.
    store: false,
    ...(rules.reasons !== false && { include: ["reasoning.encrypted_content"] }),
    // The SDK recognizes reasoning models by name, and an Azure deployment's name does not reveal the model.
    ...(said && rules.reasons !== false && { ...said, forceReasoning: true }),
    // The SDK requests a summary of the reasoning by default, which only verified organizations may do.
    ...(!(request.sdkReasoning && request.parts?.reasoning) && { reasoningSummary: null }),
    ...strict,
  };
  return { providerOptions: { openai } };
}

/** The effort that a request is sent with. */
function effortOf(
  { reasoningEffort: asked, tools = [] }: SentRequest,
  { wire, rules }: Pick<TargetModel, "wire" | "rules">,
): string | undefined {
  const { toolsWithoutReasoning: off, efforts } = rules;
  const withTools = wire === "openai" && tools.length > 0 && (efforts?.includes("none") ?? true);
  if (withTools && (off === "always" || (off === "unasked" && asked === undefined))) return "none";
  if (asked === undefined || rules.without.includes("reasoningEffort")) return undefined;
  return nearest(asked, efforts);
}

/** The supported effort nearest to the requested one. A tie goes to the higher effort. */
function nearest(asked: string, efforts: RequestRules["efforts"]): string | undefined {
  if (efforts === undefined || !EFFORTS.includes(asked)) return asked;
  const distance = (one: string): number =>
    Math.abs(EFFORTS.indexOf(one) - EFFORTS.indexOf(asked) - 0.1);
  return efforts.toSorted((a, b) => distance(a) - distance(b))[0];
}

/** Translates an effort for formats other than OpenAI's. A thinking budget that is derived here stays within `maxTokens`. */
function thinking(effort: string, request: SentRequest, { wire, rules }: TargetModel): Options {
  const { maxTokens = 0, toolChoice } = request;
  if (!Object.hasOwn(SHARES, effort)) {
    throw new Failure("unsupported", `its reasoningEffort can be ${EFFORTS.join(", ")}.`);
  }
  const reasoning = effort as keyof typeof SHARES;
  if (reasoning === "none" || !rules.thinkingBudget || wire === "sdk") return { reasoning };
  if (request.sdkReasoning && (wire === "google" || toolChoice !== "required"))
    return { reasoning };
  const share = Math.floor(maxTokens * SHARES[reasoning]);
  if (wire === "google") {
    const thinkingBudget = Math.min(Math.max(share, GEMINI.least), GEMINI.most);
    return { providerOptions: { google: { thinkingConfig: { thinkingBudget } } } };
  }
  const budgetTokens = Math.max(share, CLAUDE_LEAST);
  // These models do not think when they must call a tool.
  if (budgetTokens >= maxTokens || toolChoice === "required") return {};
  const enabled = { type: "enabled", budgetTokens };
  return {
    maxOutputTokens: maxTokens - budgetTokens, // the SDK adds the thinking budget to this limit
    providerOptions:
      wire === "bedrock"
        ? { bedrock: { reasoningConfig: enabled } }
        : { anthropic: { thinking: enabled } },
  };
}
