import { fieldsOf, objectsIn, type Fields } from "../../base/fields.ts";

/** Names of the standard service tier, to which the price list applies. */
const STANDARD = /^(?:default|auto|standard|on_demand|unspecified|traffic_type_unspecified)$/;

const PAID_CALLS = new Set<unknown>([
  "file_search_call",
  "code_interpreter_call",
  "image_generation_call",
]);

/** Collects the details of a response that affect its price besides its tokens, in any of the three formats. */
export class BillingDetails {
  /** The service tier in lower case. Undefined for the standard tier. */
  tier: string | undefined;
  /** Anthropic's `inference_geo`. */
  region: string | undefined;
  /** Tokens that were written to the cache for an hour. */
  hourWrites = 0;
  searches = 0;
  /** Audio input tokens, which cost more than text tokens. */
  audioTokens = 0;
  cachedAudioTokens = 0;
  /** True if the provider ran other built-in tools, whose fees are in no price list. */
  otherFees = false;

  /** Reads a whole response body, or the next chunk of a stream. */
  read(body: unknown): this {
    const whole = fieldsOf(body);
    const usage = fieldsOf(whole["usage"] ?? fieldsOf(whole["message"])["usage"]);
    const google = fieldsOf(whole["usageMetadata"]);
    this.named(whole["service_tier"] ?? usage["service_tier"]);
    this.named(google["serviceTier"] ?? google["trafficType"]);
    this.named(usage["speed"]);
    if (typeof usage["inference_geo"] === "string") this.region = usage["inference_geo"];
    const written =
      usage["cache_creation"] ??
      fieldsOf(usage["prompt_tokens_details"])["cache_creation_token_details"]; // LiteLLM
    this.hourWrites = count(fieldsOf(written)["ephemeral_1h_input_tokens"]) || this.hourWrites;
    const heard =
      fieldsOf(usage["prompt_tokens_details"])["audio_tokens"] ??
      ofSound(google["promptTokensDetails"]);
    this.audioTokens = count(heard) || this.audioTokens;
    this.cachedAudioTokens = count(ofSound(google["cacheTokensDetails"])) || this.cachedAudioTokens;
    const tools = fieldsOf(usage["server_tool_use"]);
    this.searches = count(tools["web_search_requests"]) || this.searches;
    if (whole["output"]) this.#ran(objectsIn(whole["output"]));
    const choice = first(whole["choices"]);
    this.otherFees ||= [
      tools["code_execution_requests"],
      usage["num_search_queries"], // Perplexity
      usage["num_sources_used"], // xAI
      fieldsOf(choice["message"] ?? choice["delta"])["executed_tools"], // Groq
      fieldsOf(first(whole["candidates"])["groundingMetadata"])["webSearchQueries"], // Google
    ].some((used) => count(Array.isArray(used) ? used.length : used) > 0);
    return this;
  }

  /** OpenAI's usage counts no tools, but its output lists their calls. Of the actions of a web search, only a search has a fee. */
  #ran(output: readonly Fields[]): void {
    const searches = output.filter(
      ({ type, action }) =>
        type === "web_search_call" && (fieldsOf(action)["type"] ?? "search") === "search",
    );
    this.searches = searches.length || this.searches;
    this.otherFees ||= output.some(({ type }) => PAID_CALLS.has(type));
  }

  /** Reads Bedrock's usage, which the SDK passes on without the body. */
  used(usage: unknown): this {
    for (const one of objectsIn(fieldsOf(usage)["cacheDetails"])) {
      if (one["ttl"] === "1h") this.hourWrites = count(one["inputTokens"]);
    }
    return this;
  }

  /** Records the service tier, unless it is the standard tier. */
  named(tier: unknown): this {
    if (typeof tier !== "string") return this;
    const name = tier.toLowerCase().replace(/^(?:service_tier|on_demand)_/, "");
    if (name !== "" && !STANDARD.test(name)) this.tier = name;
    return this;
  }
}

function first(list: unknown): Fields {
  return fieldsOf(Array.isArray(list) ? list[0] : undefined);
}

/** Extracts the audio token count from Google's usage details, which list the counts by modality. */
function ofSound(details: unknown): unknown {
  return objectsIn(details).find((one) => one["modality"] === "AUDIO")?.["tokenCount"];
}

function count(value: unknown): number {
  return typeof value === "number" && value > 0 ? value : 0;
}
