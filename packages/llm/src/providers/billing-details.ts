type Fields = Readonly<Record<string, unknown>>;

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
    const whole = fields(body);
    const usage = fields(whole["usage"] ?? fields(whole["message"])["usage"]);
    const google = fields(whole["usageMetadata"]);
    this.named(whole["service_tier"] ?? usage["service_tier"]);
    this.named(google["serviceTier"] ?? google["trafficType"]);
    this.named(usage["speed"]);
    if (typeof usage["inference_geo"] === "string") this.region = usage["inference_geo"];
    const written =
      usage["cache_creation"] ??
      fields(usage["prompt_tokens_details"])["cache_creation_token_details"]; // LiteLLM
    this.hourWrites = count(fields(written)["ephemeral_1h_input_tokens"]) || this.hourWrites;
    const heard =
      fields(usage["prompt_tokens_details"])["audio_tokens"] ??
      ofSound(google["promptTokensDetails"]);
    this.audioTokens = count(heard) || this.audioTokens;
    this.cachedAudioTokens = count(ofSound(google["cacheTokensDetails"])) || this.cachedAudioTokens;
    const tools = fields(usage["server_tool_use"]);
    this.searches = count(tools["web_search_requests"]) || this.searches;
    if (Array.isArray(whole["output"])) this.#ran(whole["output"].map(fields));
    const choice = first(whole["choices"]);
    this.otherFees ||= [
      tools["code_execution_requests"],
      usage["num_search_queries"], // Perplexity
      usage["num_sources_used"], // xAI
      fields(choice["message"] ?? choice["delta"])["executed_tools"], // Groq
      fields(first(whole["candidates"])["groundingMetadata"])["webSearchQueries"], // Google
    ].some((used) => count(Array.isArray(used) ? used.length : used) > 0);
    return this;
  }

  /** OpenAI's usage counts no tools, but its output lists their calls. Of the actions of a web search, only a search has a fee. */
  #ran(output: readonly Fields[]): void {
    const searches = output.filter(
      ({ type, action }) =>
        type === "web_search_call" && (fields(action)["type"] ?? "search") === "search",
    );
    this.searches = searches.length || this.searches;
    this.otherFees ||= output.some(({ type }) => PAID_CALLS.has(type));
  }

  /** Reads Bedrock's usage, which the SDK passes on without the body. */
  used(usage: unknown): this {
    const { cacheDetails } = fields(usage);
    for (const one of Array.isArray(cacheDetails) ? cacheDetails.map(fields) : []) {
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

const NOTHING: Fields = {};

function fields(value: unknown): Fields {
  return typeof value === "object" && value !== null ? (value as Fields) : NOTHING;
}

function first(list: unknown): Fields {
  return fields(Array.isArray(list) ? list[0] : undefined);
}

/** Extracts the audio token count from Google's usage details, which list the counts by modality. */
function ofSound(details: unknown): unknown {
  const all = Array.isArray(details) ? details.map(fields) : [];
  return all.find((one) => one["modality"] === "AUDIO")?.["tokenCount"];
}

function count(value: unknown): number {
  return typeof value === "number" && value > 0 ? value : 0;
}
