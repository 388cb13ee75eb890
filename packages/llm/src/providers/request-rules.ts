import { isDeepStrictEqual } from "node:util";
import { EFFORTS } from "./effort.ts";
import type { ErrorBody } from "../base/error-body.ts";
import type { FailureKind } from "../base/failure.ts";
import { SCHEMA_TOO_LARGE } from "./families/answer-texts.ts";
import type { ProviderFamily, RequestRules, Setting } from "./families/family.ts";
import { cacheRuleOf, refusesCache } from "./history/cache-rules.ts";
import { historyRulesAfter, historyRulesOf } from "./history/history-rules.ts";
import type { SentRequest } from "./sent-request.ts";

const DEFAULT: Omit<RequestRules, "history" | "promptCache"> = {
  maxTokens: "max_tokens",
  without: [],
  json: "schema",
  strictSchema: true,
  streamUsage: true,
  toolsWithoutReasoning: "never",
  returnReasoning: "never",
  ignoredWhileThinking: [],
  thinkingBudget: false,
};

/** The request rules for a model, from its provider's row in the table. */
export function rulesOf(
  { name, request, models = [] }: ProviderFamily,
  model: string,
  wanted?: SentRequest["promptCache"],
): RequestRules {
  const special = models.filter(([pattern]) => pattern.test(model)).map(([, rules]) => rules);
  const history = historyRulesOf(name, model);
  const promptCache = { rule: cacheRuleOf(name, model, wanted), wanted };
  return Object.assign({ history, promptCache }, DEFAULT, request, ...special) as RequestRules;
}

/** Patterns that match each setting's name in providers' errors. */
const NAMES: Readonly<Record<Setting, RegExp>> = {
  temperature: /\btemperature\b/,
  seed: /\b(?:random_)?seed\b/,
  topP: /\btop_?p\b/i,
  frequencyPenalty: /\bfrequency_?penalty\b/i,
  presencePenalty: /\bpresence_?penalty\b/i,
  stop: /\bstop(?:_?sequences)?\b/i,
  reasoningEffort:
    /\b(?:reasoning_)?effort\b|\bthinking[_ .]?(?:level|budget|config|type)|(?:adaptive|support) thinking/i,
};
const SETTINGS = Object.keys(NAMES) as Setting[];
const JSON_FORMAT =
  /response_?(?:format|schema|mime)|text\.format|response mime type|json_(?:schema|object)|json mode|structured output|output_(?:config|format)|json schema (?:in format|conversion)/i;
const CANNOT_THINK =
  /thinking may not be enabled|expected \W?thinking\W? or|must start with a thinking block/i;
