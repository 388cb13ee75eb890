import type { Duration } from "@plexus/core";
import type { ProviderOptions } from "../../base/model.ts";
import type { ProviderName } from "./family.ts";

/** US dollars per million tokens. */
export interface Price {
  readonly input: number;
  readonly output: number;
  /** For input that the provider had cached. Default: as other input; a tenth of that for Claude and from GPT-5.6 on. */
  readonly cached?: number;
  /** For input that the provider writes to its cache. Default: as other input; 1.25 times that for Claude and from GPT-5.6 on. */
  readonly cacheWrite?: number;
  /** US dollars for each request, beside its tokens. Default 0. */
  readonly request?: number;
}

/** A language or embedding model of AI SDK 5, 6 or 7, such as `anthropic("claude-haiku-4-5")` of `@ai-sdk/anthropic`. */
export interface AiSdkModel {
  readonly specificationVersion: "v2" | "v3" | "v4";
  readonly provider: string;
  readonly modelId: string;
  /** What a model object of your own costs, unless its deployment names a price. */
  readonly price?: Price;
}

/** One model at one provider with one key, and how much it may be asked. */
export interface DeploymentSpec {
  /** What it is called in metrics, logs and lists. Default: the model's name. */
  readonly id?: string;
  /**
   * Who is asked: decides the wire format, what a request may hold and what the answers mean. Default: OpenAI's format, as most
   * gateways speak it, with the rules of the provider that the `baseUrl` belongs to.
   */
  readonly provider?: ProviderName;
  /** The provider's name for the model. Without `provider` and `baseUrl` it is `provider/model`, such as `openai/gpt-5.5`. */
  readonly model: string;
  /** Needed for Azure, Perplexity and any other OpenAI-compatible gateway; otherwise the provider's own. */
  readonly baseUrl?: string;
  /** Default: the provider's usual environment variable. Without either, Bedrock and Vertex use their cloud's credentials. */
  readonly apiKey?: string;
  /** Which of OpenAI's APIs is asked. Default: `responses` for reasoning models at OpenAI, and where a server asks for it; else `chat`. */
  readonly api?: "chat" | "responses";
  /** Of Bedrock (default: AWS_REGION) or Vertex (default: GOOGLE_CLOUD_LOCATION, else `global`). */
  readonly region?: string;
  /** Of Vertex. Default: GOOGLE_CLOUD_PROJECT, else that of the credentials. */
  readonly project?: string;
  /** Passed to the provider with each call, such as `{ openai: { serviceTier: "flex" } }`. */
  readonly providerOptions?: ProviderOptions;
  /** @internal The model object that was given as `model`. */
  readonly sdkModel?: AiSdkModel;
  /** @internal `baseUrl` is from the variable that the provider's own clients read, so it stands for the provider's own address. */
  readonly isUsualAddress?: true;
  readonly headers?: Readonly<Record<string, string>>;
  /** Overrides the price that `@pydantic/genai-prices` knows. */
  readonly price?: Price;
  /**
   * `false`: the provider is never asked to cache a prompt. `true`: the model takes Claude's cache marks, although its name does not
   * say so. `"1h"`: the same, and for an hour. Default: it is asked in loops and conversations, if it is known to have a cache.
   */
  readonly promptCache?: boolean | "1h";
  /** Share of the calls with strategy `weighted`. Default 1. */
  readonly weight?: number;
  /** Calls under way at once, in this process. Default 1,024; 64 for `ollama` and `vllm`. */
  readonly concurrency?: number;
  /** Calls that may wait for one of these places. Default: 256, and any number of calls of graphs' nodes and of tasks. */
  readonly queue?: number;
  /** Requests and tokens a minute that the provider allows, for the whole fleet. 0, the default: not limited here. */
  readonly rpm?: number;
  readonly tpm?: number;
  /** How long one attempt may take; in a stream, until the first piece, and between two. Default: 30 s of silence; 10 min while a model thinks, and in a graph's node or a task if the call and its group name no timeout either. */
  readonly timeout?: Duration;
  readonly breaker?: {
    /** Share of failed calls, in percent, above which it opens. Default 50. */
    readonly errorPercent?: number;
    /** Calls it must have seen since it last closed. Default 5. */
    readonly minimumCalls?: number;
    /** How long it stays open before one call of the fleet may try. Default 10 s. */
    readonly reset?: Duration;
  };
}