const REFUSES =
  /unsupported|(?:not|n't) support|unrecognized|unknown|unexpected|not permitted|not allowed|not enabled|unavailable|not available|deprecated|only the default|cannot (?:both )?be|instead|extra (?:inputs|fields)/i;

/**
 * Returns the rules for a retry after a model rejects a setting that the table allows. The model may be newer than the table, or have an
 * opaque name (an Azure deployment, a gateway alias). Undefined if the request itself is wrong. `always` is true if the model will also
 * reject the setting in later requests.
 */
export function rulesAfter(
  rules: RequestRules,
  kind: FailureKind,
  { messages, params }: ErrorBody,
  request: SentRequest,
): { readonly rules: RequestRules; readonly always: boolean } | undefined {
  const words = [...params, ...messages].join("\n");
  // Check every kind of failure, because llama-server answers 500 when a chat template rejects a conversation.
  const history = historyRulesAfter(rules.history, words);
  if (history !== undefined) {
    return { rules: { ...rules, history }, always: history.signatures !== "foreign" };
  }
  // Check this before the failure's kind, because Bedrock rejects cache marks with a 403.
  if (refusesCache(rules.promptCache.rule, words)) {
    const promptCache = { ...rules.promptCache, rule: "none" as const };
    // The caller's own cache settings may have caused the error, so it must not turn off prompt caching for other callers.
    const own = request.promptCache === "1h" || request.messages.some((one) => one.cacheMark);
    return { rules: { ...rules, promptCache }, always: !own };
  }
  // Include `missing`, because "Model x: temperature is deprecated" is classified as a missing model.
  if (kind !== "request" && kind !== "unsupported" && kind !== "missing") return undefined;
  if (request.schema !== undefined && rules.json === "schema" && SCHEMA_TOO_LARGE.test(words))
    return { rules: { ...rules, json: "prompt" }, always: false };
  const refuses = REFUSES.test(words);
  const named = params.length > 0 ? params.join("\n") : words;
  // Claude does not think while it must call a tool, which is also how older ones are asked for an object.
  // Nor can it begin to think within a turn that another model has begun.
  if (CANNOT_THINK.test(words) && !rules.without.includes("reasoningEffort")) {
    return { rules: { ...rules, without: [...rules.without, "reasoningEffort"] }, always: false };
  }
  const reasoning = refuses ? reasoningAfter(rules, words, request) : undefined;
  if (reasoning !== undefined) {
    const next = { ...rules, ...reasoning };
    return isDeepStrictEqual(next, rules) ? undefined : { rules: next, always: true };
  }
  if (refuses && new RegExp(`\\b${rules.maxTokens}\\b`).test(named)) {
    const other = rules.maxTokens === "max_tokens" ? "max_completion_tokens" : "max_tokens";
    return { rules: { ...rules, maxTokens: other }, always: true };
  }
  if (refuses && rules.streamUsage && /\bstream_options\b/.test(named)) {
    return { rules: { ...rules, streamUsage: false }, always: true };
  }
  const refused = SETTINGS.filter(
    (one) => request[one] !== undefined && !rules.without.includes(one) && NAMES[one].test(named),
  );
  if (refuses && refused.length > 0) {
    return { rules: { ...rules, without: [...rules.without, ...refused] }, always: true };
  }
  if (request.schema !== undefined && rules.json !== "prompt" && JSON_FORMAT.test(words)) {
    const invalid = /invalid (?:json )?schema|schema conversion failed/i.test(words);
    if (invalid && rules.json === "schema" && rules.strictSchema && request.strictSchema) {
      return { rules: { ...rules, strictSchema: false }, always: false };
    }
    // If the provider rejects the schema parameter, the schema can still go into the prompt.
    const json = rules.json === "schema" ? "object" : "prompt";
    return { rules: { ...rules, json }, always: refuses && !invalid };
  }
  return undefined;
}

/** Derives rules from an error that rejects an effort, or reasoning together with tools, in OpenAI's formats. */
function reasoningAfter(
  rules: RequestRules,
  words: string,
  { reasoningEffort: asked, tools }: SentRequest,
): Partial<RequestRules> | undefined {
  if (/encrypted content is not supported/i.test(words)) return { reasons: false };
  if (!/\breasoning[_.]effort\b/.test(words)) return undefined;
  const besideTools = tools !== undefined && /\btools\b/.test(words);
  const [refusal = "", listed] = words.split(/supported values|one of/i, 2);
  const refused = besideTools ? [] : effortsIn(refusal);
  const taken = effortsIn(listed ?? "");
  if (taken.length > 0) return { efforts: taken };
  if (refused.length > 0) {
    return { efforts: (rules.efforts ?? EFFORTS).filter((one) => !refused.includes(one)) };
  }
  if (tools === undefined || (asked !== undefined && !besideTools)) return undefined;
  if (asked !== undefined) return { toolsWithoutReasoning: "always" };
  // If the request already sent "none", then "none" is the effort that the model rejects.
  if (rules.toolsWithoutReasoning === "never") return { toolsWithoutReasoning: "unasked" };
  return { efforts: (rules.efforts ?? EFFORTS).filter((one) => one !== "none") };
}

function effortsIn(text: string): string[] {
  return EFFORTS.filter((one) => new RegExp(`['"\`]${one}['"\`]`).test(text));
}
